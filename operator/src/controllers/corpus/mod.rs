//! The Corpus controller.
//!
//! ```text
//! spec ──► CorpusPatch ──► PutCorpus, if the cluster's copy differs
//! cached cluster status ──► counts and conditions
//! ```

mod controller;
mod datasets;
mod dependencies;
mod plan;
mod rollout;
mod settings;

pub(crate) use controller::run;

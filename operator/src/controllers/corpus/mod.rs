//! The Corpus controller.
//!
//! ```text
//! spec ──► request ──plan──► PutCorpus, if the cluster's copy differs
//! cached cluster status ──► counts and conditions
//! ```

mod controller;
mod features;
mod plan;

pub(crate) use controller::run;

//! The YaraRuleset controller, which compiles and pushes rules and reports their progress.
//!
//! ```text
//! spec, ConfigMaps ──sources──► rule files ──compiler (child process)──► report
//! spec.overrides ──overrides──► SetOverrides, before any rules are sent
//! report, cluster's ruleset ──plan──► push · pause · resume · retire
//! spec.feed ──feed──► PutFeed; the cluster fetches and compiles the rules itself
//! cached hunts ──status──► counts, conditions
//! ```

mod compile_cache;
mod compile_queue;
mod compiler;
mod controller;
mod effects;
mod feed;
mod options;
pub(super) mod overrides;
mod plan;
mod rescan;
pub(crate) mod status;
pub(crate) mod webhook_probe;

pub(crate) use compile_cache::CompileCache;
pub use compiler::{CHECK_OPERATION, Compiler, run_if_child};
pub(crate) use controller::{Shared, run};
pub(crate) use feed::{SentFeeds, is_below};
pub(crate) use options::CompileOptions;
use specs::sources;
pub(crate) use specs::sources::{Gathered, Rejection, gather_inline};
pub(crate) use webhook_probe::WebhookProbe;

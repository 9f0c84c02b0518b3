//! Answers whether, where and since when the indicators of a threat report were seen. The CLI and the web server share
//! this crate, which prints nothing.
//!
//! ```text
//!  document ──► ReportDraft ──review──► NewReport ──prepare──► ruleset ──► one pass: text and YARA rules ──┐
//!                                                                 └──────► look-ups: hashes and names ─────┴──► answer
//! ```
//!
//! A report is a marked ruleset, whose sources also hold the reviewed indicators. Dismissals are suppressions. Each
//! [`answer()`] joins the leader's record of hits with the findings and look-ups that it does not cover.

mod actions;
mod answer;
mod block_list;
mod context;
mod definition;
mod draft;
mod error;
mod evidence;
mod exclusions;
mod export;
mod generate;
mod hosts;
mod indicator;
mod label;
mod places;
mod prepare;
mod readable;
mod record;
mod schema;
mod sightings;
mod suppressions;
mod times;
mod token;
mod yara;

pub use actions::{activate, create, deactivate, delete, list, progress, refresh};
pub use answer::{Extent, answer, answer_from};
pub use context::{HitContext, HitContextRequest, context};
pub use draft::{LIMITS, ReportDraft};
pub use error::Error;
pub use export::ReportExportFormat;
pub use indicator::{MAX_INDICATORS, NewReport, ReportIndicator};
pub use prepare::{Prepared, prepare};
pub use schema::{
    HitLocation, IndicatorResult, ReportAnswer, ReportCounts, ReportHost, ReportMatch, ReportPlace, ReportProgress,
    ReportSummary, UnsearchedHost,
};
pub use sightings::{MAX_SIGHTINGS, Sighting, SightingQuery, Sightings, first_sightings, sightings};
pub use suppressions::{ReportDismissal, dismiss};
pub use types::report::{Grade, HitKind};

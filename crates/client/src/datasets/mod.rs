//! Describes datasets as inputs of hunts, in the same words for every front end.
//!
//! The values of a single file are in [`dataset_values`](crate::dataset_values).

mod check;
mod roles;
mod status;

pub use check::{CheckDelay, DatasetCheck, unchecked_files};
pub use roles::KNOWN_BAD_RULESET;
pub(crate) use roles::removed_good_sets;
pub use status::{DatasetChange, DatasetInUse, DatasetStatus, KeyLoss, UnsetVariable, VersionChange, unset_warning};

/// Names items after their noun, as in `dataset a` or `datasets a, b`.
fn named(noun: &str, names: &[String]) -> String {
    let ending = if names.len() == 1 { "" } else { "s" };
    format!("{noun}{ending} {}", names.join(", "))
}

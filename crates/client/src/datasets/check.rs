//! The part of a hunt's results that may rest on earlier dataset values.

use protocol::v1;
use serde::Serialize;
use utoipa::ToSchema;

use super::named;
use crate::{names::key_name, text::plural};

/// The results of a hunt that may rest on earlier dataset values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct DatasetCheck {
    /// The number of files that have not been checked against the current datasets. They keep their earlier outcomes,
    /// or count as pending. The hunt is not caught up while there are any.
    pub unchecked_files: u64,
    /// The reason why files are not being checked, if there is one. A key loss is reported even without unchecked files,
    /// because hunts follow the earlier version until it is confirmed.
    #[schema(required)]
    pub delay: Option<CheckDelay>,
    /// The datasets that cause the delay.
    pub delaying_datasets: Vec<String>,
    /// Whether some results come from a release that recorded no dataset values. Only a full rescan renews them.
    pub has_assumed_values: bool,
}

/// A reason why files are not being checked against the current datasets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CheckDelay {
    Unavailable,
    Switching,
    KeyLoss,
    OlderWorkers,
}

impl CheckDelay {
    /// Returns whether the delay lasts until a person acts.
    pub fn needs_attention(self) -> bool {
        matches!(self, Self::KeyLoss | Self::OlderWorkers)
    }
}

/// Describes a number of unchecked files.
pub fn unchecked_files(files: u64) -> String {
    format!("{} not checked against the current datasets", plural(files, "file"))
}

impl DatasetCheck {
    /// Returns the state of a hunt's check. It is the default if all results are current.
    pub fn from_hunt(hunt: &v1::Hunt) -> Self {
        let Some(check) = &hunt.dataset_check else { return Self::default() };
        let delay = match check.delay() {
            v1::CheckDelay::Unspecified => None,
            v1::CheckDelay::Unavailable => Some(CheckDelay::Unavailable),
            v1::CheckDelay::Switching => Some(CheckDelay::Switching),
            v1::CheckDelay::KeyLoss => Some(CheckDelay::KeyLoss),
            v1::CheckDelay::OlderWorkers => Some(CheckDelay::OlderWorkers),
        };
        Self {
            unchecked_files: check.unchecked_files,
            delay,
            delaying_datasets: check.delaying_datasets.clone(),
            has_assumed_values: check.has_assumed_values,
        }
    }

    /// Returns whether every result is known to rest on the current values.
    pub fn is_current(&self) -> bool {
        self.unchecked_files == 0 && self.delay.is_none() && !self.has_assumed_values
    }

    /// Describes the delay, as in `dataset nsrl is unavailable`.
    pub fn waiting_reason(&self) -> Option<String> {
        let datasets = named("dataset", &self.delaying_datasets);
        let verb = if self.delaying_datasets.len() == 1 { "is" } else { "are" };
        Some(match self.delay? {
            CheckDelay::Unavailable => format!("{datasets} {verb} unavailable"),
            CheckDelay::Switching => format!("{datasets} {verb} switching versions"),
            CheckDelay::KeyLoss => format!("a key loss in {datasets} needs confirmation"),
            CheckDelay::OlderWorkers => "the workers are too old to check dataset values".to_owned(),
        })
    }

    /// Describes the unchecked files and the delay. Returns `None` if there is neither.
    pub fn describe(&self) -> Option<String> {
        match (self.unchecked_files, self.waiting_reason()) {
            (0, None) => None,
            (0, Some(reason)) => Some(format!("results not checked against the current datasets, because {reason}")),
            (files, None) => Some(format!("{} yet", unchecked_files(files))),
            (files, Some(reason)) => Some(format!("{}, because {reason}", unchecked_files(files))),
        }
    }

    /// Describes the delay of a hunt's check without counts, so that the hunts of a corpus share one text.
    pub fn describe_delay(hunt: &v1::Hunt) -> Option<String> {
        let reason = Self::from_hunt(hunt).waiting_reason()?;
        let corpus = key_name(hunt.corpus.as_ref());
        Some(format!("corpus {corpus} is not checked against its current datasets, because {reason}"))
    }

    /// Describes the results of an earlier release, with the command that renews them. Returns `None` if there are none.
    pub fn describe_assumed(&self, ruleset: &str, corpus: &str) -> Option<String> {
        self.has_assumed_values.then(|| {
            format!(
                "results of an earlier release may rest on other dataset values; to renew them: dragnet hunt rescan \
                 {ruleset} --corpus {corpus}"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(delay: v1::CheckDelay, datasets: &[&str]) -> DatasetCheck {
        let check = v1::DatasetCheck {
            unchecked_files: 1_200,
            delay: delay.into(),
            delaying_datasets: datasets.iter().map(ToString::to_string).collect(),
            has_assumed_values: false,
        };
        DatasetCheck::from_hunt(&v1::Hunt { dataset_check: Some(check), ..v1::Hunt::default() })
    }

    #[test]
    fn unchecked_files_are_described_with_their_delay() {
        for (delay, datasets, ending) in [
            (v1::CheckDelay::Unspecified, &[][..], " yet"),
            (v1::CheckDelay::Unavailable, &["a"], ", because dataset a is unavailable"),
            (v1::CheckDelay::Switching, &["a", "b"], ", because datasets a, b are switching versions"),
            (v1::CheckDelay::KeyLoss, &["a"], ", because a key loss in dataset a needs confirmation"),
            (v1::CheckDelay::OlderWorkers, &[], ", because the workers are too old to check dataset values"),
        ] {
            let expected = format!("1,200 files not checked against the current datasets{ending}");
            assert_eq!(check(delay, datasets).describe(), Some(expected));
        }
    }

    #[test]
    fn key_loss_is_described_without_unchecked_files() {
        let check = DatasetCheck { unchecked_files: 0, ..check(v1::CheckDelay::KeyLoss, &["a"]) };
        let expected =
            "results not checked against the current datasets, because a key loss in dataset a needs confirmation";
        assert_eq!((check.is_current(), check.describe().as_deref()), (false, Some(expected)));
    }

    #[test]
    fn hunt_of_an_older_leader_is_current() {
        let check = DatasetCheck::from_hunt(&v1::Hunt::default());
        assert!(check.is_current());
        assert_eq!([check.describe(), check.describe_assumed("a", "b")], [None, None]);
    }
}

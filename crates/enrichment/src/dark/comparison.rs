//! Compares the answers of two sources, and logs samples of the differences.

use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;
use types::{Digest, Name};

use crate::Lookup;

/// Minimum interval between logged examples of a difference, per dataset and comparison outcome.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);

/// A borrowed [`Lookup`] that succeeded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Reply<'a> {
    /// `None` if the key is missing.
    pub(super) value: Option<&'a [u8]>,
    pub(super) version: Option<&'a str>,
}

impl<'a> Reply<'a> {
    /// Returns `None` if the lookup failed.
    pub(super) fn of(lookup: &'a Lookup) -> Option<Self> {
        match lookup {
            Lookup::Found { value, version } => Some(Self { value: Some(value), version: version.as_deref() }),
            Lookup::Missing { version } => Some(Self { value: None, version: version.as_deref() }),
            Lookup::Unavailable(_) => None,
        }
    }

    /// Returns the content digest from the version ID, such as `1f0c22ab` from `000007-1f0c22ab`. The sequence number
    /// is dropped, because it is not comparable between datasets.
    fn content(&self) -> Option<&'a str> {
        self.version?.rsplit('-').next()
    }
}

/// The result of comparing one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    Equal,
    DifferentValue,
    MissingInCurrent,
    MissingInCandidate,
    /// At least one source gave no answer.
    Unavailable,
    /// The answers differ, possibly because the two sources serve dataset versions with different contents.
    VersionSkew,
}

impl Outcome {
    /// All outcomes, in the order of their discriminants.
    pub(super) const ALL: [Self; 6] = [
        Self::Equal,
        Self::DifferentValue,
        Self::MissingInCurrent,
        Self::MissingInCandidate,
        Self::Unavailable,
        Self::VersionSkew,
    ];

    /// The ways in which two values can differ.
    pub(super) const DIFFERENCES: [Self; 3] = [Self::DifferentValue, Self::MissingInCurrent, Self::MissingInCandidate];

    /// Compares two answers byte for byte.
    pub(super) fn of(current: Reply<'_>, candidate: Reply<'_>) -> Self {
        let is_skewed = || current.content().zip(candidate.content()).is_some_and(|(left, right)| left != right);
        match Self::of_values(current.value, candidate.value) {
            Self::Equal => Self::Equal,
            _ if is_skewed() => Self::VersionSkew,
            difference => difference,
        }
    }

    /// Compares two values regardless of their versions.
    pub(super) fn of_values(current: Option<&[u8]>, candidate: Option<&[u8]>) -> Self {
        match (current, candidate) {
            (left, right) if left == right => Self::Equal,
            (None, _) => Self::MissingInCurrent,
            (_, None) => Self::MissingInCandidate,
            (Some(_), Some(_)) => Self::DifferentValue,
        }
    }

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Equal => "equal",
            Self::DifferentValue => "different_value",
            Self::MissingInCurrent => "missing_in_current",
            Self::MissingInCandidate => "missing_in_candidate",
            Self::Unavailable => "unavailable",
            Self::VersionSkew => "version_skew",
        }
    }
}

/// Limits how often examples of differences are logged. Each comparison outcome has its own limit, so that frequent
/// outcomes do not hide rare outcomes.
#[derive(Debug, Default)]
pub(super) struct SampleLimiter {
    last_sample: [Option<Instant>; Outcome::ALL.len()],
}

impl SampleLimiter {
    /// Returns whether a sample may be logged now, and if so starts the next interval.
    pub(super) fn allow(&mut self, outcome: Outcome, now: Instant) -> bool {
        let last = &mut self.last_sample[outcome as usize];
        let is_due = last.is_none_or(|last| now >= last + SAMPLE_INTERVAL);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}

/// Logs a difference between the sources. Keys and values may be confidential, so only the key's hash and the values'
/// lengths are logged.
pub(super) fn log_sample(dataset: &Name, outcome: Outcome, key: &[u8], current: Reply<'_>, candidate: Reply<'_>) {
    warn!(
        %dataset,
        result = outcome.label(),
        key_sha256 = %Digest::of(key),
        current_bytes = current.value.map(<[u8]>::len),
        candidate_bytes = candidate.value.map(<[u8]>::len),
        current_version = current.version,
        candidate_version = candidate.version,
        "dark read found a difference"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply<'a>(value: Option<&'a str>, version: Option<&'a str>) -> Reply<'a> {
        Reply { value: value.map(str::as_bytes), version }
    }

    #[test]
    fn differences_are_skew_only_between_versions_with_different_contents() {
        let (first, rebuilt, changed) = (Some("000001-0000000a"), Some("000007-0000000a"), Some("000001-0000000b"));
        for (current, candidate, expected) in [
            (Some("a"), Some("a"), Outcome::Equal),
            (None, None, Outcome::Equal),
            (Some("a"), Some("a "), Outcome::DifferentValue),
            (None, Some(""), Outcome::MissingInCurrent),
            (Some(""), None, Outcome::MissingInCandidate),
        ] {
            let outcome = |left, right| Outcome::of(reply(current, left), reply(candidate, right));
            for (left, right) in [(None, None), (None, first), (first, None), (first, rebuilt)] {
                assert_eq!(outcome(left, right), expected, "{left:?} and {right:?}");
            }
            let skewed = if expected == Outcome::Equal { Outcome::Equal } else { Outcome::VersionSkew };
            assert_eq!(outcome(first, changed), skewed);
        }
    }

    #[test]
    fn each_outcome_is_sampled_once_per_interval() {
        let (mut limiter, start) = (SampleLimiter::default(), Instant::now());
        assert!(limiter.allow(Outcome::VersionSkew, start));
        assert!(!limiter.allow(Outcome::VersionSkew, start + SAMPLE_INTERVAL / 2));
        assert!(limiter.allow(Outcome::DifferentValue, start + SAMPLE_INTERVAL / 2));
        assert!(limiter.allow(Outcome::VersionSkew, start + SAMPLE_INTERVAL));
    }
}

//! Decides a stream's verdict from its scan, and words the reply.

use std::{fmt::Display, sync::Arc};

use findings::{Location, Matcher};
use rules::{EncodedUnits, Owners};
use scanner::wire::{Hit, ScanOutcome};
use tokio::time::Instant;
use types::{Digest, Timestamp};

/// One version of a ruleset, ready for scanners.
#[derive(Debug)]
pub struct Ruleset {
    pub name: String,
    pub version: u32,
    pub units: EncodedUnits,
    /// The rules whose hits count.
    pub owners: Owners,
}

/// The rulesets to scan with, and the suppressions to apply.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    pub rulesets: Vec<Arc<Ruleset>>,
    pub policy: Arc<Matcher>,
    /// The cluster time and the local time at which `policy` was read. Its suppressions expire even if it is not
    /// replaced.
    pub policy_read_at: Option<(Timestamp, Instant)>,
}

/// The answer for one request.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Every rule ran on all of the stream, and no match remains.
    Clean,
    /// The first rule that matched and is not suppressed.
    Matched {
        ruleset: String,
        rule: String,
        sha256: Digest,
    },
    TooLong,
    UnknownCommand(String),
    /// Only `reason` is sent. `details` may contain text from the stream, which must not shape a reply.
    Incomplete {
        reason: &'static str,
        details: String,
    },
}

impl Rules {
    /// Returns each ruleset's name and version, such as `public@3,uploads@12`.
    pub fn version(&self) -> String {
        self.rulesets.iter().map(|it| format!("{}@{}", it.name, it.version)).collect::<Vec<_>>().join(",")
    }

    pub(crate) fn verdict(&self, outcome: ScanOutcome) -> Verdict {
        let (hashes, hits, rule_failures, unpacked) = match outcome {
            ScanOutcome::Scanned { hashes, hits, rule_failures, unpacked, .. } => {
                (hashes, hits, rule_failures, unpacked)
            }
            ScanOutcome::TimedOut => return Verdict::incomplete("The scan timed out", ""),
            ScanOutcome::Unreadable => return Verdict::incomplete("Failed to read a temporary file", ""),
            ScanOutcome::Failed { message } => return Verdict::incomplete("The scan failed", message),
        };
        for hit in hits {
            let (Some(ruleset), Some(sha256)) = (self.rulesets.get(hit.part), hashes.map(|it| it.sha256)) else {
                return Verdict::incomplete("The scan failed", "invalid reply from the scanner");
            };
            if ruleset.owners.get(&hit.namespace, &hit.rule).is_some() && !self.suppresses(ruleset, &hit, &sha256) {
                return Verdict::Matched { ruleset: ruleset.name.clone(), rule: hit.rule, sha256 };
            }
        }
        if let Some(failure) = rule_failures.first() {
            return Verdict::incomplete("A rule failed", format_args!("{}: {}", failure.rule, failure.reason));
        }
        match unpacked.as_ref().and_then(|unpacked| unpacked.report.problems.first()) {
            Some(problem) => Verdict::incomplete("An archive was not fully scanned", problem),
            None => Verdict::Clean,
        }
    }

    fn suppresses(&self, ruleset: &Ruleset, hit: &Hit, sha256: &Digest) -> bool {
        let member_sha256 = hit.member.as_ref().map(|member| member.sha256.as_bytes());
        // A stream has no path, and its sender chooses the names of its members.
        let location = Location { sha256: sha256.as_bytes(), member_sha256, full_path: b"", key: 0..0 };
        let Some((Timestamp(then), instant)) = self.policy_read_at else { return false };
        let now = Timestamp(then.saturating_add(instant.elapsed().as_millis().try_into().unwrap_or(u64::MAX)));
        let ids = self.policy.for_rule(&ruleset.name, &hit.namespace, &hit.rule).suppressions(&location);
        ids.iter().any(|id| !self.policy.policy().suppressions[id].is_expired(now))
    }
}

impl Verdict {
    pub(crate) fn incomplete(reason: &'static str, details: impl Display) -> Self {
        Self::Incomplete { reason, details: details.to_string() }
    }

    /// Returns the reply in clamd's format. Rules are named as ClamAV names those of YARA.
    ///
    /// Clients count a reply as clean unless it ends in `FOUND` or `ERROR`.
    pub(crate) fn reply(&self) -> String {
        match self {
            Self::Clean => "stream: OK".to_owned(),
            Self::Matched { rule, .. } => format!("stream: YARA.{rule}.UNOFFICIAL FOUND"),
            Self::TooLong => "INSTREAM size limit exceeded. ERROR".to_owned(),
            Self::UnknownCommand(_) => "UNKNOWN COMMAND: Send files with INSTREAM ERROR".to_owned(),
            Self::Incomplete { reason, .. } => format!("stream: {reason} ERROR"),
        }
    }
}

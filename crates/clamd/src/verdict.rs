//! Decides a stream's verdict from its scan, and words the reply.

use std::{collections::BTreeSet, fmt::Display, sync::Arc};

use findings::{Location, Matcher};
use rules::{EncodedUnits, Owners};
use scanner::wire::{Hit, RuleFailure, ScanOutcome};
use tokio::time::Instant;
use types::{Cause, Decision, Digest, FileVerdict, ScanFacts, Timestamp};

/// One version of a ruleset, ready for scanners.
#[derive(Debug)]
pub struct Ruleset {
    pub name: String,
    pub version: u32,
    pub units: EncodedUnits,
    /// The rules whose hits count.
    pub owners: Owners,
    /// Whether one of them is not private.
    pub has_rules: bool,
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
    /// Only `causes` are sent. `details` may contain text from the stream, which must not shape a reply.
    Incomplete {
        causes: BTreeSet<Cause>,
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
            ScanOutcome::TimedOut => return Verdict::incomplete(Cause::TimedOut, "the scan timed out"),
            ScanOutcome::Unreadable | ScanOutcome::Skipped { .. } => {
                return Verdict::incomplete(Cause::Unreadable, "failed to read a temporary file");
            }
            ScanOutcome::Failed { message } => return Verdict::incomplete(Cause::Crashed, message),
        };
        let mut matched = None;
        for hit in hits {
            let (Some(ruleset), Some(sha256)) = (self.rulesets.get(hit.part), hashes.map(|it| it.sha256)) else {
                return Verdict::incomplete(Cause::Crashed, "invalid reply from the scanner");
            };
            if ruleset.owners.get(&hit.namespace, &hit.rule).is_some() && !self.suppresses(ruleset, &hit, &sha256) {
                matched = Some(Verdict::Matched { ruleset: ruleset.name.clone(), rule: hit.rule, sha256 });
                break;
            }
        }
        let unopened = unpacked.iter().flat_map(|it| &it.report.problems).map(|it| (it.problem.into(), it.to_string()));
        let (problems, mut details): (_, Vec<_>) =
            unopened.chain(rule_failures.iter().map(RuleFailure::explain)).unzip();
        let has_rules = self.rulesets.iter().any(|ruleset| ruleset.has_rules);
        details.extend((!has_rules).then(|| Cause::NO_RULES_TEXT.to_owned()));
        let facts = ScanFacts { has_rules, is_matched: matched.is_some(), is_pending: false, problems };
        match facts.decide() {
            Decision { verdict: FileVerdict::Clean, .. } => Verdict::Clean,
            Decision { causes, .. } => matched.unwrap_or(Verdict::Incomplete { causes, details: details.join("; ") }),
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
    pub(crate) fn incomplete(cause: Cause, details: impl Display) -> Self {
        Self::Incomplete { causes: [cause].into(), details: details.to_string() }
    }

    /// Returns the reply in clamd's format. Rules are named as ClamAV names those of YARA.
    ///
    /// Clients count a reply as clean unless it ends in `FOUND` or `ERROR`.
    pub(crate) fn reply(&self, is_session: bool) -> String {
        match self {
            Self::Clean => "stream: OK".to_owned(),
            Self::Matched { rule, .. } => format!("stream: YARA.{rule}.UNOFFICIAL FOUND"),
            Self::TooLong => "INSTREAM size limit exceeded. ERROR".to_owned(),
            Self::UnknownCommand(_) if is_session => "UNKNOWN COMMAND: Send files with INSTREAM ERROR".to_owned(),
            // For its standard input, clamdscan exits with 0 after any error that has a colon.
            Self::UnknownCommand(_) => "UNKNOWN COMMAND. Send files with INSTREAM ERROR".to_owned(),
            Self::Incomplete { causes, .. } => {
                format!("stream: Not fully scanned ({}) ERROR", Cause::codes(causes).join(", "))
            }
        }
    }
}

//! A query with its receipt, as `dragnet rules query --json` and the HTTP API return it.

use protocol::{ConvertError, v1};
use serde::Serialize;
use types::{Digest, Name, RulesetKey};
use utoipa::ToSchema;

use crate::coverage::{Coverage, Gap, GapKind, Verdict};

/// Rules that search the stored files once, without alerts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = RuleQuery)]
pub struct Query {
    /// The name of the query, and of the ruleset that it can become.
    #[schema(value_type = String)]
    pub name: Name,
    pub state: QueryState,
    pub verdict: Verdict,
    /// The files that the search does not account for.
    #[schema(value_type = Vec<Gap>)]
    pub gaps: Coverage,
    /// Whether the search has finished without a gap that is not permanent.
    pub complete: bool,
    pub counts: QueryCounts,
    /// The number of rules, without private ones.
    pub rules: u32,
    /// `libyara` or `yara-x`.
    pub engine: String,
    /// `dragnet` or `thor`.
    pub conventions: String,
    /// The corpora to search. Empty for all.
    pub corpora: Vec<String>,
    /// The current version. Approving held rules adds one with the same sources.
    pub version: u32,
    /// The digest of the sources.
    #[schema(value_type = String)]
    pub digest: Digest,
    /// Milliseconds since the Unix epoch.
    pub created_at_ms: u64,
    pub created_by: String,
    /// The time at which the query is deleted, 7 days after its search ends. While it is running, the earliest such time.
    pub expires_at_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum QueryState {
    Running,
    Finished,
    Cancelled,
}

/// The totals of a query over all of its corpora.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct QueryCounts {
    /// The stored files, including those that have since been deleted or changed.
    pub files: u64,
    pub bytes: u64,
    /// Files that have not been searched with all rules.
    pub pending_files: u64,
    pub matched_files: u64,
    /// One for each rule and matching file or archive member.
    pub matches: u64,
    /// Files that the content index ruled out.
    pub excluded_files: u64,
    /// Files that were too large, gone or unreadable, or on which the scan failed.
    pub unscanned_files: u64,
    pub scanned_bytes: u64,
}

impl Query {
    pub(super) fn from_wire(wire: v1::RuleQuery) -> Result<Self, ConvertError> {
        let state = match wire.state() {
            v1::RuleQueryState::Running => QueryState::Running,
            v1::RuleQueryState::Finished => QueryState::Finished,
            v1::RuleQueryState::Cancelled => QueryState::Cancelled,
            v1::RuleQueryState::Unspecified => return Err(ConvertError::Unknown { field: "state", value: wire.state }),
        };
        let RulesetKey { name, .. } = wire.key.ok_or_else(ConvertError::missing("key"))?.try_into()?;
        let version = wire.version.ok_or_else(ConvertError::missing("version"))?;
        let counts = QueryCounts::from(wire.counts.ok_or_else(ConvertError::missing("counts"))?);
        let mut gaps = Coverage::from(wire.gaps.ok_or_else(ConvertError::missing("gaps"))?);
        gaps.replace_actions(|kind| action(kind, &name, state));
        let verdict = match gaps.verdict(counts.matches > 0, None) {
            Verdict::NotSeen if state == QueryState::Running => Verdict::Unknown,
            verdict => verdict,
        };
        let complete = state != QueryState::Running && gaps.open_gaps().next().is_none();
        Ok(Self {
            name,
            state,
            verdict,
            gaps,
            complete,
            counts,
            rules: wire.rules,
            engine: wire.engine,
            conventions: wire.conventions,
            corpora: wire.corpora,
            version: version.number,
            digest: version.digest()?,
            created_at_ms: wire.created_at_ms,
            created_by: wire.created_by,
            expires_at_ms: wire.expires_at_ms,
        })
    }

    /// Returns whether some stored files should have been searched with all rules, but were not. Files that the search
    /// has yet to reach do not count.
    pub fn has_missed_files(&self) -> bool {
        let missed = [GapKind::TooLarge, GapKind::Held, GapKind::RuleFailed, GapKind::RuleDisabled, GapKind::Suspended];
        self.gaps.has_unread_files() || self.gaps.open_gaps().any(|gap| missed.contains(&gap.kind))
    }
}

/// Returns the action that closes a gap of a query, if it differs from that of a search.
fn action(kind: GapKind, name: &Name, state: QueryState) -> Option<String> {
    let refresh = format!("`dragnet rules query refresh {name}`");
    let exceptions = format!("`dragnet receipt {name} --exceptions`");
    Some(match kind {
        GapKind::Unfinished | GapKind::NotSearched if state == QueryState::Running => {
            format!("wait, with `dragnet rules query show {name}`")
        }
        GapKind::Unfinished | GapKind::NotSearched => format!("run {refresh}"),
        GapKind::Held => format!("ask a curator to run `dragnet rules approve {name}`"),
        GapKind::PartlyRead => format!("fix the files that {exceptions} lists, and run {refresh}"),
        GapKind::RuleFailed => format!("make the rule more specific, or run {refresh} to try again"),
        GapKind::RuleDisabled => format!("enable the rule, and run {refresh}"),
        GapKind::IncompleteArchives => format!("see {exceptions} for the reasons"),
        _ => return None,
    })
}

impl QueryState {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Finished => "finished",
            Self::Cancelled => "cancelled",
        }
    }
}

impl QueryCounts {
    pub fn searched_files(&self) -> u64 {
        self.files.saturating_sub(self.pending_files)
    }
}

impl From<v1::RuleQueryCounts> for QueryCounts {
    fn from(wire: v1::RuleQueryCounts) -> Self {
        Self {
            files: wire.files,
            bytes: wire.bytes,
            pending_files: wire.pending_files,
            matched_files: wire.matched_files,
            matches: wire.matches,
            excluded_files: wire.excluded_files,
            unscanned_files: wire.unscanned_files,
            scanned_bytes: wire.scanned_bytes,
        }
    }
}

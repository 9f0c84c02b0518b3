//! Prints findings with their triage and suppressions in the chosen output format, up to `--limit`.

use std::{borrow::Cow, num::NonZeroU64, sync::Arc};

use anyhow::Result;
use client::{
    Cluster,
    decisions::ids_of,
    findings::{Interest, RuleStatus},
    hints::Term,
    policy::Policy,
    triage::TriageChanges,
};
use findings::{Finding, Presence};
use findings_index::{Filter, Triage};

use super::{Args, interest::Selected, lifecycle, triage};
use crate::render::{
    Out,
    export::{Export, Format},
    findings::{RuleSummary, format_finding, print_ndjson_with},
};

/// The current status of a finding's file and rule.
#[derive(Clone, Copy, Default)]
pub(super) struct Standing {
    pub(super) presence: Presence,
    /// Set only for `--id`.
    pub(super) rule_status: Option<RuleStatus>,
    /// Whether the current results lack the finding. Set only for `--id`.
    pub(super) is_superseded: bool,
}

pub(super) struct Printer {
    /// The writer for CSV, OCSF, ECS or SARIF output. `None` for text and JSON.
    pub(super) export: Option<Export>,
    /// Per-rule counts of the findings that were printed as text.
    pub(super) summary: RuleSummary,
    /// Number of suppressed findings that were printed as text.
    pub(super) suppressed: u64,
    filter: Filter,
    has_printed: bool,
    /// Whether the finding was named with `--id`.
    is_lookup: bool,
    is_incremental: bool,
    all_matches: bool,
    remaining: u64,
    decisions: Arc<Triage>,
    triage_cursor: String,
    policy: Policy,
}

impl Printer {
    pub(super) fn new(args: &Args, format: Format) -> Self {
        Self {
            export: Export::new(format, args.matches),
            summary: RuleSummary::default(),
            suppressed: 0,
            filter: args.filter.filter(),
            has_printed: false,
            is_lookup: args.id.is_some(),
            is_incremental: args.is_incremental(),
            all_matches: args.matches,
            remaining: args.limit.map_or(u64::MAX, NonZeroU64::get),
            decisions: Arc::default(),
            triage_cursor: String::new(),
            policy: Policy::default(),
        }
    }

    /// Reads the changes to triage and to the policy since the last call.
    pub(super) async fn refresh(&mut self, cluster: &Cluster) -> client::Result<()> {
        let changes = cluster.triage_changes(&self.triage_cursor).await?;
        self.apply(changes);
        self.policy = cluster.refresh_policy(&self.policy).await?;
        Ok(())
    }

    /// Applies the changes since [`Self::triage_cursor`].
    pub(super) fn apply(&mut self, changes: TriageChanges) {
        self.triage_cursor.clone_from(&changes.cursor);
        Arc::make_mut(&mut self.decisions).apply(changes);
    }

    pub(super) fn triage_cursor(&self) -> &str {
        &self.triage_cursor
    }

    /// Returns whether findings are selected by their state or assignee.
    pub(super) fn selects_by_triage(&self) -> bool {
        self.filter.inbox || !self.filter.states.is_empty() || !self.filter.assignees.is_empty()
    }

    pub(super) fn triage(&self) -> &Triage {
        &self.decisions
    }

    pub(super) fn policy(&self) -> &Policy {
        &self.policy
    }

    /// Returns whether a finding passes the filters that depend on its triage.
    pub(super) fn is_selected(&self, finding: &Finding, presence: Presence) -> bool {
        self.filter.matches_triage(finding, presence, &self.decisions)
    }

    /// Returns the current selection, for the reader.
    pub(super) fn interest(&self) -> Arc<dyn Interest> {
        Arc::new(Selected { filter: self.filter.clone(), triage: Arc::clone(&self.decisions) })
    }

    /// Returns the values of the filter that need a check, which are none once a finding has been printed.
    pub(super) fn suspect_terms(&self) -> Vec<Term> {
        if self.has_printed { Vec::new() } else { self.filter.terms(self.policy.now) }
    }

    pub(super) fn has_reached_limit(&self) -> bool {
        self.remaining == 0
    }

    /// Returns the findings that are selected and within `--limit`, and counts them towards the limit.
    pub(super) fn select<'r>(&mut self, rows: &'r [Finding], presence: Presence) -> Cow<'r, [Finding]> {
        let limit = usize::try_from(self.remaining).unwrap_or(usize::MAX);
        let selected: Cow<'r, [Finding]> = if rows.iter().all(|row| self.is_selected(row, presence)) {
            rows[..limit.min(rows.len())].into()
        } else {
            rows.iter().filter(|row| self.is_selected(row, presence)).take(limit).cloned().collect()
        };
        self.remaining -= selected.len() as u64;
        selected
    }

    /// Prints findings, which must be sorted by file and member.
    pub(super) fn print(&mut self, rows: &[Finding], standing: Standing, out: &mut Out) -> Result<()> {
        self.has_printed |= !rows.is_empty();
        let (decisions, matcher) = (&*self.decisions, &self.policy.matcher);
        let rows = &*lifecycle::attach(rows, decisions.chains());
        let decision_of = if self.is_lookup { Triage::lookup_decision } else { Triage::decision_of };
        let decision = |row: &Finding| {
            let (id, shared) = ids_of(row);
            decision_of(decisions, id, shared)
        };
        let suppression = |row: &Finding| matcher.verdict(row).suppression;
        if let Some(export) = &mut self.export {
            return rows.iter().try_for_each(|row| {
                // Collectors would drop a reopening that had the ID of the first event.
                let id = if self.is_incremental { decisions.chains().cursor_id(row.id()) } else { row.id() };
                export.finding_as(
                    id,
                    row,
                    decision(row).map(triage::exported),
                    suppression(row),
                    standing.presence,
                    out,
                )
            });
        }
        if out.is_json() {
            return print_ndjson_with(rows, out, |row| {
                triage::json_fields(row, standing, decision(row), suppression(row))
            });
        }
        rows.iter().for_each(|row| self.summary.add(row));
        for row in rows {
            out.styled(format_finding(row, &self.summary.name(row), self.all_matches))?;
            out.styled(triage::text_line(row, decision(row)))?;
            if let Some(suppression) = suppression(row) {
                self.suppressed += 1;
                out.line(triage::suppression_line(suppression))?;
            }
            lifecycle::remarks(row, standing.presence).try_for_each(|remark| out.line(format!("    {remark}")))?;
        }
        Ok(())
    }
}

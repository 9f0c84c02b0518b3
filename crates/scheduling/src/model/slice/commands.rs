//! Restricts commands to the segments of a slice.

use types::{CorpusId, SegmentOrdinal, SessionId};

use super::Slice;
use crate::{
    Advance, AlertCommand, AttemptResult, Command, DatasetCommand, Event, Grant, RECOVERY_FORMAT, SegmentGrant, State,
    Work,
};

/// An invalid session ID that makes a slice reject grants for other slices' segments.
///
/// Such grants cannot simply be removed: each must still consume a lease ID, so that the slice's IDs match those of the
/// full state.
const NO_SESSION: SessionId = SessionId { index: u64::MAX, slot: u32::MAX };

/// The result of applying a command to the full state rather than to a slice.
#[derive(Clone, Copy)]
pub(super) struct Effect<'a> {
    pub(super) events: &'a [Event],
    /// The full state after the log entry that contains the command was applied.
    pub(super) state: &'a State,
}

impl Slice {
    /// Rewrites `command` so that it affects only the segments in this slice. Returns `None` if the command does not
    /// affect the slice at all.
    ///
    /// `own` is the state of this slice.
    pub(super) fn restrict(self, command: &Command, own: &State, effect: Effect<'_>) -> Option<Command> {
        match command {
            Command::GrantLeases { grants } => {
                let grants: Vec<_> = grants.iter().map(|grant| self.restrict_grant(grant)).collect();
                grants.iter().any(|grant| grant.session != NO_SESSION).then_some(Command::GrantLeases { grants })
            }
            Command::GrantSegments { grants } => {
                let grants: Vec<_> = grants.iter().map(|grant| self.restrict_segment_grant(grant)).collect();
                grants.iter().any(|grant| grant.session != NO_SESSION).then_some(Command::GrantSegments { grants })
            }
            Command::SettleAttempt { lease, .. }
            | Command::SettleCompact { lease, .. }
            | Command::SettleIndex { lease, .. } => {
                // A result in another slice can still enable a log format, which affects later commands.
                let enables = command.format() >= RECOVERY_FORMAT && !matches!(effect.events, [Event::Rejected { .. }]);
                let enable =
                    if command.format() > RECOVERY_FORMAT { Command::EnableFormat13 } else { Command::EnableRecovery };
                own.lease(*lease).map(|_| without_comparisons(command.clone())).or_else(|| enables.then_some(enable))
            }
            Command::AppendSegments { lease, segments: _, gone } | Command::AppendTracked { lease, gone, .. } => {
                // Take the new segments from the whole state. A slice cannot detect duplicates, so it cannot tell which
                // ordinals the segments get.
                let &Event::SegmentsAppended { corpus, first, count } = effect.events.first()? else { return None };
                let stored = effect.state.corpus(corpus)?;
                let appended = self.segments(corpus, first.0..first.0.saturating_add(count));
                let segments = appended.filter_map(|(segment, _)| stored.segment(segment).copied()).collect();
                Some(Command::AppendSegments { lease: *lease, segments, gone: self.restrict_rows(corpus, gone) })
            }
            Command::Repair { corpus, rescan, list_now, lost_identities } => {
                let positions = |all: &[_]| all.iter().filter_map(|it| self.position(*corpus, *it)).collect();
                let rescan = rescan.iter().map(|(ruleset, segments)| (*ruleset, positions(segments))).collect();
                // Other slices' segments become an unused ordinal, so that the command keeps its log format.
                let position = |it: &SegmentOrdinal| self.position(*corpus, *it).unwrap_or(SegmentOrdinal(u32::MAX));
                let lost_identities = lost_identities.iter().map(position).collect();
                Some(Command::Repair { corpus: *corpus, rescan, list_now: *list_now, lost_identities })
            }
            Command::RescanArchives { corpus, ruleset, segments } => {
                let segments = self.restrict_rows(*corpus, segments);
                Some(Command::RescanArchives { corpus: *corpus, ruleset: *ruleset, segments })
            }
            Command::ReplaceManifests { corpus, manifests } => {
                Some(Command::ReplaceManifests { corpus: *corpus, manifests: self.restrict_rows(*corpus, manifests) })
            }
            Command::RecordLostManifests { corpus, segments } => {
                let segments = segments.iter().filter_map(|it| self.position(*corpus, *it)).collect();
                Some(Command::RecordLostManifests { corpus: *corpus, segments })
            }
            Command::AdvanceSegments(advance) => {
                let positions =
                    advance.segments.iter().filter_map(|it| self.position(advance.corpus, SegmentOrdinal(it)));
                Some(Command::AdvanceSegments(Advance { segments: positions.map(|it| it.0).collect(), ..*advance }))
            }
            Command::Datasets { corpus, command } => {
                let mut command = command.clone();
                if let DatasetCommand::Record { unaffected, .. } = &mut command {
                    let positions =
                        unaffected.iter().filter_map(|segment| self.position(*corpus, SegmentOrdinal(segment)));
                    *unaffected = positions.map(|position| position.0).collect();
                }
                Some(Command::Datasets { corpus: *corpus, command })
            }
            // A slice has no hash index and no verdicts, but must follow the log format.
            Command::HashIndex { .. } | Command::Verdicts { .. } => {
                let is_newer = command.format() >= crate::GATES_FORMAT;
                effect.events.is_empty().then_some(if is_newer {
                    Command::EnableFormat14
                } else {
                    Command::EnableFormat13
                })
            }
            // Comparisons span slices, and only add entries to the whole state's outbox.
            Command::Effects(_) => effect.events.is_empty().then_some(Command::EnableFormat15),
            Command::DeleteExpired { .. } => Some(deletions(effect.events)),
            // Skip a command that the whole state rejected. The cause may be a job in another slice, which this slice
            // cannot see.
            Command::Cell(_) if matches!(effect.events, [Event::Rejected { .. }]) => None,
            Command::Alerts(AlertCommand::Progress(progress)) if progress.lane == crate::Lane::Live => {
                (!matches!(effect.events, [Event::Rejected { .. }])).then_some(Command::EnableFormat13)
            }
            // Skip commands that depend on positions in the whole state's outbox. A slice has its own outbox, with
            // different positions.
            Command::Alerts(AlertCommand::Progress(_) | AlertCommand::Replay { .. }) => None,
            Command::Cell(_)
            | Command::PutCorpus { .. }
            | Command::DeleteCorpus { .. }
            | Command::Deletion { .. }
            | Command::Approvals(_)
            | Command::PutRuleset { .. }
            | Command::PushChanges(_)
            | Command::PushVersion(_)
            | Command::SetRulesetState { .. }
            | Command::OpenSession { .. }
            | Command::EndSessions { .. }
            | Command::ReturnJobs(_)
            | Command::SettleListing { .. }
            | Command::AllocateNode
            | Command::Rescan { .. }
            | Command::SetShare { .. }
            | Command::SetTriage(_)
            | Command::UpdateTriage(_)
            | Command::PinFindings(_)
            | Command::Policy(_)
            | Command::SkipDisabledRules { .. }
            | Command::Budget(_)
            | Command::Report(_)
            | Command::Query(_)
            | Command::Tokens(_)
            | Command::Access(_)
            | Command::EnableTriage
            | Command::Alerts(_)
            | Command::Feeds(_)
            | Command::EnableAlerts
            | Command::EnableScale
            | Command::EnableRecovery
            | Command::EnableFormat13
            | Command::EnableFormat14
            | Command::EnableFormat15
            | Command::EnableFormat(_)
            | Command::EnableLifecycle
            | Command::Rewind { .. }
            | Command::Gaps { .. }
            | Command::Relist { .. }
            | Command::RaiseArchiveFormats { .. }
            | Command::Compaction(_)
            | Command::RecordEnded { .. } => Some(command.clone()),
        }
    }

    fn restrict_grant(self, grant: &Grant) -> Grant {
        let mut grant = grant.clone();
        if let Work::Scan { corpus, segment, .. } | Work::Index { corpus, segment } = &mut grant.work {
            match self.position(*corpus, *segment) {
                Some(position) => *segment = position,
                None => grant.session = NO_SESSION,
            }
        }
        grant
    }

    fn restrict_segment_grant(self, grant: &SegmentGrant) -> SegmentGrant {
        match self.position(grant.corpus, grant.segment) {
            Some(segment) => SegmentGrant { segment, ..grant.clone() },
            None => SegmentGrant { session: NO_SESSION, rulesets: Vec::new(), ..*grant },
        }
    }

    fn restrict_rows<T: Clone>(self, corpus: CorpusId, rows: &[(SegmentOrdinal, T)]) -> Vec<(SegmentOrdinal, T)> {
        rows.iter().filter_map(|(segment, row)| Some((self.position(corpus, *segment)?, row.clone()))).collect()
    }
}

fn without_comparisons(mut command: Command) -> Command {
    let strip = |outcome: &mut AttemptResult| {
        if let AttemptResult::Done(done) = outcome {
            done.comparison = None;
        }
    };
    if let Command::SettleCompact { outcome, .. } = &mut command {
        strip(outcome);
    }
    if let Command::SettleAttempt { results, .. } | Command::SettleCompact { others: results, .. } = &mut command {
        results.iter_mut().for_each(|result| strip(&mut result.outcome));
    }
    command
}

/// Returns a command that deletes the same hunts and ruleset versions from a slice as were deleted from the full state.
///
/// A slice cannot decide what to delete, because another slice may still refer to the hunt or version.
fn deletions(events: &[Event]) -> Command {
    let (mut hunts, mut versions) = (Vec::new(), Vec::new());
    for event in events {
        if let Event::HuntDeleted { corpus, ruleset } = event {
            hunts.push((*corpus, *ruleset));
        } else if let Event::VersionDeleted { ruleset, version } = event {
            versions.push((*ruleset, *version));
        }
    }
    Command::DeleteExpired { hunts, versions }
}

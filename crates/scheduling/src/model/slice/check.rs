//! Checks one slice of the state (a subset of its segments) by replaying the same commands on it and on its reference
//! model.

use types::Tenant;

use super::{Slice, SliceTotals, commands::Effect};
use crate::{
    ApprovalCommand, CellCommand, Command, CompactionCommand, CompactionResult, Corpus, Event, ExistingMatches,
    MoveStep, QueryChange, Stamp, State, Work, model::Model,
};

/// Checks one slice of the state against a reference model. Commands applied to the whole state are replayed on both
/// the slice and the model.
pub struct SliceCheck {
    slice: Slice,
    state: State,
    model: Model,
}

impl SliceCheck {
    /// Starts a check of one slice of the state `whole`. Also returns the inconsistencies that the slice already has.
    pub fn start(whole: &State, slice: Slice) -> (Self, Vec<String>) {
        let state = if slice == Slice::WHOLE { whole.clone() } else { whole.slice(slice) };
        let model = Model::from_state(&state);
        let differences = slice.label(model.differences(&state));
        (Self { slice, state, model }, differences)
    }

    /// Returns whether a check that began at the state `start` can replay `command`. If not, a new check must start
    /// after the command.
    ///
    /// The activation of an imported tenant and the return of a deleted corpus add many segments at once, so the slices
    /// must be recomputed. The model also lacks deleted corpora, so it cannot follow the commands that depend on them.
    pub fn can_follow(start: &State, command: &Command) -> bool {
        if let Command::PutCorpus { key, spec } | Command::Approvals(ApprovalCommand::PutCorpus { key, spec, .. }) =
            command
        {
            return start.deleted_corpus(key, &spec.url).is_none();
        }
        if matches!(
            command,
            Command::Approvals(ApprovalCommand::Revoke { .. })
                | Command::Cell(CellCommand::JoinSite { .. })
                | Command::DeleteExpired { .. }
        ) {
            return start.deleted_corpora().next().is_none();
        }
        !matches!(
            command,
            Command::Deletion { .. } | Command::Cell(CellCommand::Advance { step: MoveStep::Activate { .. }, .. })
        )
    }

    /// Returns whether `command` can be replayed only on the whole state, not on a smaller slice.
    ///
    /// The sources of a segment merge belong to several slices. The horizon of a quietly deployed query depends on its
    /// progress in all segments.
    pub fn needs_whole_state(command: &Command) -> bool {
        if let Command::Query(query) = command {
            return matches!(query.change, QueryChange::Deploy { existing: ExistingMatches::Quiet { .. }, .. });
        }
        if let Command::GrantLeases { grants } = command {
            return grants.iter().any(|grant| matches!(grant.work, Work::Compact { .. }));
        }
        matches!(command, Command::Compaction(CompactionCommand::Settle { result: CompactionResult::Done { .. }, .. }))
    }

    /// Replays a command on the slice and on its reference model. If they produce different events, returns a
    /// description of the difference.
    ///
    /// `whole` is the whole state after the command's log entry was applied. `events` holds the events that the command
    /// produced in that state.
    pub fn apply(&mut self, stamp: Stamp, command: &Command, events: &[Event], whole: &State) -> Option<String> {
        let command = match self.slice {
            Slice::WHOLE => command.clone(),
            slice => slice.restrict(command, &self.state, Effect { events, state: whole })?,
        };
        let stamp = Stamp { at: whole.now(), ..stamp }; // a command that was left out may have advanced the time
        let expected = self.model.apply(stamp, command.clone());
        let actual = self.state.apply(stamp, command);
        (actual != expected).then(|| self.slice.label(vec![format!("{actual:?} instead of {expected:?}")]).concat())
    }

    /// Compares the slice with its reference model and with the state `whole`. Adds the slice's receipts to `totals`.
    pub fn finish(self, whole: &State, totals: &mut SliceTotals) -> Vec<String> {
        let Self { slice, state, model } = self;
        let mut differences = model.differences(&state);
        totals.add(&model);
        drop(model);
        if slice != Slice::WHOLE {
            // Slicing resets the numbers that depend on other slices. Slice the replayed state too, so that these
            // numbers are reset on both sides of the comparison.
            differences.extend(diverging_parts(&whole.slice(slice), &state.slice(Slice::WHOLE)));
        }
        slice.label(differences)
    }
}

impl Slice {
    /// Prefixes each difference with the slice's number, because the segment ordinals in the messages are relative to
    /// the slice.
    fn label(self, differences: Vec<String>) -> Vec<String> {
        if self == Self::WHOLE {
            return differences;
        }
        differences.into_iter().map(|it| format!("slice {} of {}: {it}", self.number + 1, self.count)).collect()
    }
}

/// Returns a copy of a corpus for comparison. If the corpus has key ranges, clears the time of its next listing. A
/// single slice cannot compute that time, because it depends on the number of uncatalogued files in all slices.
fn comparable(corpus: &Corpus) -> Corpus {
    let mut corpus = corpus.clone();
    if corpus.discovery.has_ranges() {
        (corpus.listing.due_at, corpus.discovery.relist) = Default::default();
    }
    corpus
}

/// Compares two copies of a slice, and names the parts that differ. `whole` was extracted from the whole state.
/// `replayed` was computed by replaying commands on the slice alone.
fn diverging_parts(whole: &State, replayed: &State) -> Vec<String> {
    let mut parts = Vec::new();
    for (id, corpus) in whole.corpora() {
        if replayed.corpus(id).map(comparable) != Some(comparable(corpus)) {
            parts.push(format!("corpus {id:?}"));
        }
        if !whole.coverage_of(id).eq(replayed.coverage_of(id)) {
            parts.push(format!("the results in corpus {id:?}"));
        }
    }
    let has_same_triage = |it: &Tenant| whole.chains(it).is_some() || whole.triage(it) == replayed.triage(it);
    let others = [
        ("the number of corpora", whole.corpora().count() == replayed.corpora().count()),
        ("the rulesets", whole.rulesets().eq(replayed.rulesets())),
        ("the leases", whole.leases().eq(replayed.leases())),
        ("the sessions", whole.sessions().eq(replayed.sessions())),
        ("the triage", whole.tenants().into_iter().all(has_same_triage)),
        ("the tokens", whole.tenants().into_iter().all(|it| whole.tokens(it).eq(replayed.tokens(it)))),
        ("the destinations", whole.all_alerts().eq(replayed.all_alerts())),
        ("the access ledger", whole.access() == replayed.access()),
        ("the feeds", whole.feeds().eq(replayed.feeds())),
        ("the policies", whole.tenants().into_iter().all(|it| whole.policy(it) == replayed.policy(it))),
    ];
    parts.extend(others.into_iter().filter(|(_, is_same)| !is_same).map(|(part, _)| part.to_owned()));
    parts.into_iter().map(|part| format!("{part}: the state differs from the replay of this slice")).collect()
}

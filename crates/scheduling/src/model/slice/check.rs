//! Replays commands against one slice and its model.

use super::{Slice, SliceTotals, commands::Effect};
use crate::{
    CellCommand, Command, CompactionCommand, CompactionResult, Corpus, Event, MoveStep, Stamp, State, Work,
    model::Model,
};

/// One slice of a state and its reference model, which follow the commands that the whole state applies.
pub struct SliceCheck {
    slice: Slice,
    state: State,
    model: Model,
}

impl SliceCheck {
    /// Starts from `whole`. Also returns the inconsistencies that the slice already has.
    pub fn start(whole: &State, slice: Slice) -> (Self, Vec<String>) {
        let state = if slice == Slice::WHOLE { whole.clone() } else { whole.slice(slice) };
        let model = Model::from_state(&state);
        let differences = slice.label(model.differences(&state));
        (Self { slice, state, model }, differences)
    }

    /// Returns whether a check can follow `command`. Otherwise a new check must start after it.
    ///
    /// An activation adds all segments of a tenant at once, so the slices must be recomputed.
    pub fn can_follow(command: &Command) -> bool {
        !matches!(command, Command::Cell(CellCommand::Advance { step: MoveStep::Activate { .. }, .. }))
    }

    /// Returns whether a check can follow `command` only if its slice is the whole state, because the command begins or
    /// commits a merge.
    pub fn needs_whole_state(command: &Command) -> bool {
        if let Command::GrantLeases { grants } = command {
            return grants.iter().any(|grant| matches!(grant.work, Work::Compact { .. }));
        }
        matches!(command, Command::Compaction(CompactionCommand::Settle { result: CompactionResult::Done { .. }, .. }))
    }

    /// Follows a command, and describes the difference if the slice and its model yield different events.
    ///
    /// `events` are those that the whole state yielded, and `whole` is that state after the command's log entry.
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

    /// Compares the slice with its model and with `whole`, and adds its receipts to `totals`.
    pub fn finish(self, whole: &State, totals: &mut SliceTotals) -> Vec<String> {
        let Self { slice, state, model } = self;
        let mut differences = model.differences(&state);
        totals.add(&model);
        drop(model);
        if slice != Slice::WHOLE {
            // Slicing again resets the numbers that depend on other slices, as it does on the other side.
            differences.extend(diverging_parts(&whole.slice(slice), &state.slice(Slice::WHOLE)));
        }
        slice.label(differences)
    }
}

impl Slice {
    /// Names the slice in each description, because the ordinals in them are positions within the slice.
    fn label(self, differences: Vec<String>) -> Vec<String> {
        if self == Self::WHOLE {
            return differences;
        }
        differences.into_iter().map(|it| format!("slice {} of {}: {it}", self.number + 1, self.count)).collect()
    }
}

/// Removes the time of a corpus's next listing if it has ranges. That time depends on the tail, which spans all slices.
fn comparable(corpus: &Corpus) -> Corpus {
    let mut corpus = corpus.clone();
    if corpus.discovery.has_ranges() {
        (corpus.listing.due_at, corpus.discovery.relist) = Default::default();
    }
    corpus
}

/// Describes the parts in which a slice of the whole state differs from the slice that was replayed on its own.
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
    let others = [
        ("the number of corpora", whole.corpora().count() == replayed.corpora().count()),
        ("the rulesets", whole.rulesets().eq(replayed.rulesets())),
        ("the leases", whole.leases().eq(replayed.leases())),
        ("the sessions", whole.sessions().eq(replayed.sessions())),
        ("the triage", whole.tenants().into_iter().all(|it| whole.triage(it) == replayed.triage(it))),
        ("the tokens", whole.tenants().into_iter().all(|it| whole.tokens(it).eq(replayed.tokens(it)))),
        ("the destinations", whole.all_alerts().eq(replayed.all_alerts())),
        ("the feeds", whole.feeds().eq(replayed.feeds())),
    ];
    parts.extend(others.into_iter().filter(|(_, is_same)| !is_same).map(|(part, _)| part.to_owned()));
    parts.into_iter().map(|part| format!("{part}: the state differs from the replay of this slice")).collect()
}

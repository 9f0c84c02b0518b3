//! Tracks pending segments by corpus and work class.
//!
//! Finding them requires checking every segment against every ruleset, so the result is cached between planning passes.
//! Granting or completing a job does not invalidate the cache.

use std::{cmp::Reverse, collections::BTreeSet};

use roaring::RoaringBitmap;
use types::{CorpusId, RuleSupport, RulesetId, RulesetVersion, SegmentOrdinal, Timestamp};

use super::{Advances, Reservations, Selectivity, live, live_slots::LiveKind};
use crate::{Corpus, Priority, State, Target, Work, WorkClass};

/// Number of segments that a sweep saves for last and scans from largest to smallest. Ending with small segments keeps
/// the workers from idling while one of them finishes a large segment.
///
/// The saved segments are taken from the start of the corpus.
const SWEEP_TAIL_SEGMENTS: u32 = 1_024;

/// Number of a corpus's newest fresh segments that are candidates for live slots.
const LIVE_WINDOW: usize = 1_024;

/// Maximum number of segments per class that a search for an overtaking scan examines.
const MAX_EXAMINED: usize = 1_024;

const CLASSES: usize = WorkClass::ALL.len();

/// A cache of the pending work of all corpora.
#[derive(Clone, Debug)]
pub(super) struct BacklogCache {
    pub(super) corpora: Vec<CorpusBacklog>,
    /// The hunts that are left out, because no worker can run them.
    pub(super) blocked: BTreeSet<(CorpusId, RulesetId)>,
    /// The highest level that any ruleset version needs.
    pub(super) needed_support: RuleSupport,
    /// The time at which the cache was computed.
    since: Timestamp,
    /// When the earliest backoff or head start ends.
    until: Timestamp,
}

impl BacklogCache {
    pub(super) fn new(
        state: &State,
        now: Timestamp,
        selectivity: &Selectivity,
        advances: &Advances,
        blocked: BTreeSet<(CorpusId, RulesetId)>,
    ) -> Self {
        let mut corpora: Vec<_> = state
            .corpora()
            .map(|(id, corpus)| CorpusBacklog::deferring(state, now, id, corpus, selectivity, advances, &blocked))
            .collect();
        let until = corpora.iter().map(|pending| pending.until).min().unwrap_or(Timestamp(u64::MAX));
        corpora.retain(|pending| !pending.rulesets.is_empty());
        let versions = state.rulesets().flat_map(|(_, ruleset)| &ruleset.versions);
        let needed_support = versions.map(crate::Version::needed_support).max().unwrap_or_default();
        Self { corpora, blocked, needed_support, since: now, until }
    }

    /// Returns whether the cache is valid at `now`, that is, no backoff has ended since it was computed.
    pub(super) fn is_valid_at(&self, now: Timestamp) -> bool {
        self.since <= now && now < self.until
    }
}

/// The pending work of one corpus.
#[derive(Clone, Debug)]
pub(crate) struct CorpusBacklog {
    pub(super) corpus: CorpusId,
    /// The rulesets with pending segments and their current versions, sorted.
    rulesets: Vec<(RulesetId, RulesetVersion)>,
    /// The rulesets whose scans may be deferred because the content index lets them skip few files. This is a subset of
    /// `rulesets`, and never includes urgent ones.
    weak: Vec<RulesetId>,
    /// The queries that have a head start. Their segments are in [`WorkClass::Fresh`], after the new files.
    queries: Vec<RulesetId>,
    /// Pending segments by class. A segment that qualifies for several classes appears only in the class with the
    /// highest priority. Segments that were granted or completed after this backlog was computed are removed lazily.
    pub(crate) classes: [RoaringBitmap; CLASSES],
    /// The part of each class that goes first, because it is fresh for some ruleset. New files therefore do not wait
    /// for an urgent or a background sweep. Empty for [`WorkClass::Fresh`], unless it has a query.
    first: [RoaringBitmap; CLASSES],
    /// The small fresh segments, which may take live slots. They are in `classes` too.
    live: RoaringBitmap,
    /// The segments that the sweep scans last, in order.
    last: Vec<u32>,
    /// When the earliest backoff or head start ends.
    until: Timestamp,
}

impl CorpusBacklog {
    /// Computes a corpus's pending work, excluding segments that are leased or in backoff at `now`.
    pub(crate) fn new(state: &State, now: Timestamp, id: CorpusId, corpus: &Corpus) -> Self {
        Self::deferring(state, now, id, corpus, &Selectivity::default(), &Advances::default(), &BTreeSet::new())
    }

    /// Like [`Self::new`], but defers the sweeps of weak rulesets. A ruleset is weak if the content index lets it skip
    /// only a few files. Leaves out the hunts in `blocked`, and the segments that wait for `advances`.
    fn deferring(
        state: &State,
        now: Timestamp,
        id: CorpusId,
        corpus: &Corpus,
        selectivity: &Selectivity,
        advances: &Advances,
        blocked: &BTreeSet<(CorpusId, RulesetId)>,
    ) -> Self {
        let mut pending = Self {
            corpus: id,
            rulesets: Vec::new(),
            weak: Vec::new(),
            queries: Vec::new(),
            classes: Default::default(),
            first: Default::default(),
            live: RoaringBitmap::new(),
            last: Vec::new(),
            until: Timestamp(u64::MAX),
        };
        if !state.is_schedulable(id) {
            return pending;
        }
        let (mut weak_sweep, mut all_fresh) = (RoaringBitmap::new(), RoaringBitmap::new());
        for (ruleset_id, coverage) in state.coverage_of(id) {
            let Some(ruleset) = state.ruleset(ruleset_id).filter(|ruleset| state.hunts_in(ruleset, corpus)) else {
                continue;
            };
            let version = ruleset.current().number;
            if coverage.has_no_pending(version, corpus) {
                continue; // most hunts are caught up, and a count shows that without building a bitmap
            }
            if blocked.contains(&(id, ruleset_id)) {
                continue;
            }
            let mut segments = coverage.runnable(version, corpus);
            segments -= &corpus.leased;
            for (_, done) in coverage.done_by_version().filter(|(from, _)| advances.is_awaited((id, ruleset_id, *from)))
            {
                segments -= done;
            }
            for (waiting, end) in coverage.attempts.backing_off(now) {
                segments.remove(waiting.0);
                pending.until = pending.until.min(end);
            }
            if segments.is_empty() {
                continue;
            }
            let is_weak = ruleset.priority != Priority::Urgent && selectivity.is_weak(id, ruleset_id, version);
            pending.weak.extend(is_weak.then_some(ruleset_id));
            let mut background = coverage.released_for_recording();
            if !background.is_empty() {
                background -= coverage.pending(version, corpus);
            }
            background |= coverage.outdated();
            *pending.class_mut(WorkClass::Background) |= &segments & &background;
            segments -= background;
            let fresh = coverage.fresh(&segments) - &*corpus.discovery.first_listed;
            all_fresh |= &fresh;
            if let Some(end) = ruleset.head_start_until().filter(|end| now < *end) {
                *pending.class_mut(WorkClass::Fresh) |= &segments;
                pending.queries.push(ruleset_id);
                pending.until = pending.until.min(end);
            }
            match ruleset.priority {
                Priority::Urgent => *pending.class_mut(WorkClass::Urgent) |= &segments,
                Priority::Background => *pending.class_mut(WorkClass::Background) |= &segments,
                Priority::Sweep => {
                    *pending.class_mut(WorkClass::Fresh) |= fresh;
                    *(if is_weak { &mut weak_sweep } else { pending.class_mut(WorkClass::Sweep) }) |= &segments;
                }
            }
            pending.rulesets.push((ruleset_id, version));
        }
        pending.add_weak_sweep(weak_sweep, corpus);
        let mut before = RoaringBitmap::new();
        for class in &mut pending.classes {
            *class -= &before;
            before |= &*class;
        }
        pending.set_fresh(&all_fresh, corpus);
        let bytes = |ordinal: &u32| corpus.segment(SegmentOrdinal(*ordinal)).map_or(0, |segment| segment.bytes);
        pending.last = pending.classes[WorkClass::Sweep as usize].range(..SWEEP_TAIL_SEGMENTS).collect();
        pending.last.sort_by_key(|ordinal| Reverse(bytes(ordinal))); // stable, so equal sizes stay oldest first
        pending
    }

    /// Adds the sweep of weak rulesets, for which the content index skips few files.
    ///
    /// If other rulesets are also sweeping, the indexed segments become background work so that the faster sweeps
    /// finish first.
    fn add_weak_sweep(&mut self, mut segments: RoaringBitmap, corpus: &Corpus) {
        if !segments.is_empty() && !self.class_mut(WorkClass::Sweep).is_empty() {
            let deferred = &segments & corpus.index.at_least(0);
            segments -= &deferred;
            *self.class_mut(WorkClass::Background) |= deferred;
        }
        *self.class_mut(WorkClass::Sweep) |= segments;
    }

    /// Records which of the classified segments are fresh for any ruleset.
    fn set_fresh(&mut self, fresh: &RoaringBitmap, corpus: &Corpus) {
        let has_queries = !self.queries.is_empty();
        for class in (0..CLASSES).filter(|class| has_queries || *class != WorkClass::Fresh as usize) {
            self.first[class] = fresh & &self.classes[class];
        }
        let is_small =
            |ordinal: &u32| corpus.segment(SegmentOrdinal(*ordinal)).is_some_and(|it| live::is_small(it, &corpus.spec));
        self.live = fresh.iter().rev().take(LIVE_WINDOW).filter(is_small).collect();
    }

    pub(super) fn has_live(&self) -> bool {
        !self.live.is_empty()
    }

    fn class_mut(&mut self, class: WorkClass) -> &mut RoaringBitmap {
        &mut self.classes[class as usize]
    }

    /// Returns the class's next segment in grant order, and advances `cursor`.
    fn next_segment(&self, class: usize, cursor: &mut Cursor) -> Option<u32> {
        let (segments, fresh) = (&self.classes[class], &self.first[class]);
        if let Some(ordinal) = fresh.range(cursor.first..).next() {
            cursor.first = ordinal.saturating_add(1);
            return Some(ordinal);
        }
        let last = if class == WorkClass::Sweep as usize { &self.last[..] } else { &[] };
        let first = if last.is_empty() { 0 } else { SWEEP_TAIL_SEGMENTS };
        if let Some(ordinal) = segments.range(cursor.ordinal.max(first)..).find(|it| !fresh.contains(*it)) {
            cursor.ordinal = ordinal.saturating_add(1);
            return Some(ordinal);
        }
        while let Some(ordinal) = last.get(cursor.last) {
            cursor.last += 1;
            if segments.contains(*ordinal) && !fresh.contains(*ordinal) {
                return Some(*ordinal);
            }
        }
        None
    }

    /// Returns the pending targets of one segment.
    fn targets(&self, state: &State, segment: SegmentOrdinal, now: Timestamp) -> impl Iterator<Item = Target> {
        self.rulesets.iter().filter_map(move |(ruleset, to)| {
            let coverage = state.coverage(self.corpus, *ruleset)?;
            let from = coverage.done_version(segment);
            let is_pending = coverage.is_runnable(segment, *to);
            (is_pending && !coverage.attempts.is_backing_off(segment, now)).then_some(Target {
                ruleset: *ruleset,
                from,
                to: *to,
            })
        })
    }
}

/// A plan's cursor within a work class.
#[derive(Clone, Copy, Debug, Default)]
struct Cursor {
    /// The next segment ordinal to examine in `CorpusBacklog::first`.
    first: u32,
    /// The next segment ordinal to examine. Segments in `CorpusBacklog::last` have a separate cursor.
    ordinal: u32,
    /// The next index to examine in `CorpusBacklog::last`, which lists the segments that a sweep scans last.
    last: usize,
}

/// A corpus's segments that can still be assigned during one planning pass. Excludes segments that are leased, reserved
/// or already chosen.
pub(super) struct Candidates<'a> {
    state: &'a State,
    now: Timestamp,
    corpus: &'a Corpus,
    reserved: Option<&'a RoaringBitmap>,
    backlog: &'a mut CorpusBacklog,
    cursors: [Cursor; CLASSES],
    next: [Option<SegmentOrdinal>; CLASSES],
    /// The next segment ordinal to examine for a live slot.
    next_live: u32,
    /// The stalled segments that this pass leaves out.
    deferred: RoaringBitmap,
    /// Whether this pass has chosen a scan for a live slot.
    has_live_job: bool,
    /// Whether to skip this corpus when choosing a job for the current worker.
    pub(super) is_hidden: bool,
}

impl<'a> Candidates<'a> {
    /// Creates the set of a corpus's assignable segments. Returns `None` if the corpus was deleted.
    pub(super) fn new(
        state: &'a State,
        reservations: &'a Reservations,
        now: Timestamp,
        pending: &'a mut CorpusBacklog,
    ) -> Option<Self> {
        let (corpus, reserved) = (state.corpus(pending.corpus)?, reservations.segments(pending.corpus));
        let mut candidates = Self {
            state,
            now,
            corpus,
            reserved,
            backlog: pending,
            cursors: Default::default(),
            next: Default::default(),
            next_live: 0,
            deferred: RoaringBitmap::new(),
            has_live_job: false,
            is_hidden: false,
        };
        candidates.rewind();
        Some(candidates)
    }

    /// Leaves out `segments` if the corpus has other work. Otherwise offers the last of them that is assignable. Call
    /// this before taking a job.
    pub(super) fn defer(&mut self, mut segments: Vec<SegmentOrdinal>) {
        if segments.is_empty() || self.is_empty() {
            return;
        }
        self.deferred = segments.iter().map(|segment| segment.0).collect();
        self.rewind();
        while self.is_empty()
            && let Some(segment) = segments.pop()
        {
            self.deferred.remove(segment.0);
            self.rewind();
        }
    }

    fn rewind(&mut self) {
        self.cursors = Default::default();
        (0..CLASSES).for_each(|class| self.advance(class));
    }

    /// Returns whether a segment is left out of this pass, but must stay in the cache.
    fn skips(&self, ordinal: u32) -> bool {
        self.deferred.contains(ordinal) || self.reserved.is_some_and(|reserved| reserved.contains(ordinal))
    }

    pub(super) fn corpus(&self) -> (CorpusId, &'a Corpus) {
        (self.backlog.corpus, self.corpus)
    }

    /// Returns whether the class has a grantable segment.
    pub(super) fn has(&self, class: usize) -> bool {
        !self.is_hidden && self.next[class].is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.is_hidden || self.next.iter().all(Option::is_none)
    }

    pub(super) fn take(&mut self, class: usize) -> Option<Work> {
        let segment = self.next[class]?;
        let mut targets: Vec<_> = self.backlog.targets(self.state, segment, self.now).collect();
        let is_selective = |target: &Target| !self.backlog.weak.contains(&target.ruleset);
        let may_defer = class != WorkClass::Fresh as usize && self.corpus.index.format_of(segment).is_some();
        if may_defer && targets.iter().any(is_selective) {
            targets.retain(is_selective);
        }
        // A pending sweep of many rules would make each of a query's jobs slow.
        let is_query = |target: &Target| self.backlog.queries.contains(&target.ruleset);
        let is_for_queries = class == WorkClass::Fresh as usize && !self.backlog.first[class].contains(segment.0);
        if is_for_queries && targets.iter().any(is_query) {
            targets.retain(is_query);
        }
        self.advance(class);
        Some(Work::Scan { corpus: self.backlog.corpus, segment, targets })
    }

    pub(super) fn has_live(&self) -> bool {
        self.backlog.has_live()
    }

    /// Takes the oldest scan that may run in a live slot. A pass must not also call [`Self::take`] directly.
    pub(super) fn take_live(&mut self) -> Option<Work> {
        loop {
            let ordinal = self.backlog.live.range(self.next_live..).next()?;
            self.next_live = ordinal.saturating_add(1);
            if self.skips(ordinal) {
                continue;
            }
            let segment = SegmentOrdinal(ordinal);
            let targets: Vec<_> = self.backlog.targets(self.state, segment, self.now).collect();
            if !self.corpus.leased.contains(ordinal) && !targets.is_empty() {
                self.has_live_job = true;
                return Some(Work::Scan { corpus: self.backlog.corpus, segment, targets });
            }
            self.backlog.live.remove(ordinal);
        }
    }

    /// Returns whether the corpus has pending segments, but no running or planned scan.
    pub(super) fn is_starved(&self) -> bool {
        !self.is_empty()
            && !self.has_live_job
            && self.corpus.scan_jobs() == 0
            && self.reserved.is_none_or(RoaringBitmap::is_empty)
    }

    /// Takes the most urgent scan that [`Self::take_live`] does not offer. Skips background work, which can wait, and
    /// containers unless the worker has room for one.
    pub(super) fn take_overtaking(&mut self, admits_container: bool) -> Option<(LiveKind, Work)> {
        let mut has_skipped_container = false;
        for class in 0..WorkClass::Background as usize {
            for _ in 0..MAX_EXAMINED {
                let Some(segment) = self.next[class] else { break };
                let is_container = live::is_container(self.corpus, segment);
                if is_container && !admits_container {
                    has_skipped_container = true;
                } else if !self.backlog.live.contains(segment.0) {
                    self.has_live_job = true;
                    let kind = if is_container { LiveKind::Container } else { LiveKind::Overtaking };
                    return Some((kind, self.take(class)?));
                }
                self.advance(class);
            }
        }
        if has_skipped_container {
            self.rewind(); // another worker may have room
        }
        None
    }

    fn advance(&mut self, class: usize) {
        self.next[class] = None;
        while let Some(ordinal) = self.backlog.next_segment(class, &mut self.cursors[class]) {
            if self.skips(ordinal) {
                continue; // keep it cached: a reserved grant may be rejected
            }
            let segment = SegmentOrdinal(ordinal);
            if !self.corpus.leased.contains(ordinal)
                && self.backlog.targets(self.state, segment, self.now).next().is_some()
            {
                self.next[class] = Some(segment);
                return;
            }
            self.backlog.first[class].remove(ordinal);
            self.backlog.classes[class].remove(ordinal); // an event invalidates the cache if it is pending again
        }
    }
}

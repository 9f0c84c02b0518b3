//! Expires the records of deleted or changed files. Also drops segments and their scan results.

use std::sync::Arc;

use types::{CorpusId, RulesetId, RulesetVersion, SegmentOrdinal, Timestamp};

use super::State;
use crate::{Command, CompactionCommand, Corpus, Coverage, Event};

/// Maximum number of corpora per expiry command. This bounds the time needed to apply the command.
const MAX_CORPORA: usize = 1_000;

impl State {
    /// Returns the next command for expiring the records of deleted or changed files, or `None` if there is nothing to
    /// do. `after_ms` is the retention period. A file also stays until reports have recorded its findings.
    ///
    /// Listings do not record when a file disappeared. A file's retention period therefore starts with the first expiry
    /// command that sees the file as gone. Takes one pass over the segments that have gone files.
    pub fn next_expiry_command(&self, now: Timestamp, after_ms: u64) -> Option<Command> {
        let (cutoff, unrecorded) = (Timestamp(now.0.saturating_sub(after_ms)), self.unrecorded_since());
        let due = self.corpora().filter_map(|(id, corpus)| {
            let before = unrecorded.get(&id).map_or(cutoff, |since| cutoff.min(*since));
            (self.is_corpus_writable(id) && corpus.due_for_expiry(before).next().is_some()).then_some((id, before))
        });
        let due: Vec<_> = due.collect();
        let before = due.iter().map(|(_, before)| *before).max()?;
        let corpora = due.into_iter().filter(|(_, own)| *own == before).map(|(id, _)| id).take(MAX_CORPORA).collect();
        Some(Command::Compaction(CompactionCommand::Expire { corpora, before }))
    }

    pub(super) fn expire(&mut self, id: CorpusId, before: Timestamp, events: &mut Vec<Event>) {
        let (now, is_writable) = (self.now, self.is_corpus_writable(id));
        let Some(corpus) = self.corpus_mut(id).filter(|_| is_writable) else { return };
        let expired = corpus.expire(before, now);
        if expired.is_empty() {
            return;
        }
        let descriptors = || expired.iter().filter_map(|segment| corpus.segment(*segment));
        let files = descriptors().map(|segment| u64::from(segment.files)).sum();
        let bytes = descriptors().map(|segment| segment.bytes).fold(0, u64::saturating_add);
        expired.iter().for_each(|segment| self.queue_expiry(id, *segment, true));
        self.forget_segment_history(id, &expired);
        self.drop_segments(id, &expired, files, bytes);
        let segments = u32::try_from(expired.len()).unwrap_or(u32::MAX);
        events.push(Event::SegmentsDropped { corpus: id, segments, files });
    }

    /// Drops segments and their results. `segments` must be live and in ascending order.
    ///
    /// `files` and `bytes` are the number and total size of the files that leave the corpus. They exclude files that
    /// move to a merged segment.
    pub(super) fn drop_segments(&mut self, id: CorpusId, segments: &[SegmentOrdinal], files: u64, bytes: u64) {
        self.update_coverage(id, |_, current, coverage, corpus| {
            coverage.drop_segments(segments, current, corpus);
            segments.iter().for_each(|segment| coverage.ended.forget(*segment));
            coverage.record_expired(files, bytes, current);
        });
        if let Some(corpus) = self.corpus_mut(id) {
            corpus.drop_segments(segments);
        }
        let now = self.now;
        self.update_coverage(id, |_, current, coverage, corpus| coverage.update_progress(current, corpus, now));
    }

    /// Calls `update` with each ruleset's results in a corpus, together with the ruleset's ID and current version.
    pub(super) fn update_coverage(
        &mut self,
        id: CorpusId,
        update: impl Fn(RulesetId, RulesetVersion, &mut Coverage, &Corpus),
    ) {
        let Some(corpus) = self.corpora.get(&id) else { return };
        for ((_, ruleset), coverage) in self.coverage.range_mut((id, RulesetId(0))..=(id, RulesetId(u32::MAX))) {
            if let Some(current) = self.rulesets.get(ruleset).map(|ruleset| ruleset.current().number) {
                update(*ruleset, current, Arc::make_mut(coverage), corpus);
            }
        }
    }
}

//! Searches stored files for a string or a byte sequence, one page of results at a time.
//!
//! The search pattern is converted to a temporary YARA rule. The content index selects the files that may match. The
//! sandboxed scanner then reads those files, including archive members. A search needs no lease and writes nothing to
//! storage.

mod page;

use std::time::Duration;

use content_index::Query;
use futures::{StreamExt as _, stream};
use protocol::v1;
use telemetry::chain;
use tokio::time::{Instant, timeout_at};
use types::{FileOrdinal, RulesetSource, Tenant};

use self::page::Page;
use super::{
    Corpus, Runner,
    rule_test::{Draft, Failure, RoundSize, SampledFile, environment, segment_files},
};
use crate::{origin::Origin, pool::Meter};

/// Number of segments whose manifests and indexes are read concurrently, which hides the bucket's latency.
const CONCURRENT_READS: usize = 8;
/// Extra time for the last batch of files to finish scanning after the search's time limit. The two together must stay
/// below the 100 s that the leader waits for a page of results.
const GRACE_PERIOD: Duration = Duration::from_secs(80);

/// The state of a search while it produces one page of results.
struct Search<'r> {
    runner: &'r Runner,
    draft: &'r Draft,
    corpus: &'r Corpus,
    source: &'r Origin,
    stop_at: Instant,
}

/// The files of a segment that remain to be searched, in the order of the manifest.
#[derive(Default)]
struct Selection {
    /// The files to read, and their indexes in the manifest.
    candidates: Vec<SampledFile>,
    candidate_indexes: Vec<u32>,
    /// The manifest position and size of each file that the content index excludes.
    excluded: Vec<(u32, u64)>,
}

impl Runner {
    /// Searches the requested segments until the time limit. An error means that the scanner failed.
    pub async fn search(&self, order: v1::SearchOrder) -> Result<v1::SearchReport, String> {
        let v1::SearchOrder { corpus, pattern, segments, time_limit_ms, .. } = order;
        let corpus = corpus.unwrap_or_default();
        let has_index = corpus.index_percent > 0;
        let corpus = Corpus::from_wire(corpus).map_err(|error| chain(&error))?;
        let draft = draft(corpus.key.tenant.clone(), &pattern.unwrap_or_default())?;
        self.compile(&draft).await.map_err(Failure::into_reason)?;

        let mut page = Page::new(&corpus.key.name);
        match self.open_corpus(&corpus).await {
            Ok(source) => {
                let stop_at = Instant::now() + Duration::from_millis(time_limit_ms);
                let search = Search { runner: self, draft: &draft, corpus: &corpus, source: &source, stop_at };
                search.run(&segments, has_index, &mut page).await.map_err(Failure::into_reason)?;
            }
            Err(failure) => {
                let reason = failure.into_reason();
                segments.iter().for_each(|segment| page.skip_segment(segment, &reason));
            }
        }
        Ok(page.into_report())
    }
}

/// Builds the rule for a search. The rule is generated and holds the pattern only as bytes, so it needs no sandbox.
fn draft(tenant: Tenant, pattern: &v1::SearchPattern) -> Result<Draft, String> {
    let text = pattern.to_rule().map_err(|error| chain(&error))?;
    let digest = types::Digest::of(text.as_bytes());
    let artifact = rules::split(vec![RulesetSource { namespace: "search".to_owned(), text }]);
    Ok(Draft::new(tenant, digest, rules::program(&artifact, None)))
}

impl Search<'_> {
    async fn run(&self, segments: &[v1::SearchSegment], has_index: bool, page: &mut Page) -> Result<(), Failure> {
        let selections: Vec<_> = segments.iter().map(|segment| self.select(segment, has_index)).collect();
        let mut selections = stream::iter(selections).buffered(CONCURRENT_READS);
        let mut size = RoundSize::default();
        for segment in segments {
            match selections.next().await {
                Some(Ok(selection)) => {
                    let next_file = self.read(&selection, &mut size, page).await?;
                    page.advance(segment, next_file, &selection.excluded);
                    if next_file.is_some() {
                        break;
                    }
                }
                Some(Err(failure)) => page.skip_segment(segment, &failure.into_reason()),
                None => break,
            }
            if self.must_stop(page) {
                break;
            }
        }
        Ok(())
    }

    fn must_stop(&self, page: &Page) -> bool {
        page.is_full() || Instant::now() >= self.stop_at
    }

    async fn select(&self, wanted: &v1::SearchSegment, has_index: bool) -> Result<Selection, Failure> {
        let digest = wanted.segment.clone().unwrap_or_default().manifest().map_err(environment)?;
        let mut files = self.runner.load_files(self.corpus, self.source, digest).await?;
        files.gone = wanted.gone.iter().copied().map(FileOrdinal).collect();
        let mut candidates = None;
        if has_index {
            let queries = vec![Query::any_unit(self.draft.units())];
            let found = super::index::candidates(self.runner.inputs.store(), &digest, &files, queries).await;
            candidates = found.ok().and_then(|mut found| found.pop()); // without an index, every file is read
        }
        let mut selection = Selection::default();
        for (index, entry) in (0..).zip(&files.manifest.files).skip(wanted.first_file as usize) {
            let file = FileOrdinal(index);
            if files.gone.contains(&file) {
                continue;
            }
            if candidates.as_ref().is_some_and(|candidates| !candidates.contains(&file)) {
                selection.excluded.push((index, entry.size));
            } else {
                let sha256 = files.hashes.as_ref().and_then(|hashes| hashes.get(file));
                selection.candidates.push(SampledFile { entry: entry.clone(), sha256 });
                selection.candidate_indexes.push(index);
            }
        }
        Ok(selection)
    }

    /// Scans the selected files in batches until `page` reaches a limit. Always scans at least one batch.
    ///
    /// If files remain, returns the position in the manifest at which the next page starts.
    async fn read(&self, selection: &Selection, size: &mut RoundSize, page: &mut Page) -> Result<Option<u32>, Failure> {
        let mut rest = selection.candidates.as_slice();
        while !rest.is_empty() {
            let round;
            (round, rest) = size.split(rest, self.corpus.max_file_bytes);
            let mut files = segment_files(self.source, round, self.corpus.max_file_bytes);
            self.runner.enable_archives(&mut files, self.corpus.archives).await;
            let (meter, started) = (Meter::default(), Instant::now());
            let scan = Box::pin(self.runner.scan_round(self.draft, files, &[], &meter));
            match timeout_at(self.stop_at + GRACE_PERIOD, scan).await {
                Ok(merged) => page.add(self.source, round, merged?),
                Err(_) => page.add_timed_out(self.source, round),
            }
            size.adapt(started.elapsed());
            if self.must_stop(page) {
                break;
            }
        }
        Ok(selection.candidate_indexes.get(selection.candidates.len() - rest.len()).copied())
    }
}

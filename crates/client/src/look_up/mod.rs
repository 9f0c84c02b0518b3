//! Looks up stored files by hash, path or name, including clean files, gone files and archive members.

mod extract;
mod names;
mod places;
mod report;
#[cfg(test)]
mod tests;

use std::time::Duration;

use futures::future::BoxFuture;
use protocol::{
    look_up::Query,
    v1::{self, PathMatch},
};
use tokio::time::Instant;
use types::{FileHash, HashKind, Name};

pub use extract::{MAX_TEXT_BYTES, extract_hashes, hashes_in_text, hashes_of};
pub use names::{NameReport, NameResult};
pub use places::FilePlace;
use places::Found;
pub use report::{HashCounts, HashCoverage, HashReport, HashResult, PathReport};

use crate::{
    Cluster, Error, Result,
    coverage::{Coverage, Progress, Verdict},
    search::PAGE_TIMEOUT,
};

/// Time after which a bounded look-up requests no further page.
pub const MAX_BOUNDED_TIME: Duration = Duration::from_secs(20);
/// Number of places after which a bounded look-up requests no further page. They take about 50 MB.
pub const MAX_BOUNDED_PLACES: usize = 100_000;

/// The extent of a look-up. The default covers all corpora, and lists every place.
#[derive(Clone, Debug, Default)]
pub struct LookUpOptions {
    /// The corpora to search. Empty means all of the tenant's corpora.
    pub corpora: Vec<Name>,
    /// Maximum number of places to list for each hash, or for a path. 0 means no limit.
    ///
    /// With any limit, a hash index returns only the newest places of a common hash, at least 1,000. Without one, such a
    /// hash makes the look-up read every segment.
    pub max_places: usize,
    /// Whether to stop after 20 s or 100,000 places, and return a cursor. Servers must set this.
    pub is_bounded: bool,
    /// The cursor of an earlier report, from which to continue.
    pub cursor: Option<String>,
}

/// The work that was done before a look-up, and that it continues.
#[derive(Clone, Debug, Default)]
pub struct PriorWork {
    /// The segments that need no search. The look-up must be of names, in one corpus.
    pub skipped: Vec<v1::RecordedRange>,
    /// The gaps in those segments, which are added to the look-up's own.
    pub gaps: Vec<v1::CoverageGap>,
    /// The part of [`MAX_BOUNDED_TIME`] that has been used.
    pub elapsed: Duration,
}

impl LookUpOptions {
    pub(crate) fn place_limit(&self) -> usize {
        if self.max_places == 0 { usize::MAX } else { self.max_places }
    }
}

impl Cluster {
    /// Finds the files and archive members that have any of 1 to 10,000 hashes.
    pub fn look_up_hashes<'a>(
        &'a self,
        hashes: &'a [FileHash],
        options: &'a LookUpOptions,
    ) -> BoxFuture<'a, Result<HashReport>> {
        Box::pin(async move {
            let found =
                self.look_up(Query::Hashes(hashes.to_vec()), PathMatch::Unspecified, options, usize::MAX).await?;
            Ok(HashReport::new(hashes, found, options))
        })
    }

    /// Finds the stored files whose path contains `text`, ignoring ASCII case. `text` may have the escapes with which
    /// paths are displayed, and surrounding white space. `with_members` also finds the text in the names of members.
    pub fn look_up_path<'a>(
        &'a self,
        text: &'a str,
        with_members: bool,
        options: &'a LookUpOptions,
    ) -> BoxFuture<'a, Result<PathReport>> {
        Box::pin(async move { Ok(PathReport::new(self.find_path(text, with_members, options).await?, options)) })
    }

    /// Like [`Self::look_up_path`], but also lists the places beyond the limit that it found before it stopped. The
    /// report is never truncated, so its cursor continues after them.
    pub fn look_up_path_batch<'a>(
        &'a self,
        text: &'a str,
        with_members: bool,
        options: &'a LookUpOptions,
    ) -> BoxFuture<'a, Result<PathReport>> {
        Box::pin(async move {
            let found = self.find_path(text, with_members, options).await?;
            Ok(PathReport::new(found, &LookUpOptions { max_places: 0, ..options.clone() }))
        })
    }

    async fn find_path(&self, text: &str, with_members: bool, options: &LookUpOptions) -> Result<Found> {
        let text = corpus::parse_key(text.trim());
        let query = if with_members { Query::PathOrMember(text) } else { Query::Path(text) };
        self.look_up(query, PathMatch::Unspecified, options, options.place_limit()).await
    }

    /// Finds the files and archive members that have any of 1 to 10,000 names, ignoring case and directories.
    /// NTFS streams and Prefetch files count as described in [`protocol::name_evidence`].
    pub fn look_up_names<'a>(
        &'a self,
        names: &'a [String],
        prior: PriorWork,
        options: &'a LookUpOptions,
    ) -> BoxFuture<'a, Result<NameReport>> {
        Box::pin(async move {
            let query = Query::Names(names.to_vec());
            let found = self.look_up_after(prior, query, PathMatch::Unspecified, options, usize::MAX).await?;
            Ok(NameReport::new(names, found, options))
        })
    }

    /// Returns the file of `corpus` at exactly `path`, which is escaped for display, or else the last file that was
    /// there. The file need not have been hashed. The look-up is bounded.
    pub fn look_up_file<'a>(&'a self, corpus: &'a Name, path: &'a str) -> BoxFuture<'a, Result<FilePlace>> {
        Box::pin(async move {
            let (place, gaps) = Box::pin(self.find_file(corpus, path)).await?;
            place.ok_or_else(|| {
                let headline = format!("corpus {corpus} has no file at this path");
                absence_error(gaps.summarize(headline, None), &gaps, None)
            })
        })
    }

    /// Like [`Self::look_up_file`], but returns the gaps in place of an error if there is no such file.
    pub(crate) async fn find_file(&self, corpus: &Name, path: &str) -> Result<(Option<FilePlace>, Coverage)> {
        let options = LookUpOptions { corpora: vec![corpus.clone()], is_bounded: true, ..LookUpOptions::default() };
        let path = corpus::parse_key(path);
        let find = |path_match| Box::pin(self.look_up(Query::Path(path.clone()), path_match, &options, usize::MAX));
        // A catalog finds an existing file, but a gone one may be in any segment that has gone files.
        let mut found = find(PathMatch::Existing).await?;
        if found.progress.next.is_empty() && found.file_at(&path).is_none_or(|place| place.gone) {
            found = find(PathMatch::AnyVersion).await?;
        }
        // A part that was not searched may have a newer file at the path.
        let place = found.file_at(&path).filter(|place| !place.gone || found.is_complete());
        Ok((place, found.progress.coverage()))
    }

    /// Requests pages until the look-up is complete, reaches its bounds, or has more than `wanted` places.
    async fn look_up(
        &self,
        query: Query,
        path_match: PathMatch,
        options: &LookUpOptions,
        wanted: usize,
    ) -> Result<Found> {
        self.look_up_after(PriorWork::default(), query, path_match, options, wanted).await
    }

    async fn look_up_after(
        &self,
        prior: PriorWork,
        query: Query,
        path_match: PathMatch,
        options: &LookUpOptions,
        wanted: usize,
    ) -> Result<Found> {
        let PriorWork { skipped, gaps, elapsed } = prior;
        let (wire, kinds) = (v1::FileQuery::from(&query), query.kinds());
        wire.parse().map_err(|error| Error::InvalidInput(error.to_string()))?;
        let progress = Progress::resume(options.cursor.as_deref().unwrap_or_default(), query.digest())?;
        let mut request = v1::LookUpFilesRequest {
            tenant: self.tenant().to_string(),
            query: Some(wire),
            corpora: options.corpora.iter().map(Name::to_string).collect(),
            cursor: progress.next.clone(),
            reads_gaps: true,
            allows_capping: options.max_places != 0,
            path_match: path_match.into(),
            skipped,
            with_datasets: false,
        };
        let (started, mut found) = (Instant::now(), Found::new(progress));
        loop {
            let page = self.call("look up the files", PAGE_TIMEOUT, request.clone()).await?;
            if page.gaps.is_none() && request.cursor.is_empty() {
                found.progress.gaps = self.listing_gaps(&request.corpora, query.subject()).await?;
            }
            if request.cursor.is_empty() {
                found.progress.gaps.include(self.deleted_corpus_gaps(&request.corpora).await?);
            }
            found.progress.gaps.add_ignored_members("", &page, &query);
            found.add(page, &kinds)?;
            let places = found.places.len();
            let is_at_bound =
                options.is_bounded && (places >= MAX_BOUNDED_PLACES || elapsed + started.elapsed() >= MAX_BOUNDED_TIME);
            if found.progress.next.is_empty() || is_at_bound || places > wanted {
                gaps.into_iter().for_each(|gap| found.progress.gaps.add(gap));
                return Ok(found);
            }
            request.cursor.clone_from(&found.progress.next);
        }
    }
}

/// Returns the error for a look-up that found nothing. If its verdict is unknown, appends the action to `message`.
pub(crate) fn absence_error(message: String, gaps: &Coverage, kind: Option<HashKind>) -> Error {
    if gaps.verdict(false, kind) == Verdict::NotSeen {
        return Error::NoSuchFile(message);
    }
    Error::Inconclusive(format!("{message}; {}", gaps.first_action(kind).unwrap_or("try again")))
}

//! Looks up a stored file in the datasets of the corpora that have it.

use std::{collections::BTreeSet, time::Duration};

use findings::{Enrichment, LookupResult};
use futures::future::BoxFuture;
use protocol::v1::{self, file_fact::Knowledge};
use serde::Serialize;
use tokio::time::{Instant, timeout_at};
use types::Digest;
use utoipa::ToSchema;

use crate::{Cluster, Error, Result, names::key_name, text::error_chain};

/// Timeout for all corpora together.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum total size of the values of one file. It fits one corpus's 16 values of 64 KiB.
const MAX_TOTAL_BYTES: usize = 1 << 20;

const NOT_HASHED: &str = "the file's hash is not recorded in its corpus yet";
const OLDER_LEADER: &str = "the cluster runs an older release that cannot look up current values; upgrade it";
const TOO_LARGE: &str = "the file's values exceed 1 MiB in total";

/// The result of looking up a file in one dataset. Its text is untrusted and is not escaped.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = FindingDatasetValue)]
pub struct DatasetValue {
    pub dataset: String,
    /// The dataset version that was queried. Empty if unknown.
    pub version: String,
    /// `found`, `missing` or `unavailable`.
    pub state: String,
    /// A short form of the value, such as a package and its version.
    pub summary: String,
    /// The whole value as text, if the state is `found`.
    #[schema(required)]
    pub value: Option<String>,
    /// The reason why the lookup failed, if the state is `unavailable`.
    #[schema(required)]
    pub reason: Option<String>,
}

/// The current values of a file in the datasets of the corpora that have or had it.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct FileDatasets {
    /// One result for each dataset. The values have at most 1 MiB in total.
    pub values: Vec<DatasetValue>,
    /// The reason why datasets may be left out: it is unknown whether their corpus has the file. Null if none is.
    #[schema(required)]
    pub error: Option<String>,
}

/// The corpora in which the caller has already found a file.
#[derive(Debug)]
pub struct KnownCorpora {
    pub names: BTreeSet<String>,
    /// True if no other corpus has the file.
    pub is_complete: bool,
}

/// The result of looking for a file in one corpus.
enum Search {
    Found(Vec<v1::FileFact>),
    Absent,
    Failed(String),
}

impl Cluster {
    /// Looks up the content with the hash `sha256` in the datasets of the corpora that have it, within 10 s.
    ///
    /// Failures are part of the result, so that they do not hide the other facts about a file.
    pub fn dataset_values(&self, sha256: Digest, known: KnownCorpora) -> BoxFuture<'_, FileDatasets> {
        Box::pin(async move {
            let deadline = Instant::now() + TIMEOUT;
            let mut corpora = match until(deadline, self.corpora()).await {
                Ok(corpora) => corpora,
                Err(reason) => return FileDatasets { values: Vec::new(), error: Some(reason) },
            };
            let is_known = |corpus: &v1::Corpus| known.names.contains(key_name(corpus.key.as_ref()));
            corpora.retain(|corpus| is_known(corpus) || !known.is_complete);
            corpora.sort_by_key(|corpus| !is_known(corpus));

            let mut results = Results::default();
            for corpus in &corpora {
                if corpus.datasets.iter().all(|dataset| results.has_answer(dataset)) {
                    continue;
                }
                let search = self.search_with_datasets(key_name(corpus.key.as_ref()), sha256);
                let search = until(deadline, search).await.unwrap_or_else(Search::Failed);
                results.add(corpus, is_known(corpus), search);
            }
            results.finish()
        })
    }

    /// Looks for a hash in one corpus, up to the first page that has a place.
    async fn search_with_datasets(&self, corpus: &str, sha256: Digest) -> Result<Search> {
        let mut request = v1::LookUpFilesRequest {
            tenant: self.tenant().to_string(),
            query: Some(v1::FileQuery { hashes: vec![sha256.as_bytes().to_vec()], ..Default::default() }),
            corpora: vec![corpus.to_owned()],
            reads_gaps: true,
            allows_capping: true,
            with_datasets: true,
            ..Default::default()
        };
        let mut first_error = None;
        loop {
            let page = self.call("look up the file", TIMEOUT, request.clone()).await?;
            if !page.places.is_empty() {
                return Ok(Search::Found(page.facts));
            }
            first_error = first_error.or(page.errors.into_iter().next());
            if page.cursor.is_empty() {
                return Ok(first_error.map_or(Search::Absent, Search::Failed));
            }
            request.cursor = page.cursor;
        }
    }
}

/// Waits for `call` until `deadline`. A failure becomes the reason to show.
async fn until<T>(deadline: Instant, call: impl Future<Output = Result<T>>) -> Result<T, String> {
    if Instant::now() >= deadline {
        return Err(Error::Timeout(TIMEOUT).to_string());
    }
    let result = timeout_at(deadline, call).await.unwrap_or(Err(Error::Timeout(TIMEOUT)));
    result.map_err(|error| error_chain(&error))
}

/// Combines the results of several corpora, which may share datasets.
#[derive(Default)]
struct Results {
    facts: Vec<v1::FileFact>,
    /// Placeholders for the datasets of corpora that gave no result. A result from another corpus replaces them.
    unanswered: Vec<v1::FileFact>,
    value_bytes: usize,
    error: Option<String>,
}

impl Results {
    fn has_answer(&self, dataset: &str) -> bool {
        self.facts.iter().any(|fact| fact.dataset == dataset)
    }

    fn add(&mut self, corpus: &v1::Corpus, is_known: bool, search: Search) {
        let reason = match search {
            Search::Found(facts) if facts.is_empty() => OLDER_LEADER.to_owned(),
            Search::Found(facts) => {
                for fact in facts {
                    self.add_fact(fact);
                }
                return;
            }
            Search::Absent if is_known => NOT_HASHED.to_owned(),
            Search::Absent => return,
            Search::Failed(reason) if is_known => reason,
            Search::Failed(reason) => {
                let name = key_name(corpus.key.as_ref());
                self.error.get_or_insert_with(|| format!("corpus {name} was not searched: {reason}"));
                return;
            }
        };
        self.unanswered.extend(corpus.datasets.iter().map(|dataset| v1::FileFact::unavailable(dataset, &reason)));
    }

    fn add_fact(&mut self, mut fact: v1::FileFact) {
        if self.has_answer(&fact.dataset) {
            return;
        }
        if let Some(Knowledge::Value(value)) = &fact.knowledge {
            if self.value_bytes + value.len() > MAX_TOTAL_BYTES {
                fact.knowledge = Some(Knowledge::Unavailable(TOO_LARGE.to_owned()));
            } else {
                self.value_bytes += value.len();
            }
        }
        self.facts.push(fact);
    }

    fn finish(mut self) -> FileDatasets {
        for fact in std::mem::take(&mut self.unanswered) {
            self.add_fact(fact);
        }
        let values = self.facts.into_iter().map(|fact| DatasetValue::from(&to_enrichment(fact))).collect();
        FileDatasets { values, error: self.error }
    }
}

pub(crate) fn to_enrichment(v1::FileFact { dataset, version, knowledge, source }: v1::FileFact) -> Enrichment {
    let result = match knowledge {
        Some(Knowledge::Value(value)) => LookupResult::Found(value),
        Some(Knowledge::Unavailable(reason)) => LookupResult::Unavailable(reason),
        None => LookupResult::Missing,
    };
    Enrichment { dataset, version, result, source }
}

impl From<&Enrichment> for DatasetValue {
    fn from(enrichment: &Enrichment) -> Self {
        let (value, reason) = match &enrichment.result {
            LookupResult::Found(value) => (Some(String::from_utf8_lossy(value).into_owned()), None),
            LookupResult::Missing => (None, None),
            LookupResult::Unavailable(reason) => (None, Some(reason.clone())),
        };
        Self {
            dataset: enrichment.dataset.clone(),
            version: enrichment.version.clone(),
            state: enrichment.result.state().to_owned(),
            summary: enrichment.summary(),
            value,
            reason,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Combines the searches of corpora that each have the dataset `known`.
    fn combine(searches: Vec<(bool, Search)>) -> FileDatasets {
        let corpus = v1::Corpus { datasets: vec!["known".to_owned()], ..Default::default() };
        let mut results = Results::default();
        for (is_known, search) in searches {
            results.add(&corpus, is_known, search);
        }
        results.finish()
    }

    fn found(dataset: &str, bytes: usize) -> Search {
        let knowledge = Some(Knowledge::Value(vec![b'x'; bytes]));
        Search::Found(vec![v1::FileFact { dataset: dataset.to_owned(), knowledge, ..Default::default() }])
    }

    fn reasons(datasets: &FileDatasets) -> Vec<Option<&str>> {
        datasets.values.iter().map(|value| value.reason.as_deref()).collect()
    }

    #[test]
    fn dataset_without_an_answer_is_unavailable() {
        assert_eq!(reasons(&combine(vec![(false, Search::Found(Vec::new()))])), [Some(OLDER_LEADER)]);
        assert_eq!(reasons(&combine(vec![(true, Search::Absent)])), [Some(NOT_HASHED)]);
        assert_eq!(reasons(&combine(vec![(true, Search::Failed("no worker".to_owned()))])), [Some("no worker")]);
        assert_eq!(reasons(&combine(vec![(true, Search::Absent), (false, found("known", 1))])), [None]);
    }

    #[test]
    fn corpus_that_may_lack_the_file_adds_no_dataset() {
        let absent = combine(vec![(false, Search::Absent)]);
        assert!(absent.values.is_empty() && absent.error.is_none());
        let failed = combine(vec![(false, Search::Failed("no worker".to_owned()))]);
        assert!(failed.values.is_empty() && failed.error.unwrap().ends_with("no worker"));
    }

    #[test]
    fn total_size_of_values_is_limited() {
        let datasets = combine(vec![(true, found("a", MAX_TOTAL_BYTES)), (true, found("b", 1))]);
        assert_eq!(reasons(&datasets), [None, Some(TOO_LARGE)]);
    }
}

//! Records the files of hosts that were deleted unopened, so that their expiry does not turn unknown into "not seen".

use std::collections::{BTreeMap, BTreeSet};

use scheduling::{Corpus, UnsearchedFile};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use types::{Cause, Digest, FileOrdinal};

use super::{Record, Subject, update::Update};

/// Maximum number of files for each corpus. One is enough to keep the answer unknown.
const MAX_FILES: usize = 1_000;

type Files = BTreeMap<FileOrdinal, UnsearchedFile>;

/// The deleted, unopened files of one corpus.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unopened {
    /// The codes of the causes, by the file's key.
    pub(crate) causes: BTreeMap<Vec<u8>, Vec<String>>,
    /// The files that have been examined in each manifest.
    examined: BTreeMap<Digest, BTreeSet<FileOrdinal>>,
}

impl Unopened {
    /// Returns the approximate memory, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.causes.keys().map(|key| 160 + key.len()).chain(self.examined.values().map(|it| 160 + 8 * it.len())).sum()
    }

    fn has_examined(&self, manifest: Digest, files: &Files) -> bool {
        self.examined.get(&manifest).is_some_and(|examined| examined.iter().eq(files.keys()))
    }
}

/// Returns the deleted, unsearched files of a report, with their corpora and manifests.
fn deleted(subject: Subject<'_>) -> Vec<(&Corpus, Digest, Files)> {
    let mut all = Vec::new();
    for (id, corpus) in subject.corpora() {
        for (segment, files) in subject.state.deleted_unsearched_files(id, subject.id) {
            all.extend(corpus.segment(segment).map(|segment| (corpus, segment.manifest, files)));
        }
    }
    all
}

impl Record {
    /// Returns whether all deleted, unsearched files have been examined.
    pub(super) fn has_unopened(&self, subject: Subject<'_>) -> bool {
        deleted(subject).into_iter().all(|(corpus, manifest, files)| {
            self.part(corpus).is_some_and(|part| part.unopened.has_examined(manifest, &files))
        })
    }
}

impl Update<'_> {
    /// Adds the unopened files that have been deleted. Returns false if the time ran out.
    pub(super) async fn read_unopened(&mut self) -> Result<bool, String> {
        let all = deleted(self.subject);
        let manifests: BTreeSet<Digest> = all.iter().map(|(_, manifest, _)| *manifest).collect();
        for part in self.record.corpora.values_mut() {
            part.unopened.examined.retain(|manifest, _| manifests.contains(manifest));
        }
        for (corpus, digest, files) in all {
            let unopened = &mut self.record.part_mut(corpus).unopened;
            if unopened.has_examined(digest, &files) {
                continue;
            }
            let (ordinals, pattern) = (files.keys().copied().collect(), corpus.spec.host_pattern.clone());
            let object = objects::manifest(digest).map(move |manifest| {
                let found = files.iter().filter_map(|(ordinal, file)| {
                    let entry = manifest.files.get(ordinal.0 as usize).filter(|it| file.is_unopened(it.size))?;
                    pattern.as_ref()?.host_of(&entry.key).map(|_| (entry.key.clone(), Cause::codes(&file.causes)))
                });
                found.collect::<Vec<_>>()
            });
            let found = self.records.read(object).await?.unwrap_or_default();
            let room = MAX_FILES.saturating_sub(unopened.causes.len());
            unopened.causes.extend(found.into_iter().take(room));
            unopened.examined.insert(digest, ordinals);
            if Instant::now() >= self.deadline {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

//! Looks up files by their hashes, in every form that a dataset's keys may have.

use std::collections::BTreeSet;

use tokio::time::Instant;
use types::{ContentHashes, DatasetRole, FileHash, HashKind, Name};

use crate::{
    Answer, AnsweredBy, Datasets, Lookup, Reason, Version,
    dark::{DarkRead, Percentages, Side},
    dataset::Dataset,
    datasets::{Route, Routed},
};

/// The results of looking up files in one dataset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileAnswers {
    /// One answer per file, in order.
    pub answers: Vec<Answer>,
    /// The version that gave all answers which are not [`Lookup::Unavailable`].
    pub answered_by: AnsweredBy,
}

/// Returns the hash that a stored key stands for, or `None` if no file is looked up under that key.
///
/// A key has no prefix here. It is a hash in lowercase hex, uppercase hex or raw bytes.
pub fn hash_of_key(key: &[u8]) -> Option<FileHash> {
    // 32 hex digits are an MD5. The raw bytes of a hash are practically never all hex digits.
    if !key.iter().all(u8::is_ascii_hexdigit) {
        return FileHash::from_slice(key);
    }
    let is_mixed_case = key.iter().any(u8::is_ascii_lowercase) && key.iter().any(u8::is_ascii_uppercase);
    if is_mixed_case { None } else { str::from_utf8(key).ok()?.parse().ok() }
}

/// Converts a hash in lowercase hex to the other forms of its key: uppercase hex and raw bytes.
fn other_forms(key: &[u8]) -> Vec<Vec<u8>> {
    let hash = str::from_utf8(key).ok().and_then(|hex| hex.parse::<FileHash>().ok());
    hash.map_or_else(Vec::new, |hash| vec![key.to_ascii_uppercase(), hash.as_bytes().to_vec()])
}

impl Datasets {
    /// Looks up files in one dataset.
    ///
    /// Without a role, a dataset is keyed by SHA-256. With one, a file that is missing under its SHA-256 is looked up
    /// by its SHA-1 and then by its MD5, if they are known. A bad set never lists the empty file. Metrics count each
    /// file once.
    pub async fn lookup_files(&self, name: &Name, role: Option<DatasetRole>, files: &[ContentHashes]) -> FileAnswers {
        if files.is_empty() {
            return FileAnswers { answers: Vec::new(), answered_by: AnsweredBy::Nothing };
        }
        let start = Instant::now();
        let route = self.route(name);
        let Routed { mut answers, versions } = Box::pin(lookup_hashes(&route, role, files)).await;
        if let Some(role) = role {
            for (file, answer) in files.iter().zip(&mut answers) {
                apply_role(role, file, &mut answer.lookup);
            }
        }
        self.metrics().record_lookup(name, &answers, start.elapsed());
        let answered_by = match route {
            Route::Split { current, dark_read, percentages } => {
                Box::pin(split_version(current, dark_read, percentages, versions)).await
            }
            Route::Single(_) | Route::Nowhere => AnsweredBy::of_source(&versions[Side::Current as usize]),
        };
        FileAnswers { answers, answered_by }
    }
}

/// Looks up each file by one hash after another, strongest first, until an answer is not a miss.
async fn lookup_hashes(route: &Route<'_>, role: Option<DatasetRole>, files: &[ContentHashes]) -> Routed {
    let sha256: Vec<String> = files.iter().map(|file| file.sha256.to_string()).collect();
    let keys: Vec<&[u8]> = sha256.iter().map(String::as_bytes).collect();
    let mut all = route.lookup(&keys, &keys, other_forms).await;
    if role.is_none() {
        return all;
    }
    for kind in [HashKind::Sha1, HashKind::Md5] {
        let missing = (0..files.len()).filter(|index| matches!(all.answers[*index].lookup, Lookup::Missing { .. }));
        let (indexes, hashes): (Vec<usize>, Vec<String>) =
            missing.filter_map(|index| Some((index, files[index].get(kind)?.to_string()))).unzip();
        let hashes: Vec<&[u8]> = hashes.iter().map(String::as_bytes).collect();
        // All hashes of a file go to one source, because the two sources may be keyed by different kinds.
        let selectors: Vec<&[u8]> = indexes.iter().map(|index| keys[*index]).collect();
        let Routed { answers, versions } = route.lookup(&hashes, &selectors, other_forms).await;
        for (index, answer) in indexes.into_iter().zip(answers) {
            all.answers[index] = answer;
        }
        for (seen, versions) in all.versions.iter_mut().zip(versions) {
            seen.extend(versions);
        }
    }
    all
}

fn apply_role(role: DatasetRole, file: &ContentHashes, lookup: &mut Lookup) {
    // The file is listed, even if its value cannot be stored.
    if let Lookup::Unavailable(Reason::TooLarge { version, .. }) = lookup {
        *lookup = Lookup::Found { value: Vec::new(), version: version.take() };
    }
    // Lists of malware often contain the empty file by accident.
    if role == DatasetRole::Bad
        && let Lookup::Found { version, .. } = lookup
        && FileHash::Sha256(file.sha256).is_of_empty_file()
    {
        *lookup = Lookup::Missing { version: version.take() };
    }
}

/// Returns the version of a dataset with a candidate source, given the versions that answered on each side.
async fn split_version(
    current: &Dataset,
    dark_read: &DarkRead,
    percentages: Percentages,
    mut versions: [BTreeSet<Version>; 2],
) -> AnsweredBy {
    if versions.iter().all(BTreeSet::is_empty) {
        return AnsweredBy::Nothing;
    }
    // A small batch may reach only one source, but the version names both.
    for (side, client) in [(Side::Current, current), (Side::Candidate, dark_read.candidate())] {
        let seen = &mut versions[side as usize];
        if percentages.is_answering(side) && seen.is_empty() {
            match client.served().await {
                Ok(served) => seen.extend(served.into_iter().map(|served| served.version)),
                Err(_) => return AnsweredBy::Mixed,
            }
        }
    }
    let [current, candidate] = versions.each_ref().map(AnsweredBy::of_source);
    AnsweredBy::of_split(current, candidate, percentages)
}

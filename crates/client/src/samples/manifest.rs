//! The manifest of an archive of matches, which accounts for every match. Paths are escaped for display.

use std::{collections::BTreeSet, mem};

use corpus::display_key;
use serde::Serialize;
use types::{Digest, Name};

use super::plan::{Content, Hits, Place};
use crate::{
    coverage::Coverage,
    queries::{Query, QueryState},
    text::plural,
};

/// The name of the manifest's entry.
pub const MANIFEST_NAME: &str = "manifest.json";
/// The name of the entry that only an incomplete archive has.
pub(super) const WARNING_NAME: &str = "INCOMPLETE.txt";

/// The counts of an archive, which also start its manifest.
#[derive(Clone, Debug, Serialize)]
pub struct Summary {
    pub query: Name,
    /// Whether the query has no gap that may hide a match, and the archive has the content of every match.
    pub complete: bool,
    pub query_state: QueryState,
    /// Whether the query has finished, and has no gap that may hide a match.
    pub query_complete: bool,
    /// The files that the query has not searched, or only in part.
    pub gaps: Coverage,
    /// Number of entries with matched content.
    pub included_files: u64,
    /// Their size.
    pub included_bytes: u64,
    /// Number of stored files and archive members whose content is not included.
    pub missing_files: u64,
    /// Number of matches whose stored records are lost, so that their files are unknown.
    pub lost_matches: u64,
}

/// The cause of an omission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Reason {
    Gone,
    Changed,
    Unreadable,
    TooLarge,
}

/// The explanation why the content of a place is not included.
#[derive(Clone, Serialize)]
pub(super) struct Omission {
    pub(super) reason: Reason,
    pub(super) detail: String,
}

#[derive(Serialize)]
pub(super) struct Manifest {
    #[serde(flatten)]
    pub(super) summary: Summary,
    missing: Vec<Missing>,
    files: Vec<Included>,
}

#[derive(Serialize)]
struct Included {
    entry: Digest,
    sha256: Digest,
    size: u64,
    matches: Vec<Location>,
}

#[derive(Serialize)]
struct Missing {
    sha256: Digest,
    size: u64,
    #[serde(flatten)]
    location: Location,
    #[serde(flatten)]
    omission: Omission,
}

#[derive(Serialize)]
struct Location {
    corpus: String,
    path: String,
    member: Vec<String>,
    /// The hash of the stored file, which differs from the content's for a member.
    file_sha256: Digest,
    rules: BTreeSet<String>,
}

impl Summary {
    /// Returns a sentence about all that the archive lacks, or `None` if it is complete.
    pub fn warning(&self) -> Option<String> {
        let mut causes = Vec::new();
        if self.missing_files > 0 {
            causes.push(format!("{} could not be included", plural(self.missing_files, "matched file")));
        }
        if self.lost_matches > 0 {
            causes.push(format!("the records of {} could not be read", plural(self.lost_matches, "finding")));
        }
        match self.query_state {
            QueryState::Running => causes.push("the query was still running".to_owned()),
            QueryState::Cancelled => causes.push("the query was cancelled".to_owned()),
            QueryState::Finished if self.query_complete => {}
            QueryState::Finished => causes.push("the query has gaps that may hide matches".to_owned()),
        }
        (!causes.is_empty()).then(|| format!("the archive is incomplete: {}; see {MANIFEST_NAME}", causes.join(", ")))
    }
}

impl Manifest {
    pub(super) fn new(query: Query, lost_matches: u64) -> Self {
        let mut summary = Summary {
            query: query.name,
            complete: false,
            query_state: query.state,
            query_complete: query.complete,
            gaps: query.gaps,
            included_files: 0,
            included_bytes: 0,
            missing_files: 0,
            lost_matches,
        };
        summary.complete = summary.warning().is_none();
        Self { summary, missing: Vec::new(), files: Vec::new() }
    }

    pub(super) fn add_included(&mut self, Content { sha256, size, places }: Content) {
        self.summary.included_files += 1;
        self.summary.included_bytes += size;
        let matches = places.into_iter().map(Location::new).collect();
        self.files.push(Included { entry: sha256, sha256, size, matches });
    }

    /// Adds a content that no place has. `omissions` are in the order of its places.
    pub(super) fn add_missing(&mut self, Content { sha256, size, places }: Content, omissions: Vec<Omission>) {
        self.summary.complete = false;
        for (place, omission) in places.into_iter().zip(omissions) {
            self.summary.missing_files += 1;
            self.missing.push(Missing { sha256, size, location: Location::new(place), omission });
        }
    }

    /// Returns the whole manifest, and keeps only its summary.
    pub(super) fn take_document(&mut self) -> Self {
        Self { summary: self.summary.clone(), missing: mem::take(&mut self.missing), files: mem::take(&mut self.files) }
    }
}

impl Location {
    fn new((Place { corpus, path, member, file_sha256 }, hits): (Place, Hits)) -> Self {
        let member = member.iter().map(|name| display_key(name.as_bytes())).collect();
        Self { corpus, path: display_key(&path), member, file_sha256, rules: hits.rules }
    }
}

//! Collects the archives and archive members that have findings, as nested SARIF artifacts.

use std::collections::HashMap;

use findings::Finding;
use serde_json::{Value, json};
use types::{Digest, Member};

use super::uri;
use crate::text::{object, sorted_json};

/// Maximum number of artifacts. At about 300 bytes each, they take 30 MB.
const MAX_ARTIFACTS: usize = 100_000;

#[derive(Debug, Default)]
pub(super) struct Artifacts {
    /// The array index of each artifact, keyed by a hash of the artifact's JSON text. Used for deduplication, because
    /// the SARIF schema requires unique artifacts.
    indexes: HashMap<Digest, usize>,
    entries: Vec<String>,
}

impl Artifacts {
    /// Adds artifacts for an archive member and for the archives that contain it. Returns the member's
    /// `artifactLocation`, or `None` if there are too many artifacts.
    pub(super) fn member(&mut self, finding: &Finding, member: &Member) -> Option<Value> {
        let (name, archives) = member.path.split_last()?;
        let mut parent = self.add(uri::artifact_location(&finding.path), None, Some((finding.size, finding.sha256)))?;
        for archive in archives {
            parent = self.add(json!({"uri": uri::of_member(archive)}), Some(parent), None)?;
        }
        let uri = uri::of_member(name);
        let index = self.add(json!({"uri": uri}), Some(parent), Some((member.size, member.sha256)))?;
        Some(json!({"uri": uri, "index": index}))
    }

    pub(super) fn into_json(self) -> String {
        format!("[{}]", self.entries.join(",\n"))
    }

    fn add(&mut self, location: Value, parent: Option<usize>, content: Option<(u64, Digest)>) -> Option<usize> {
        let artifact = object([
            ("location", location),
            ("parentIndex", parent.into()),
            ("length", content.map(|(size, _)| size).into()),
            ("hashes", content.map(|(_, sha256)| json!({"sha-256": sha256})).into()),
        ]);
        let text = sorted_json(artifact);
        let key = Digest::of(text.as_bytes());
        if !self.indexes.contains_key(&key) && self.entries.len() < MAX_ARTIFACTS {
            self.indexes.insert(key, self.entries.len());
            self.entries.push(text);
        }
        self.indexes.get(&key).copied()
    }
}

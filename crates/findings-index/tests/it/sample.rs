use std::{path::Path, sync::Arc};

use findings::Finding;
use findings_index::{Batch, Changes, Directory, Index};
use protocol::v1;
use types::{Digest, Tenant, Timestamp};

/// A findings object as the leader lists it, with its content.
#[derive(Clone, Debug)]
pub(crate) struct Object {
    pub(crate) listed: v1::FindingsObject,
    pub(crate) findings: Vec<Finding>,
}

impl Object {
    pub(crate) fn new(ruleset: &str, corpus: &str, segment: u32, lease: u64, mut findings: Vec<Finding>) -> Self {
        for finding in &mut findings {
            (finding.ruleset, finding.corpus, finding.segment) = (ruleset.to_owned(), corpus.to_owned(), segment);
        }
        let key = |name: &str| Some(v1::Key { tenant: "default".to_owned(), name: name.to_owned() });
        let id = |name: &str| u32::from_le_bytes(*Digest::of(name.as_bytes()).as_bytes().first_chunk().unwrap());
        let listed = v1::FindingsObject {
            ruleset: key(ruleset),
            corpus: key(corpus),
            ruleset_id: id(ruleset),
            corpus_id: id(corpus),
            version: Some(v1::VersionRef { number: 1, ..Default::default() }),
            segment: Some(v1::Segment { ordinal: segment, ..Default::default() }),
            lease: Some(v1::LeaseId { index: lease, slot: 0 }),
            findings: findings.len().try_into().unwrap(),
            storage_url: "s3://bucket".to_owned(),
            ..Default::default()
        };
        Self { listed, findings }
    }

    /// Returns an object with one finding in each of `files` files.
    pub(crate) fn with_files(segment: u32, files: u32) -> Self {
        let findings = (0..files).map(|file| finding(segment * 1000 + file, "rule")).collect();
        Self::new("rules", "files", segment, 1, findings)
    }

    pub(crate) fn add_to(&self, index: &Index) {
        let mut batch = Batch::default();
        batch.push(&self.listed, &self.findings);
        index.add(batch).unwrap();
    }
}

pub(crate) fn finding(file: u32, rule: &str) -> Finding {
    Finding {
        tenant: "default".to_owned(),
        ruleset: String::new(),
        version: 1,
        corpus: String::new(),
        segment: 0,
        file,
        key: [format!("{file}/").as_bytes(), b"\xff"].concat(),
        path: [format!("/Srv/{file}/").as_bytes(), b"\xff"].concat(),
        size: file.into(),
        sha256: Digest::of(&file.to_le_bytes()),
        member: None,
        namespace: "default".to_owned(),
        id_namespace: None,
        rule: rule.to_owned(),
        tags: Vec::new(),
        metadata: "[]".to_owned(),
        unit: Digest::of(b"unit"),
        engine: "libyara".to_owned(),
        engine_version: "4".to_owned(),
        matches: Vec::new(),
        matches_truncated: false,
        found_in: 1,
        first_found: Some(Timestamp(1_000 + u64::from(file))),
        enrichment: Vec::new(),
        severity_override: None,
        host: None,
        lifecycle: None,
        gone_reason: None,
    }
}

pub(crate) fn listing<'a>(objects: impl IntoIterator<Item = &'a Object>) -> Changes {
    let mut listing = Changes::new(v1::ListingStart { cursor: String::new(), is_full: true, has_kept: true });
    objects.into_iter().for_each(|object| listing.push(object.listed.clone()));
    listing
}

pub(crate) fn open<'a>(root: &Path, objects: impl IntoIterator<Item = &'a Object>) -> Index {
    Index::open(Arc::new(Directory::lock(root).unwrap()), Tenant::default(), listing(objects)).unwrap()
}

//! Checks that a content index never excludes a file that an engine matches. The prefilter's tests supply the rules and
//! files.

use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use content_index::{Builder, Fetch, Index, MembersBuilder, Query, Signature};
use engine::{FileVars, Hit};
use rules::Units;
use types::{ArchiveReport, Digest};

thread_local! {
    /// The encoded index of each file, by the file's digest. Tests check many programs against the same files.
    static OBJECTS: RefCell<BTreeMap<Digest, Vec<u8>>> = const { RefCell::new(BTreeMap::new()) };
}

pub(crate) struct IndexCheck(Arc<Units>);

impl IndexCheck {
    pub(crate) fn new(units: &Units) -> Self {
        Self(Arc::new(units.clone()))
    }

    /// Asserts that the file is a candidate for the unit of each hit, and for all units together. Asserts the same
    /// for an archive that has the file as a member.
    pub(crate) fn assert_finds(&self, hits: &[Hit], bytes: &[u8], vars: &FileVars) {
        if hits.is_empty() {
            return;
        }
        let (units, digest) = (&self.0, Digest::of(bytes));
        let object = OBJECTS
            .with_borrow_mut(|objects| objects.entry(digest).or_insert_with(|| encode_index(bytes, &digest)).clone());
        let index = Index::open(&object, &digest, &[bytes.len() as u64, 0]).unwrap();
        let archive_vars = FileVars::new(b"/unrelated.zip", 0);
        let texts = [vars.texts(), archive_vars.texts()];
        let selects = |query: Query| index.select(&query, &texts, Fetch::All).candidates == [0, 1];
        for (position, unit) in units.iter().enumerate() {
            if hits.iter().any(|hit| hit.namespace == units.namespace(unit) && unit.owns(&hit.rule)) {
                let is_candidate = selects(Query::unit(Arc::clone(units), position));
                assert!(is_candidate, "the index excludes {} for {}", bytes.escape_ascii(), units.explain(unit));
            }
        }
        assert!(selects(Query::any_unit(Arc::clone(units))), "the index excludes {}", bytes.escape_ascii());
    }
}

/// Encodes an index of two files: `bytes`, and an archive that has it as a member.
fn encode_index(bytes: &[u8], digest: &Digest) -> Vec<u8> {
    let signature = Builder::default().build(bytes, digest, false, 4, &|| false);
    content_index::encode(digest, &[signature, Some(archive_of(bytes))])
}

/// Returns the signature of an archive with `member` and a short text. The archive itself counts as empty, so the
/// bitmap of a large member has to shrink.
fn archive_of(member: &[u8]) -> Signature {
    let mut members = MembersBuilder::new(0, 4);
    members.add(b"another member", &|| false);
    members.add(member, &|| false);
    let members = members.finish(&ArchiveReport { members: 2, ..ArchiveReport::default() }, false, &|| false).unwrap();
    Builder::default().build(b"", &Digest::of(b""), true, 4, &|| false).unwrap().with_members(Some(members))
}

//! Collects findings in memory until they are written as a run (an immutable index file).

use std::sync::Arc;

use client::{decisions::ids_of, findings::Download};
use findings::{Finding, FindingId};
use protocol::v1;

use crate::{
    HashMap,
    object::ObjectKey,
    rule::{Dictionary, Rule},
    run::{Key, Record},
};

/// Number of rows at which a batch should be written to disk. A batch of this size takes about 10 MB.
const FULL_ROWS: usize = 32_768;
/// Timestamps from a broken clock are clamped to this value, the last that RFC 3339 can represent in every time zone.
const MAX_TIME_MS: u64 = 253_402_207_200_000;

/// Findings that are ready to be added to an [`Index`](crate::Index).
#[derive(Debug, Default)]
pub struct Batch {
    pub(crate) objects: Vec<(ObjectKey, u64)>,
    pub(crate) rules: Dictionary,
    pub(crate) rows: Vec<(Key, Record)>,
    /// The ID and the shared ID of each row in which they differ.
    pub(crate) shared_ids: Vec<(FindingId, FindingId)>,
}

/// The number of a rule, with the attributes that distinguish it from other rules of the same name.
struct KnownRule {
    namespace: String,
    metadata: String,
    tags: Vec<String>,
    number: usize,
}

impl KnownRule {
    fn new(finding: &Finding, number: usize) -> Self {
        let Finding { namespace, metadata, tags, .. } = finding;
        Self { namespace: namespace.clone(), metadata: metadata.clone(), tags: tags.clone(), number }
    }

    fn is_rule_of(&self, finding: &Finding) -> bool {
        self.namespace == finding.namespace && self.metadata == finding.metadata && self.tags == finding.tags
    }
}

impl Batch {
    /// Adds all findings of an object, in the order in which they were decoded.
    pub fn push(&mut self, object: &v1::FindingsObject, findings: &[Finding]) {
        let Ok(()) = self.push_each::<!>(object, |visit| {
            findings.iter().for_each(visit);
            Ok(())
        });
    }

    /// Like [`Self::push`], but decodes the findings as it adds them. Adds none if the object cannot be decoded.
    pub fn push_download(&mut self, object: &v1::FindingsObject, download: Download) -> client::Result<()> {
        self.push_each(object, |visit| download.for_each(&|_| true, &mut |finding| visit(&finding)))
    }

    /// Adds the findings that `read` visits, unless it fails.
    fn push_each<E>(
        &mut self,
        object: &v1::FindingsObject,
        read: impl FnOnce(&mut dyn FnMut(&Finding)) -> Result<(), E>,
    ) -> Result<(), E> {
        let earlier_rows = self.rows.len();
        let earlier_shared_ids = self.shared_ids.len();
        // Cache each rule's number, so that its metadata is not parsed again for every finding.
        let mut rules: HashMap<String, Vec<KnownRule>> = HashMap::default();
        let mut occurrences = HashMap::default();
        let result = read(&mut |finding: &Finding| {
            let known = rules.get(&finding.rule).and_then(|named| named.iter().find(|rule| rule.is_rule_of(finding)));
            let rule = if let Some(known) = known {
                known.number
            } else {
                let number = self.rules.intern(Arc::new(Rule::of(finding)));
                rules.entry(finding.rule.clone()).or_default().push(KnownRule::new(finding, number));
                number
            };
            let (id, shared) = ids_of(finding);
            let occurrence = *occurrences.entry(id).and_modify(|count| *count += 1).or_insert(0);
            let time = finding.first_found.map_or(0, |time| time.0.min(MAX_TIME_MS));
            let key = Key { id, time, object: self.objects.len(), rule, file: finding.file, occurrence };
            let Finding { path, size, sha256, member, .. } = finding;
            let (path, member, match_positions) = (path.clone(), member.clone(), formats::csv_match_positions(finding));
            let (corpus, key_start) = (finding.corpus.clone(), finding.key_range().start);
            let record = Record { corpus, path, key_start, size: *size, sha256: *sha256, member, match_positions };
            self.push_row(key, shared, record);
        });
        if result.is_ok() {
            self.objects.push((ObjectKey::of(object), (self.rows.len() - earlier_rows) as u64));
        } else {
            self.rows.truncate(earlier_rows);
            self.shared_ids.truncate(earlier_shared_ids);
        }
        result
    }

    pub(crate) fn push_row(&mut self, key: Key, shared: FindingId, record: Record) {
        if shared != key.id {
            self.shared_ids.push((key.id, shared));
        }
        self.rows.push((key, record));
    }

    /// Returns whether the batch should be added to the index before more objects are pushed.
    pub fn is_full(&self) -> bool {
        self.rows.len() >= FULL_ROWS
    }

    pub fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }
}

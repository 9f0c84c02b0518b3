//! A consistent view of a findings index. A snapshot joins the index files with the leader's list of findings objects.

use std::{collections::HashSet, sync::Arc};

use client::names::key_name;
use findings::{Finding, FindingId, Presence};
use protocol::v1;
use types::{Digest, Member, Timestamp};

use crate::{
    HashMap, Hit, Result, Rule,
    object::{Listed, ObjectKey},
    run::{Record, Run},
};

/// An immutable view of an [`Index`](crate::Index).
///
/// A findings object can be replaced, after the rules change or when segments are merged. The old findings remain
/// visible until the replacement is indexed. Until then, [`Coverage`] counts the new findings as pending.
#[derive(Debug, Default)]
pub struct Snapshot {
    pub(crate) runs: Vec<LiveRun>,
    pub(crate) rules: Vec<Arc<Rule>>,
    pub(crate) corpora: Vec<String>,
    coverage: Coverage,
    pending: Vec<Arc<v1::FindingsObject>>,
    unreadable: Vec<Arc<v1::FindingsObject>>,
    /// The objects that are visible although the leader no longer lists their segments.
    pub(crate) unlisted: Vec<Listed>,
}

/// An index file (run), and which of its findings objects are still visible to queries.
///
/// `sources` has one element per object: its entry in the leader's list, or `None` if its rows must be ignored. A
/// replaced object stays visible until its replacement is indexed.
#[derive(Debug)]
pub(crate) struct LiveRun {
    pub(crate) run: Arc<Run>,
    pub(crate) sources: Vec<Option<Source>>,
    /// Whether any source has gone files or is kept.
    pub(crate) has_gone: bool,
    /// Whether any source is no longer listed.
    pub(crate) has_unlisted: bool,
}

/// The leader's list entry for one indexed findings object.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) object: Arc<v1::FindingsObject>,
    /// Index into the snapshot's corpora.
    pub(crate) corpus: usize,
    pub(crate) segment: u32,
    /// Whether the segment was merged into one whose findings are not indexed yet.
    pub(crate) is_unlisted: bool,
}

impl Source {
    #[inline]
    pub(crate) fn presence(&self, file: u32) -> Presence {
        if !self.object.kept.is_empty() {
            Presence::Kept
        } else if self.object.gone.binary_search(&file).is_ok() {
            Presence::Gone
        } else {
            Presence::Current
        }
    }
}

/// The progress of indexing. Every finding that the leader lists is counted as indexed, pending or unreadable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    pub indexed: u64,
    /// Number of findings in objects that have not been indexed yet.
    pub pending: u64,
    /// Number of findings in objects that are missing or corrupt.
    pub unreadable: u64,
}

/// The indexed attributes of one finding.
#[derive(Clone, Debug)]
pub struct Entry {
    pub id: FindingId,
    pub rule: Arc<Rule>,
    /// The findings object that holds the complete finding.
    pub object: Arc<v1::FindingsObject>,
    pub path: Vec<u8>,
    pub size: u64,
    pub sha256: Digest,
    pub member: Option<Member>,
    pub first_found: Option<Timestamp>,
    pub presence: Presence,
    /// The patterns and offsets of the first matches, as CSV exports show them.
    pub match_positions: String,
    occurrence: u32,
    /// Position of the file's key in `path`.
    pub(crate) key_start: usize,
}

impl Entry {
    pub fn corpus(&self) -> &str {
        key_name(self.object.corpus.as_ref())
    }

    /// Returns the complete finding for this index entry. `findings` must be the decoded content of the entry's
    /// findings object.
    pub fn select(&self, findings: Vec<Finding>) -> Option<Finding> {
        let mut matching = findings.into_iter().filter(|finding| finding.path == self.path && finding.id() == self.id);
        matching.nth(self.occurrence as usize)
    }
}

impl Snapshot {
    /// `unlisted` has objects that were listed earlier. They are visible only while their replacements may be pending.
    pub(crate) fn new(
        runs: &[Arc<Run>],
        rules: &[Arc<Rule>],
        listing: &[Listed],
        unlisted: &[Listed],
        lost: &HashSet<ObjectKey>,
    ) -> Self {
        // If an object is in several runs, the newest one wins.
        let (mut by_key, mut by_slot) = (HashMap::default(), HashMap::default());
        for (run_index, run) in runs.iter().enumerate() {
            for (object_index, (key, _)) in run.objects.iter().enumerate() {
                by_key.insert(key, (run_index, object_index));
                by_slot.insert(&key.slot, (run_index, object_index));
            }
        }
        let runs = runs.iter().map(|run| LiveRun {
            run: run.clone(),
            sources: vec![None; run.objects.len()],
            has_gone: false,
            has_unlisted: false,
        });
        let mut snapshot = Self { runs: runs.collect(), rules: rules.to_vec(), ..Self::default() };
        let mut corpora = HashMap::default();
        let locate = |key: &ObjectKey| by_key.get(key).or_else(|| by_slot.get(&key.slot)).copied();
        // For each hunt, the highest pending segment without earlier findings. A merge appends such a segment.
        let mut appended = HashMap::default();
        for Listed { key, object } in listing {
            snapshot.account_for(object, by_key.contains_key(key), lost.contains(key));
            match locate(key) {
                Some(position) => snapshot.show(position, object, false, &mut corpora),
                None if lost.contains(key) || !object.kept.is_empty() => {}
                None => {
                    let highest = appended.entry((object.corpus_id, object.ruleset_id)).or_insert(0);
                    *highest = ordinal(object).max(*highest);
                }
            }
        }
        for listed @ Listed { key, object } in unlisted {
            let highest = appended.get(&(object.corpus_id, object.ruleset_id));
            if let Some(position) = locate(key).filter(|_| highest.is_some_and(|highest| ordinal(object) < *highest)) {
                snapshot.show(position, object, true, &mut corpora);
                snapshot.unlisted.push(listed.clone());
            }
        }
        snapshot
    }

    /// Makes the rows of an object in a run visible. `corpora` maps names to positions in `self.corpora`.
    fn show<'a>(
        &mut self,
        (run, position): (usize, usize),
        object: &'a Arc<v1::FindingsObject>,
        is_unlisted: bool,
        corpora: &mut HashMap<&'a str, usize>,
    ) {
        let corpus = *corpora.entry(key_name(object.corpus.as_ref())).or_insert_with_key(|name| {
            self.corpora.push((*name).to_owned());
            self.corpora.len() - 1
        });
        let live = &mut self.runs[run];
        live.sources[position] = Some(Source { object: object.clone(), corpus, segment: ordinal(object), is_unlisted });
        live.has_gone |= !object.gone.is_empty() || !object.kept.is_empty();
        live.has_unlisted |= is_unlisted;
    }

    fn account_for(&mut self, object: &Arc<v1::FindingsObject>, is_indexed: bool, is_lost: bool) {
        let findings = u64::from(object.findings);
        if is_indexed {
            // Most kept findings repeat a current one.
            self.coverage.indexed += if object.kept.is_empty() { findings } else { 0 };
        } else if is_lost {
            self.coverage.unreadable += findings;
            self.unreadable.push(object.clone());
        } else {
            self.coverage.pending += findings;
            self.pending.push(object.clone());
        }
    }

    pub fn coverage(&self) -> Coverage {
        self.coverage
    }

    /// Returns the findings objects that the leader lists but that are not indexed yet.
    pub fn pending(&self) -> &[Arc<v1::FindingsObject>] {
        &self.pending
    }

    /// Returns the listed objects that were marked as unreadable.
    pub fn unreadable(&self) -> &[Arc<v1::FindingsObject>] {
        &self.unreadable
    }

    /// Returns the object that holds a finding that a query of this snapshot returned.
    pub fn object(&self, hit: &Hit) -> &Arc<v1::FindingsObject> {
        let source = self.runs[hit.run].sources[hit.object].as_ref();
        &source.expect("queries return only rows of listed objects").object
    }

    /// Reads the attributes of a finding that a query of this snapshot returned.
    pub fn entry(&self, hit: &Hit) -> Result<Entry> {
        let LiveRun { run, sources, .. } = &self.runs[hit.run];
        let source = sources[hit.object].as_ref().expect("queries return only rows of listed objects");
        let Record { path, key_start, size, sha256, member, match_positions } = run.record(hit.row)?;
        Ok(Entry {
            id: hit.id(),
            rule: self.rules[hit.rule].clone(),
            object: source.object.clone(),
            path,
            size,
            sha256,
            member,
            first_found: (hit.cursor.time > 0).then_some(Timestamp(hit.cursor.time)),
            presence: source.presence(hit.file),
            match_positions,
            occurrence: hit.cursor.occurrence,
            key_start,
        })
    }
}

fn ordinal(object: &v1::FindingsObject) -> u32 {
    object.segment.as_ref().map_or(0, |segment| segment.ordinal)
}

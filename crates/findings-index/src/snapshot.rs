//! A consistent view of a findings index. A snapshot joins the index files with the leader's list of findings objects.

use std::sync::Arc;

use client::{findings::presence_of, hints::Term};
use findings::{Finding, FindingId, Presence};
use types::{Digest, Member, Timestamp, lifecycle::EndReason};

use crate::{
    Hit, ListedObject, Result, Rule,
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
    pub(crate) coverage: Coverage,
}

/// An index file (run), and which of its findings objects are still visible to queries.
///
/// `sources` has one element per object: its entry in the leader's list, or `None` if its rows must be ignored. A
/// replaced object stays visible until its replacement is indexed.
#[derive(Clone, Debug)]
pub(crate) struct LiveRun {
    pub(crate) run: Arc<Run>,
    /// Copy-on-write, so that snapshots share the runs that have not changed.
    pub(crate) sources: Arc<[Option<Source>]>,
    pub(crate) all_rows: u64,
    pub(crate) visible: Visible,
}

/// The totals of a run's sources.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Visible {
    pub(crate) objects: u64,
    pub(crate) rows: u64,
    /// Number of sources that have gone files or are kept.
    pub(crate) with_gone: u64,
    /// Number of sources that are no longer listed.
    pub(crate) unlisted: u64,
}

impl LiveRun {
    /// Returns a run without visible objects.
    pub(crate) fn new(run: Arc<Run>) -> Self {
        let (sources, all_rows) =
            (vec![None; run.objects.len()].into(), run.objects.iter().map(|(_, rows)| rows).sum());
        Self { run, sources, all_rows, visible: Visible::default() }
    }

    pub(crate) fn set_source(&mut self, position: usize, source: Option<Source>) {
        let rows = self.run.objects[position].1;
        let counts = |source: Option<&Source>| {
            source.map_or([0; 4], |it| {
                [1, rows, u64::from(!it.object.gone.is_empty() || it.object.is_kept()), u64::from(it.is_unlisted)]
            })
        };
        let (old, new) = (counts(self.sources[position].as_ref()), counts(source.as_ref()));
        let Visible { objects, rows, with_gone, unlisted } = &mut self.visible;
        for (index, total) in [objects, rows, with_gone, unlisted].into_iter().enumerate() {
            *total = *total - old[index] + new[index];
        }
        Arc::make_mut(&mut self.sources)[position] = source;
    }
}

/// The leader's list entry for one indexed findings object.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) object: Arc<ListedObject>,
    /// Index into the snapshot's corpora.
    pub(crate) corpus: usize,
    pub(crate) segment: u32,
    /// Whether the segment was merged into one whose findings are not indexed yet.
    pub(crate) is_unlisted: bool,
}

impl Source {
    #[inline]
    pub(crate) fn presence(&self, file: u32) -> Presence {
        if self.object.is_kept() { Presence::Kept } else { presence_of(file, &self.object.gone, &self.object.carried) }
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
    /// See [`Finding::shared_id`].
    pub shared_id: FindingId,
    pub rule: Arc<Rule>,
    /// The findings object that holds the complete finding.
    pub object: Arc<ListedObject>,
    pub path: Vec<u8>,
    pub size: u64,
    pub sha256: Digest,
    pub member: Option<Member>,
    pub first_found: Option<Timestamp>,
    pub presence: Presence,
    /// The reason why the file is gone, if it is and the reason was recorded.
    pub gone_reason: Option<EndReason>,
    /// The patterns and offsets of the first matches, as CSV exports show them.
    pub match_positions: String,
    occurrence: u32,
    /// Position of the file's key in `path`.
    pub(crate) key_start: usize,
}

impl Entry {
    pub fn corpus(&self) -> &str {
        self.object.corpus()
    }

    /// Returns the complete finding for this index entry. `findings` must include all findings with this ID in the
    /// entry's findings object, in row order.
    pub fn select(&self, findings: Vec<Finding>) -> Option<Finding> {
        let mut matching = findings.into_iter().filter(|finding| finding.path == self.path && finding.id() == self.id);
        matching.nth(self.occurrence as usize)
    }
}

impl Snapshot {
    pub fn coverage(&self) -> Coverage {
        self.coverage
    }

    /// Returns whether `term` is the name or a tag of a rule that has had findings.
    pub fn has_rule_for(&self, term: &Term) -> bool {
        match term {
            Term::Rule(glob) => self.rules.iter().any(|rule| glob.matches(&rule.name)),
            Term::Tag(tag) => self.rules.iter().any(|rule| rule.tags.contains(tag)),
            _ => false,
        }
    }

    /// Returns the object that holds a finding that a query of this snapshot returned.
    pub fn object(&self, hit: &Hit) -> &Arc<ListedObject> {
        let source = self.runs[hit.run].sources[hit.object].as_ref();
        &source.expect("queries return only rows of listed objects").object
    }

    /// Reads the attributes of a finding that a query of this snapshot returned.
    pub fn entry(&self, hit: &Hit) -> Result<Entry> {
        let LiveRun { run, sources, .. } = &self.runs[hit.run];
        let source = sources[hit.object].as_ref().expect("queries return only rows of listed objects");
        let Record { corpus: _, path, key_start, size, sha256, member, match_positions } = run.record(hit.row)?;
        Ok(Entry {
            id: hit.id(),
            shared_id: run.shared_id(hit.id()),
            rule: self.rules[hit.rule].clone(),
            object: source.object.clone(),
            path,
            size,
            sha256,
            member,
            first_found: (hit.cursor.time > 0).then_some(Timestamp(hit.cursor.time)),
            presence: source.presence(hit.file),
            gone_reason: source.object.gone_reason(hit.file),
            match_positions,
            occurrence: hit.cursor.occurrence,
            key_start,
        })
    }
}

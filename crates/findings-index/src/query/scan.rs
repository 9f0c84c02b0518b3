//! Scans the columns of all index files, and applies a filter's conditions on time, hash, path, note, ID and
//! assignee.

use std::{ops::Range, sync::Arc};

use client::triage::TriageState;
use findings::FindingId;
use memchr::memmem::Finder;

use super::{
    Cursor, Filter,
    duplicates::{Duplicates, Rank},
    select::path_finder,
};
use crate::{
    Result, Snapshot, Triage,
    hosts::HostRows,
    run::{Key, PARTITIONS, decode_file_hashes, decode_inner_hashes, next_path},
    snapshot::LiveRun,
    suppressed::SuppressedRows,
    triage::{Assigned, Ids},
};

/// A reference to a finding in a snapshot. [`Snapshot::entry`] reads its attributes.
#[derive(Clone, Copy, Debug)]
pub struct Hit {
    pub(crate) cursor: Cursor,
    /// Position of the finding's index file in the snapshot's `runs`.
    pub(crate) run: usize,
    pub(crate) row: usize,
    /// Position of the findings object in the index file's `objects`.
    pub(crate) object: usize,
    /// Index into the snapshot's rules.
    pub(crate) rule: usize,
    /// Index into the snapshot's corpora.
    pub(crate) corpus: usize,
    pub(crate) file: u32,
    /// The finding's triage state. Valid only if the `Scan` reads states.
    pub(super) state: TriageState,
    /// Whether the tenant's policy suppresses the finding. Valid only if the `Scan` reads suppressions.
    pub(super) is_suppressed: bool,
    /// Index into [`Scan::host_names`]. Valid only if the `Scan` reads hosts.
    pub(super) host: u32,
}

impl Hit {
    #[inline]
    pub fn id(&self) -> FindingId {
        FindingId::from_bytes(self.cursor.id.to_be_bytes())
    }
}

/// The state of one query's scan.
pub(super) struct Scan<'a> {
    snapshot: &'a Snapshot,
    filter: &'a Filter,
    times: Range<u64>,
    path: Option<Finder<'static>>,
    /// The findings whose notes match [`Filter::note`].
    noted: Option<Ids>,
    /// The finder for [`Filter::text`] in paths, and the findings that have the text in a note.
    text: Option<(Finder<'static>, Ids)>,
    reads_hashes: bool,
    reads_states: bool,
    triage: &'a Triage,
    assigned: Option<Assigned>,
    suppressed: SuppressedRows,
    /// The rows that match [`Filter::suppressed_by`].
    previewed: Option<SuppressedRows>,
    hosts: Option<HostRows>,
    /// Whether each host matches the filter. Empty if all do.
    allowed_hosts: Vec<bool>,
    /// One buffer per column.
    buffers: [Vec<u8>; 5],
}

impl<'a> Scan<'a> {
    /// Prepares a scan. It reads triage states and suppressions only if the filter has a condition on them.
    pub(super) fn new(snapshot: &'a Snapshot, filter: &'a Filter, triage: &'a Triage) -> Result<Self> {
        let times = match (filter.since, filter.until) {
            (None, None) => 0..u64::MAX,
            (since, until) => since.map_or(0, |time| time.0).max(1)..until.map_or(u64::MAX, |time| time.0),
        };
        let path = filter.path.as_deref().map(path_finder);
        let previewed = filter.suppressed_by.as_ref().map(|it| SuppressedRows::new(snapshot, it, |run| &run.previewed));
        let mut scan = Self {
            snapshot,
            filter,
            times,
            path,
            noted: filter.note.as_deref().map(|text| triage.with_note(text)),
            text: filter.text.as_deref().map(|text| (path_finder(&corpus::parse_key(text)), triage.with_note(text))),
            reads_hashes: filter.sha256.is_some() || filter.file_sha256.is_some(),
            reads_states: !filter.states.is_empty(),
            triage,
            assigned: (!filter.assignees.is_empty()).then(|| triage.assigned_to(&filter.assignees)),
            suppressed: SuppressedRows::default(),
            previewed: previewed.transpose()?,
            hosts: None,
            allowed_hosts: Vec::new(),
            buffers: Default::default(),
        };
        if !filter.hosts.is_empty() {
            scan = scan.with_hosts()?;
            scan.allowed_hosts = scan.host_names().iter().map(|name| filter.hosts.contains(name)).collect();
        }
        if filter.suppressed.is_some() { scan.with_suppressions() } else { Ok(scan) }
    }

    /// Makes the scan read the hash of each row's stored file and pass it to the `visit` callback.
    pub(super) fn with_hashes(self) -> Self {
        Self { reads_hashes: true, ..self }
    }

    /// Makes the scan fill in the triage state of each matching row.
    pub(super) fn with_states(self) -> Self {
        Self { reads_states: true, ..self }
    }

    /// Makes the scan fill in whether each matching row is suppressed.
    pub(super) fn with_suppressions(self) -> Result<Self> {
        let suppressed = SuppressedRows::new(self.snapshot, self.triage.matcher(), |run| &run.suppressed)?;
        Ok(Self { suppressed, ..self })
    }

    /// Makes the scan fill in the host of each matching row.
    pub(super) fn with_hosts(mut self) -> Result<Self> {
        if self.hosts.is_none() {
            self.hosts = Some(HostRows::new(self.snapshot, self.triage.host_patterns())?);
        }
        Ok(self)
    }

    /// Returns the name of each host number. It is empty for the rows without a host.
    pub(super) fn host_names(&self) -> Arc<[String]> {
        self.hosts.as_ref().map_or_else(|| HostRows::default().names, |hosts| Arc::clone(&hosts.names))
    }

    /// Makes the scan visit the rows of all hosts. Returns whether each host matches, or nothing if all do.
    pub(super) fn take_allowed_hosts(&mut self) -> Vec<bool> {
        std::mem::take(&mut self.allowed_hosts)
    }

    /// Visits the matching rows of all partitions.
    pub(super) fn all(mut self, mut visit: impl FnMut(&Hit)) -> Result<()> {
        (0..PARTITIONS).try_for_each(|number| self.partition(number, |hit, _| visit(hit)))
    }

    /// Visits the matching rows of one partition. All findings of a file are in the same partition.
    pub(super) fn partition(&mut self, number: usize, mut visit: impl FnMut(&Hit, Option<&[u8; 32]>)) -> Result<()> {
        let (filter, triage) = (self.filter, self.triage);
        if filter.file_sha256.is_some_and(|prefix| prefix.partition() != number) {
            return Ok(());
        }
        let reads_paths = self.path.is_some() || self.text.is_some();
        let [keys, file_hashes, member_hashes, inner_hashes, paths] = &mut self.buffers;
        let duplicates = Duplicates::find(self.snapshot, number, filter.gone || filter.inbox, keys)?;
        // Scan the newest runs first. They tend to have the newest findings, so the page fills early and older rows can
        // be rejected cheaply.
        for (run_index, LiveRun { run, sources, .. }) in self.snapshot.runs.iter().enumerate().rev() {
            let partition = &run.partitions[number];
            let read = |is_needed, section, buffer| if is_needed { run.read(section, buffer) } else { Ok(&[][..]) };
            let keys = read(true, partition.keys, &mut *keys)?.as_chunks().0;
            let mut file_hashes =
                decode_file_hashes(read(self.reads_hashes, partition.file_hashes, &mut *file_hashes)?);
            let member_hashes = read(filter.sha256.is_some(), partition.member_hashes, &mut *member_hashes)?;
            let member_hashes = member_hashes.as_chunks().0;
            let inner_hashes = read(filter.sha256.is_some(), partition.inner_hashes, &mut *inner_hashes)?;
            // The rows, in ascending order, that are inside an archive with a matching hash.
            let inside: Vec<usize> = decode_inner_hashes(inner_hashes)
                .filter_map(|(hash, row)| filter.sha256?.matches(&hash).then_some(row))
                .collect();
            let mut paths = read(reads_paths, partition.paths, &mut *paths)?;
            let states = (self.reads_states && !triage.is_empty()).then(|| triage.column(&run.states[number], keys));

            for (offset, key) in keys.iter().enumerate() {
                let hash = file_hashes.next();
                let path = if reads_paths { next_path(&mut paths).ok_or_else(|| run.mark_damaged())?.0 } else { &[] };
                if self.path.as_ref().is_some_and(|finder| finder.find(path).is_none()) {
                    continue;
                }
                if let Some(prefix) = &filter.file_sha256
                    && !hash.is_some_and(|hash| prefix.matches(hash))
                {
                    continue;
                }
                if let Some(prefix) = &filter.sha256
                    && !hash.is_some_and(|hash| prefix.matches(hash))
                    && !member_hashes.get(offset).is_some_and(|hash| prefix.matches(hash))
                    && inside.binary_search(&offset).is_err()
                {
                    continue;
                }
                let Key { id, time, object, rule, file, occurrence } = Key::decode(key);
                let (Some(source), Some(&rule)) = (sources.get(object), run.rules.get(rule)) else {
                    return Err(run.mark_damaged());
                };
                let row = partition.first_row + offset;
                let host = self.hosts.as_ref().map_or(0, |hosts| hosts.get(run_index, row));
                let shared = run.shared_id(id);
                let triage_id = triage.triage_id(id, shared);
                if let Some(source) = source
                    && self.times.contains(&time)
                    && self.allowed_hosts.get(host as usize) != Some(&false)
                    && filter.id.is_none_or(|wanted| wanted == id)
                    && self.assigned.as_ref().is_none_or(|assigned| assigned.contains(&triage_id))
                    && self.noted.as_ref().is_none_or(|noted| noted.contains(&triage_id))
                    && self
                        .text
                        .as_ref()
                        .is_none_or(|(finder, noted)| finder.find(path).is_some() || noted.contains(&triage_id))
                    && self.previewed.as_ref().is_none_or(|previewed| previewed.contains(run_index, row))
                    && duplicates.shows(id, shared, Rank::new(source, file), filter, triage)
                {
                    let state = match &states {
                        Some(_) if triage_id != id => triage.state(&triage_id),
                        Some(column) => triage.current_state(&id, column[offset]),
                        None => TriageState::New,
                    };
                    let id = u128::from_be_bytes(*id.as_bytes());
                    let cursor = Cursor { rank: 0, time, id, segment: source.segment, occurrence };
                    let (corpus, is_suppressed) = (source.corpus, self.suppressed.contains(run_index, row));
                    visit(
                        &Hit { cursor, run: run_index, row, object, rule, corpus, file, state, is_suppressed, host },
                        hash,
                    );
                }
            }
        }
        Ok(())
    }
}

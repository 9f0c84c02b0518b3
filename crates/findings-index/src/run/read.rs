//! Reads a run (an immutable index file) and verifies its checksums.

use std::{
    fs::File,
    os::unix::fs::FileExt as _,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering},
};

use findings::FindingId;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64;

use super::{Footer, MAGIC, PARTITIONS, Partition, Record, Section, TRAILER_BYTES};
use crate::{
    Error, HashMap, Result, hosts::HostColumn, object::ObjectKey, rule::Dictionary, suppressed::SuppressedColumn,
    triage::StateColumn,
};

/// An open run (an immutable index file). It remains readable after the file is deleted.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) path: PathBuf,
    /// The findings objects that this index file covers, each with its number of rows.
    pub(crate) objects: Vec<(ObjectKey, u64)>,
    /// Maps this file's rule numbers to the rule numbers in the index-wide dictionary.
    pub(crate) rules: Vec<usize>,
    pub(crate) partitions: Vec<Partition>,
    /// The cached triage states of the rows, with one column per partition.
    pub(crate) states: Vec<StateColumn>,
    /// The rows that the tenant's policy suppresses.
    pub(crate) suppressed: SuppressedColumn,
    /// The rows that matched the latest [`Filter::suppressed_by`](crate::Filter::suppressed_by). It is a separate
    /// cache, so that a preview does not slow down other queries.
    pub(crate) previewed: SuppressedColumn,
    pub(crate) hosts: HostColumn,
    shared_ids: HashMap<FindingId, FindingId>,
    record_table: u64,
    file: CheckedFile,
    is_damaged: AtomicBool,
}

impl Run {
    /// Opens an index file and adds its rules to `dictionary`. Returns `None` if the file is damaged or in another
    /// format version.
    pub(crate) fn open(path: PathBuf, dictionary: &mut Dictionary) -> Option<Self> {
        let file = File::open(&path).ok()?;
        let file = CheckedFile { len: file.metadata().ok()?.len(), file };
        let trailer: [u8; TRAILER_BYTES] = file.array(file.len.checked_sub(TRAILER_BYTES as u64)?)?;
        let footer = Section::decode(trailer.strip_suffix(MAGIC)?.try_into().ok()?);
        let Footer { objects, rules, partitions, shared_ids, record_table } = file.value(footer)?;
        if partitions.len() != PARTITIONS {
            return None;
        }
        let rules = rules.into_iter().map(|rule| dictionary.intern(rule)).collect();
        let states = partitions.iter().map(|_| StateColumn::default()).collect();
        Some(Self {
            path,
            objects,
            rules,
            partitions,
            states,
            suppressed: SuppressedColumn::default(),
            previewed: SuppressedColumn::default(),
            hosts: HostColumn::default(),
            shared_ids: shared_ids.into_iter().collect(),
            record_table,
            file,
            is_damaged: AtomicBool::new(false),
        })
    }

    /// Returns the [shared ID](findings::Finding::shared_id) of the row with the ID `id`.
    #[inline]
    pub(crate) fn shared_id(&self, id: FindingId) -> FindingId {
        self.shared_ids.get(&id).copied().unwrap_or(id)
    }

    /// Reads a byte range of the index file into `buffer`, and returns the bytes.
    pub(crate) fn read<'a>(&self, section: Section, buffer: &'a mut Vec<u8>) -> Result<&'a [u8]> {
        self.file.section(section, buffer).ok_or_else(|| self.mark_damaged())
    }

    pub(crate) fn record(&self, row: usize) -> Result<Record> {
        let entry = self.file.array(self.record_table + (row * Section::BYTES) as u64);
        entry.and_then(|entry| self.file.value(Section::decode(&entry))).ok_or_else(|| self.mark_damaged())
    }

    /// Marks this index file as damaged so that it will be removed. Returns the error to report.
    #[cold]
    pub(crate) fn mark_damaged(&self) -> Error {
        self.is_damaged.store(true, Ordering::Relaxed);
        Error::Damaged { path: self.path.clone() }
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }
}

/// A file whose reads return `None` for any error or checksum mismatch.
#[derive(Debug)]
struct CheckedFile {
    file: File,
    len: u64,
}

impl CheckedFile {
    fn array<const N: usize>(&self, offset: u64) -> Option<[u8; N]> {
        let mut bytes = [0; N];
        self.file.read_exact_at(&mut bytes, offset).ok()?;
        Some(bytes)
    }

    fn section<'a>(&self, section: Section, buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
        // A damaged length must not cause a huge allocation.
        section.offset.checked_add(section.len).filter(|end| *end <= self.len)?;
        let len = usize::try_from(section.len).ok()?;
        if buffer.len() < len {
            buffer.resize(len, 0);
        }
        let bytes = &mut buffer[..len];
        self.file.read_exact_at(bytes, section.offset).ok()?;
        (xxh3_64(bytes) == section.checksum).then_some(bytes)
    }

    fn value<T: DeserializeOwned>(&self, section: Section) -> Option<T> {
        rmp_serde::from_slice(self.section(section, &mut Vec::new())?).ok()
    }
}

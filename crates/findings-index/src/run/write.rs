//! Writes a run (an immutable index file).

use std::{
    cmp::Reverse,
    io::{self, BufWriter, Write},
    path::Path,
};

use serde::Serialize;
use tempfile::NamedTempFile;
use xxhash_rust::xxh3::xxh3_64;

use super::{Footer, Key, MAGIC, PARTITIONS, Partition, Record, Section, partition_of};
use crate::Batch;

/// Writes a batch of findings to a temporary file in `dir`. Only the current user can read the file.
pub(crate) fn write(batch: Batch, dir: &Path) -> io::Result<NamedTempFile> {
    let Batch { objects, rules, mut rows, shared_ids } = batch;
    rows.sort_by_cached_key(|(key, record)| {
        let hash = *record.sha256.as_bytes();
        (partition_of(&hash), hash, Reverse((key.time, *key.id.as_bytes())))
    });
    let mut file = NamedTempFile::new_in(dir)?;
    let mut out = Writer { out: BufWriter::with_capacity(1 << 16, file.as_file_mut()), offset: 0 };

    let mut partitions = Vec::with_capacity(PARTITIONS);
    let mut start = 0;
    for number in 0..PARTITIONS {
        let end = rows.partition_point(|(_, record)| partition_of(record.sha256.as_bytes()) <= number);
        partitions.push(out.partition(start, &rows[start..end])?);
        start = end;
    }
    let mut table = Vec::with_capacity(rows.len() * Section::BYTES);
    for (_, record) in &rows {
        out.value(record)?.encode(&mut table);
    }
    let record_table = out.section(&table)?.offset;
    let mut trailer = Vec::new();
    let footer = Footer { objects, rules: rules.rules().to_vec(), partitions, shared_ids, record_table };
    out.value(&footer)?.encode(&mut trailer);
    trailer.extend(MAGIC);
    out.section(&trailer)?;
    out.out.flush()?;
    drop(out);
    Ok(file)
}

struct Writer<W> {
    out: W,
    offset: u64,
}

impl<W: Write> Writer<W> {
    fn partition(&mut self, first_row: usize, rows: &[(Key, Record)]) -> io::Result<Partition> {
        let has_members = rows.iter().any(|(_, record)| record.member.is_some());
        let [mut keys, mut file_hashes, mut member_hashes, mut inner_hashes, mut paths, mut file_keys] =
            [const { Vec::<u8>::new() }; 6];
        for (row, (key, Record { corpus, path, key_start, sha256, member, .. })) in (0_u32..).zip(rows) {
            key.encode(&mut keys);
            if has_members {
                member_hashes.extend(member.as_ref().map_or(sha256, |member| &member.sha256).as_bytes());
            }
            for archive in member.iter().flat_map(|member| &member.inner_archives) {
                inner_hashes.extend(archive.sha256.as_bytes());
                inner_hashes.extend(row.to_le_bytes());
            }
            let mut full_path = types::member_path(path, member.as_ref().map_or(&[], |member| &member.path));
            full_path.make_ascii_lowercase();
            for number in [full_path.len(), *key_start, path.len()] {
                paths.extend(u32::try_from(number).map_err(io::Error::other)?.to_le_bytes());
            }
            paths.extend(full_path);
            let file_key = [corpus.as_bytes(), &path[*key_start..]];
            for part in file_key {
                file_keys.extend(u32::try_from(part.len()).map_err(io::Error::other)?.to_le_bytes());
            }
            file_key.into_iter().for_each(|part| file_keys.extend(part));
        }
        for file in rows.chunk_by(|(_, left), (_, right)| left.sha256 == right.sha256) {
            let (_, record) = &file[0];
            file_hashes.extend(record.sha256.as_bytes());
            file_hashes.extend(u32::try_from(file.len()).map_err(io::Error::other)?.to_le_bytes());
        }
        Ok(Partition {
            first_row,
            keys: self.section(&keys)?,
            file_hashes: self.section(&file_hashes)?,
            member_hashes: self.section(&member_hashes)?,
            inner_hashes: self.section(&inner_hashes)?,
            paths: self.section(&paths)?,
            file_keys: self.section(&file_keys)?,
        })
    }

    fn value(&mut self, value: &impl Serialize) -> io::Result<Section> {
        self.section(&rmp_serde::to_vec(value).map_err(io::Error::other)?)
    }

    fn section(&mut self, bytes: &[u8]) -> io::Result<Section> {
        self.out.write_all(bytes)?;
        let section = Section { offset: self.offset, len: bytes.len() as u64, checksum: xxh3_64(bytes) };
        self.offset += section.len;
        Ok(section)
    }
}

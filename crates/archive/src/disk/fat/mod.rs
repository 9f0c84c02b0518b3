//! Reads FAT12, FAT16 and FAT32 file systems.
//!
//! Files may share clusters, as they can on Windows. Deleted files are not recovered.

mod directory;
mod geometry;

use std::{collections::HashSet, io::Read};

use self::directory::{Directory, ENTRY_BYTES};
pub(super) use self::geometry::Geometry;
use super::device::{Disk, Exact, SpanReader};
use crate::{
    error::{Error, Fault, Result},
    names,
    walker::Walker,
};

/// Passes all files to the walker, with `prefix` before their paths.
pub(super) fn unpack(disk: &Disk<'_>, geometry: &Geometry, prefix: String, walker: &mut Walker<'_>) -> Result {
    let chain = |cluster| SpanReader::new(geometry.chain(disk, cluster));
    let root = match geometry.root_cluster {
        Some(cluster) => Directory::new(chain(cluster)),
        None => Directory::new(SpanReader::new(disk.spans(geometry.root, geometry.root_entries * ENTRY_BYTES as u64))),
    };
    let mut visited: HashSet<u32> = geometry.root_cluster.into_iter().collect();
    let mut open = vec![(prefix, root)];
    while let Some((parent, directory)) = open.last_mut() {
        let entry = directory.next(walker).or_else(|error| match error {
            Error::Stop => Err(Error::Stop),
            Error::Fault(fault) => {
                walker.problem(fault);
                Ok(None)
            }
        })?;
        let Some(entry) = entry else {
            open.pop();
            continue;
        };
        let path = names::normalize(&format!("{parent}{}", entry.name));
        // Only FAT32 uses the high half of a cluster number.
        let cluster = if geometry.root_cluster.is_some() { entry.cluster } else { entry.cluster & 0xffff };
        if entry.is_encrypted {
            walker.unreadable(&path, Fault::encrypted())?;
        } else if !entry.is_directory {
            let mut content = Exact(chain(cluster).take(entry.size.into()));
            walker.dated(entry.modified_at, |walker| walker.stream(&path, &mut content))?;
        } else if visited.insert(cluster) {
            open.push((path + "/", Directory::new(chain(cluster))));
        } else {
            walker.problem(Fault::damaged("directory loop"));
        }
    }
    Ok(())
}

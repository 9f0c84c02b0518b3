//! Lists the resources of a PE file.

use std::ops::Range;

use super::Program;
use crate::source::{clamp, le16, le32};

/// Maximum number of entries to read. Directories can share their children, so the tree's size does not limit it.
const MAX_ENTRIES: usize = 1 << 16;
/// The levels of the tree are the type, the name and the language.
const LEVELS: usize = 3;
const IS_DIRECTORY: u32 = 1 << 31;
/// The type of raw data. Lower types are icons, dialogs, strings and other parts of a user interface.
const RCDATA: u32 = 10;

/// Returns the file positions of the resources that may hold arbitrary data. `tree` starts with the root directory.
pub(super) fn list(tree: &[u8], program: &Program) -> Vec<Range<usize>> {
    let types = entries(tree, IS_DIRECTORY).filter(|(id, _)| *id >= RCDATA);
    let mut targets: Vec<u32> = types.map(|(_, target)| target).collect();
    for _ in 1..LEVELS {
        let children = targets.iter().flat_map(|directory| entries(tree, *directory));
        targets = children.map(|(_, target)| target).take(MAX_ENTRIES).collect();
    }
    let position = |leaf: u32| {
        let data = program.locate(le32(tree, leaf as usize)?)?;
        let size = le32(tree, leaf as usize + 4)? as usize;
        Some(data.start..data.end.min(data.start + size))
    };
    targets.into_iter().filter_map(position).collect()
}

/// Returns the ID and the target of each entry of a directory. Returns nothing if `target` is not a directory.
fn entries(tree: &[u8], target: u32) -> impl Iterator<Item = (u32, u32)> {
    let directory = clamp(tree, (target ^ IS_DIRECTORY).into(), u64::MAX);
    let count = |offset| le16(directory, offset).map_or(0, u64::from);
    let table = clamp(directory, 16, 8 * (count(12) + count(14)));
    table.as_chunks::<8>().0.iter().filter_map(|entry| le32(entry, 0).zip(le32(entry, 4)))
}

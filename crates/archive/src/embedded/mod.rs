//! Finds archives that do not start a file: in a program's resources, after a program or a script, and in other data.

mod program;
pub(crate) mod rar;
mod resources;
mod search;
mod streams;

use std::ops::Range;

use memchr::memrchr_iter;

pub(crate) use self::{
    program::Program,
    search::{MAX_SIGNATURE_BYTES, Scope, search},
    streams::first_stream,
};
use crate::{compression, format::Format, long_pass::Poll, tar};

/// Maximum distance from the start of a script's payload to its first zero byte.
const PAYLOAD_HEAD_BYTES: usize = 4 << 10;

/// Returns the format and the offset of the tar file or compressed data that follows a script, as in a makeself
/// installer. Such data starts on a new line, shortly before the file's first zero byte.
pub(crate) fn after_script(bytes: &[u8], first_zero: usize) -> Option<(&'static Format, usize)> {
    if !bytes.starts_with(b"#") {
        return None;
    }
    let from = first_zero.saturating_sub(PAYLOAD_HEAD_BYTES);
    let mut lines = memrchr_iter(b'\n', &bytes[from..first_zero]).map(|end| from + end + 1);
    let start = lines.find(|start| tar::detect(&bytes[*start..]) || compression::detect(&bytes[*start..]))?;
    Some((Format::detect(&bytes[start..], "")?, start))
}

/// Returns the resources of a program that are containers, and the archives in the rest of its resource section.
pub(crate) fn in_resources(bytes: &[u8], program: &Program, poll: Poll<'_>) -> Vec<Range<usize>> {
    let Some(section) = program.resources.clone() else { return Vec::new() };
    let mut resources = resources::list(&bytes[section.clone()], program);
    resources.sort_unstable_by_key(|resource| (resource.start, usize::MAX - resource.end));
    let (mut found, mut tested, mut searched) = (Vec::new(), 0, section.start);
    for resource in resources {
        // Skipping overlaps keeps the work linear. The search still covers them.
        if resource.start < tested {
            continue;
        }
        tested = resource.end;
        if Format::detect(&bytes[resource.clone()], "").is_some() {
            found.extend(search(bytes, searched..resource.start.min(section.end), Scope::Data, poll));
            searched = searched.max(resource.end);
            found.push(resource);
        }
    }
    found.extend(search(bytes, searched..section.end, Scope::Data, poll));
    found
}

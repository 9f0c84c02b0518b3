//! Opens containers that exceed the size limit for members, and grows the limits with the input that was consumed.

use std::{
    io::{self, Read},
    rc::Rc,
};

use types::{ArchiveProblem, ContentEncoding, Unopened};

use super::Walker;
use crate::{
    Region,
    content::Content,
    error::{Error, Fault, Result, catch_panic},
    format::Format,
    is_scanned_whole,
    layout::Layout,
    may_be_container,
    position::Position,
};

/// Number of bytes that are written to the spill at a time.
const SPILL_STEP_BYTES: usize = 256 << 10;
/// Maximum number of entries of a file that only wraps a collection: the collection and its metadata.
const WRAPPER_ENTRIES: u64 = 2;

impl Walker<'_> {
    /// Returns the size limit for a member that is a container.
    pub(crate) fn max_container_bytes(&self) -> u64 {
        self.options.limits.max_stored_bytes(self.options.max_member_bytes)
    }

    /// Returns whether that limit applies to all other members too.
    pub(crate) fn scans_large_files(&self) -> bool {
        self.options.limits.scan_large_files
    }

    /// Returns the position in the current archive, if it is tracked.
    pub(crate) fn position(&self) -> Option<&Rc<Position>> {
        self.positions.last().filter(|position| position.depth == self.path.len())
    }

    /// Records that the current archive, which is read from start to end, has reached `entry`.
    pub(crate) fn reach(&self, entry: &[u8]) {
        if let Some(position) = self.position() {
            position.reach(entry);
        }
    }

    /// Like [`Self::read`], but continues in the spill if the member is oversized and still wanted.
    pub(crate) fn read_member(&mut self, reader: &mut dyn Read) -> Result<Content> {
        let mut content = self.buffer();
        let mut result = self.fill(&mut content, reader);
        if matches!(result, Err(Error::Fault(_))) && self.may_open_oversized(content.bytes()) {
            result = self.spill(&mut content, reader);
        }
        self.finish_reading(content, result)
    }

    /// Records that the end of the current archive is missing.
    pub(crate) fn mark_truncated(&mut self) {
        if !self.is_in_fragment && self.truncated.as_ref().is_none_or(|known| self.path.len() < known.len()) {
            self.truncated = Some(self.path.clone());
        }
    }

    /// Reports a missing end of the `stored` file, or of the container that it wraps. Other members are only damaged.
    pub(super) fn report_truncation(&mut self, stored: &[u8]) {
        if let Some(member) = self.truncated.take()
            && member.len() <= usize::from(self.direct_entries <= WRAPPER_ENTRIES)
            && self.options.limits.max_container_bytes > 0
            && may_be_container(stored)
        {
            self.report.add(Unopened { problem: ArchiveProblem::Truncated, member, detail: String::new() });
        }
    }

    pub(crate) fn is_oversized(&self, bytes: &[u8]) -> bool {
        crate::is_oversized(bytes.len() as u64, &self.options.limits, self.options.max_member_bytes)
    }

    /// Visits the oversized member at the current path, and opens the archives in it. Reports one that is skipped.
    pub(super) fn scan_oversized(&mut self, bytes: &[u8]) -> Result {
        let mut layout = Layout::of_container(bytes, ContentEncoding::default());
        if !self.may_open_oversized(bytes) || (layout.is_none() && !self.scans_large_files()) {
            self.problem(Fault::too_large(self.max_member_bytes()));
            return Ok(());
        }
        let mut is_archive =
            layout.is_some() || Format::detect_large(bytes, self.archive_name(), self.options.is_expired).is_some();
        if !is_archive {
            layout = Layout::of_large_file(bytes, self.options.is_expired);
            is_archive = layout.is_some();
        }
        self.visit_member(bytes, is_archive)?;
        if is_archive {
            return self.open_container(bytes, layout.as_ref());
        }
        self.weigh_if_opaque(bytes);
        Ok(())
    }

    /// Opens the stored file or an oversized member, and tracks the position in it.
    pub(super) fn open_container(&mut self, bytes: &[u8], layout: Option<&Layout<'_>>) -> Result {
        if self.is_oversized(bytes) && !is_scanned_whole(bytes, self.options) {
            let detail = format!("more than {} bytes, so only its members are scanned", self.max_member_bytes());
            self.problem(Fault::new(ArchiveProblem::ContainerBytes, detail));
        }
        let Some(layout) = layout else {
            let action = if self.scans_large_files() { "unpack" } else { "scan" };
            self.problem(Fault::unsupported(format!("too large to {action}, and not a supported container")));
            return Ok(());
        };
        if self.options.limits.max_container_bytes == 0 {
            return self.open(layout);
        }
        let outer = self.positions.last().map(|outer| &**outer);
        let position = Position::new(bytes, self.path.len(), outer, self.report.expanded_bytes);
        self.positions.push(Rc::new(position));
        let result = self.open(layout);
        self.positions.pop();
        result
    }

    /// Raises the limits to those for the consumed part of the stored file, so that a bomb gains nothing from the rest.
    pub(super) fn grow_limits(&mut self) {
        if let Some(position) = self.positions.first() {
            self.limits = self.options.limits.grown(position.consumed());
        }
    }

    pub(super) fn report_progress(&self) {
        if let (Some(progress), Some(position)) = (self.extras.progress, self.positions.last()) {
            progress(position.in_stored_file(self.report.expanded_bytes).start);
        }
    }

    fn may_open_oversized(&self, bytes: &[u8]) -> bool {
        self.is_oversized(bytes)
            && bytes.len() as u64 <= self.max_container_bytes()
            && (self.scans_large_files() || may_be_container(bytes))
    }

    /// Moves `content` and the rest of `reader` to the spill. If the member is damaged, its start is kept.
    fn spill(&mut self, content: &mut Content, reader: &mut dyn Read) -> Result {
        let missing = || Fault::new(ArchiveProblem::TemporarySpace, "failed to create a temporary file");
        let mut region = self.extras.spill.ok_or_else(missing)?.create().map_err(no_space)?;
        for chunk in content.bytes().chunks(SPILL_STEP_BYTES) {
            region.append(chunk).map_err(no_space)?;
            self.check_deadline()?;
        }
        let size = content.bytes().len() as u64;
        content.clear();
        let result = self.copy(reader, &mut *region, size);
        if !matches!(result, Err(Error::Stop)) {
            region.seal().map_err(no_space)?;
            content.spilled = Some(region);
        }
        result
    }

    /// Appends the rest of `reader` to `region`, which has `size` bytes.
    fn copy(&mut self, reader: &mut dyn Read, region: &mut dyn Region, mut size: u64) -> Result {
        let (mut buffer, limit) = (vec![0_u8; SPILL_STEP_BYTES], self.max_container_bytes());
        loop {
            let count = catch_panic(|| reader.read(&mut buffer))?;
            if count == 0 {
                return Ok(());
            }
            // Holes count in full here, because they take temporary space.
            self.count(count as u64)?;
            size += count as u64;
            if size > limit {
                return Err(Fault::too_large(limit).into());
            }
            region.append(&buffer[..count]).map_err(no_space)?;
        }
    }
}

fn no_space(error: io::Error) -> Fault {
    Fault::new(ArchiveProblem::TemporarySpace, error.to_string())
}

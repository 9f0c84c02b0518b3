//! Receives members from the format modules, enforces the limits, and opens nested archives.

mod containers;
mod ledger;
mod sparse;

use std::{
    cell::Cell,
    io::Read,
    mem,
    ops::{ControlFlow, Range},
    panic::{self, AssertUnwindSafe},
    rc::Rc,
};

use types::{ArchiveLimits, ArchiveProblem, ArchiveReport, EvidenceBytes, Timestamp, Unopened};

use self::ledger::Ledger;
use crate::{
    Extras, Options, Visited, Visitor,
    content::Content,
    error::{Error, Fault, Result, catch_panic},
    layout::Layout,
    long_pass, names, opaque,
    passwords::PasswordSearch,
    position::Position,
    source::to_usize,
};

const MAX_DETAIL_BYTES: usize = 200;
/// The memory limit for buffers is twice the maximum member size plus this amount.
const EXTRA_BUFFER_BYTES: u64 = 64 << 20;

/// The state of unpacking one top-level file and the archives nested in it.
///
/// The methods fail only with [`Error::Stop`], unless documented otherwise.
pub(crate) struct Walker<'a> {
    stored_name: &'a str,
    options: &'a Options<'a>,
    extras: Extras<'a>,
    /// The configured limits, or those to which they have grown.
    limits: ArchiveLimits,
    /// The positions in the stored file and in the open oversized containers. Empty without a container limit.
    positions: Vec<Rc<Position>>,
    /// The modification time of the entry that is being read.
    modified_at: Option<Timestamp>,
    /// The owner of the innermost entry that has one.
    owner: Option<String>,
    visit: &'a mut Visitor<'a>,
    is_visiting: bool,
    /// Whether a [fragment](Self::fragment) is being read.
    is_in_fragment: bool,
    /// The path of the archive that is being read.
    path: Vec<String>,
    /// The number of members so far, including those that could not be read.
    entries: u64,
    /// The number of `entries` that are directly in the stored file.
    direct_entries: u64,
    /// The path of the outermost container whose end is missing.
    truncated: Option<Vec<String>>,
    /// Whether some member looks encrypted.
    has_opaque_member: bool,
    /// The addresses of the members of the current archive that were opened as archives.
    opened: Vec<Range<*const u8>>,
    report: ArchiveReport,
    ledger: Ledger,
    password_search: PasswordSearch<'a>,
    uses_passwords: bool,
    /// The number of bytes that wrong [guesses](Self::guess) produced.
    misread_bytes: u64,
    /// The number of bytes of the sparse member being read that may still be data, and not holes.
    sparse_data_bytes: Option<u64>,
    /// The number of bytes in holes that were not added to the total size.
    free_hole_bytes: u64,
    unused: Vec<Content>,
    /// The total length of all buffers, whether in use or not.
    memory: Rc<Cell<usize>>,
}

impl<'a> Walker<'a> {
    pub(crate) fn new(
        stored_name: &'a str,
        options: &'a Options<'a>,
        extras: Extras<'a>,
        visit: &'a mut Visitor<'a>,
    ) -> Self {
        Self {
            stored_name,
            options,
            extras,
            limits: options.limits,
            positions: Vec::new(),
            modified_at: None,
            owner: None,
            visit,
            is_visiting: false,
            is_in_fragment: false,
            path: Vec::new(),
            entries: 0,
            direct_entries: 0,
            truncated: None,
            has_opaque_member: false,
            opened: Vec::new(),
            report: ArchiveReport::default(),
            ledger: Ledger::default(),
            password_search: PasswordSearch::new(options.passwords),
            uses_passwords: false,
            misread_bytes: 0,
            sparse_data_bytes: None,
            free_hole_bytes: 0,
            unused: Vec::new(),
            memory: Rc::default(),
        }
    }

    /// Unpacks the file. Returns the report, and whether the password list was consulted.
    ///
    /// `layout` is `None` for an oversized file that is no container.
    pub(crate) fn run(mut self, bytes: &[u8], layout: Option<&Layout<'_>>) -> (ArchiveReport, bool) {
        let result = self.open_container(bytes, layout);
        debug_assert!(result.is_ok() || !self.report.problems.is_empty(), "stopped without a reason");
        self.report_truncation(bytes);
        self.report.expanded_bytes -= self.misread_bytes;
        let (evidence, skipped) = self.ledger.finish(bytes.len() as u64);
        self.report.skipped = skipped;
        // Ordinary machines have some random data, so a complete archive records it only if it is most of the file.
        let is_opaque = self.has_opaque_member && evidence.is_some_and(EvidenceBytes::is_mostly_skipped);
        if is_opaque || !self.report.has_all_members() {
            self.report.evidence = evidence;
        }
        (self.report, self.uses_passwords)
    }

    /// Returns the last component of the current archive's path.
    pub(crate) fn archive_name(&self) -> &str {
        let path = self.path.last().map_or(self.stored_name, String::as_str);
        path.rsplit('/').next().unwrap_or(path)
    }

    /// Returns the addresses of the members of the current archive that were opened as archives, and forgets them.
    pub(crate) fn take_opened(&mut self) -> Vec<Range<*const u8>> {
        mem::take(&mut self.opened)
    }

    pub(crate) fn max_member_bytes(&self) -> u64 {
        self.options.max_member_bytes
    }

    /// Runs `work`, and gives a modification time to the members that it passes on, but not to those nested in them.
    pub(crate) fn dated<T>(&mut self, time: Option<Timestamp>, work: impl FnOnce(&mut Self) -> T) -> T {
        let outer = mem::replace(&mut self.modified_at, time);
        let result = work(self);
        self.modified_at = outer;
        result
    }

    /// Runs `work`, and gives an owner to the members that it passes on, including those nested in them.
    pub(crate) fn owned_by<T>(&mut self, owner: Option<String>, work: impl FnOnce(&mut Self) -> T) -> T {
        let outer = mem::replace(&mut self.owner, owner);
        let result = work(self);
        self.owner = outer;
        result
    }

    /// Returns whether a member of the current archive is needed; see [`Extras::wanted`].
    pub(crate) fn wants(&self, name: &str) -> bool {
        self.extras.wanted.get(self.path.len()).is_none_or(|wanted| *wanted == names::normalize(name))
    }

    /// Scans a member that is already in memory, and counts its bytes towards the unpacking limits.
    pub(crate) fn member(&mut self, name: &str, bytes: &[u8]) -> Result {
        self.inside(name, |walker| {
            walker.count(bytes.len() as u64)?;
            walker.scan(bytes)
        })
    }

    /// Like [`Self::member`], for an archive of which only pieces may be present, as in a memory image.
    ///
    /// Its readable members are scanned. Damage is expected, and is not a problem of the stored file.
    pub(crate) fn fragment(&mut self, name: &str, bytes: &[u8]) -> Result {
        let outer = mem::replace(&mut self.is_in_fragment, true);
        let result = self.member(name, bytes);
        self.is_in_fragment = outer;
        result
    }

    /// Like [`Self::member`], for an archive whose members the caller has passed on already.
    pub(crate) fn unopened_member(&mut self, name: &str, bytes: &[u8]) -> Result {
        self.inside(name, |walker| {
            walker.count(bytes.len() as u64)?;
            walker.scan_and_open(bytes, &[])
        })
    }

    /// Reads a whole member and scans it. If the member has a fault, records the fault and returns false.
    ///
    /// After a fault, such as an oversized member, `reader` may have bytes left. See [`Self::skip`].
    pub(crate) fn stream(&mut self, name: &str, reader: &mut dyn Read) -> Result<bool> {
        let content = self.read_member(reader)?;
        let is_complete = content.fault.is_none();
        self.emit(name, content)?;
        Ok(is_complete)
    }

    /// Reads a member without scanning it, and counts its bytes towards the unpacking limits. Pass the result to
    /// [`Self::emit`] or [`Self::recycle`].
    pub(crate) fn read(&mut self, reader: &mut dyn Read) -> Result<Content> {
        let mut content = self.buffer();
        let result = self.fill(&mut content, reader);
        self.finish_reading(content, result)
    }

    /// Marks `content` as incomplete if reading it ended with a fault.
    fn finish_reading(&mut self, mut content: Content, result: Result) -> Result<Content> {
        match result {
            Ok(()) => {}
            Err(Error::Stop) => return Err(Error::Stop),
            Err(Error::Fault(fault)) => self.fail(&mut content, fault),
        }
        Ok(content)
    }

    /// Returns an empty buffer for a member.
    pub(crate) fn buffer(&mut self) -> Content {
        self.unused.pop().unwrap_or_else(|| Content::new(Rc::clone(&self.memory)))
    }

    /// Appends `bytes` to a member's content and counts them towards the unpacking limits. Returns a fault if the
    /// member becomes too large.
    pub(crate) fn append(&mut self, content: &mut Content, mut bytes: &[u8]) -> Result {
        self.fill(content, &mut bytes)
    }

    /// Marks a member as incomplete.
    pub(crate) fn fail(&mut self, content: &mut Content, fault: Fault) {
        // Keep partial content for scanning only if the member is damaged. In that case, the partial content is all
        // that can be extracted.
        if fault.problem != ArchiveProblem::Damaged {
            content.clear();
        }
        content.fault = Some(fault);
    }

    /// Scans a member that has been read, and records its fault.
    pub(crate) fn emit(&mut self, name: &str, mut content: Content) -> Result {
        self.inside(name, |walker| {
            if let Some(fault) = content.fault.take() {
                walker.problem(fault);
                if content.bytes().is_empty() {
                    return Ok(());
                }
            }
            walker.scan(content.bytes())
        })?;
        self.recycle(content);
        Ok(())
    }

    /// Like [`Self::emit`], for a member that stores archives in pieces. They are opened from `joined` instead.
    pub(crate) fn emit_split(&mut self, name: &str, mut content: Content, joined: &[u8]) -> Result {
        self.inside(name, |walker| {
            if let Some(fault) = content.fault.take() {
                walker.problem(fault);
            }
            walker.scan_and_open(content.bytes(), joined)
        })
    }

    /// Keeps a buffer for a later member.
    pub(crate) fn recycle(&mut self, mut content: Content) {
        content.clear();
        self.unused.push(content);
    }

    /// Discards the rest of `reader` and returns the number of bytes discarded. The bytes count towards the unpacking
    /// limits. A read error becomes a fault.
    pub(crate) fn skip(&mut self, reader: &mut dyn Read) -> Result<u64> {
        let mut scratch = self.buffer();
        let mut total = 0;
        loop {
            let space = scratch.spare()?;
            let count = catch_panic(|| reader.read(space))? as u64;
            if count == 0 {
                self.recycle(scratch);
                return Ok(total);
            }
            self.count(count)?;
            total += count;
        }
    }

    /// Scans the data after the end of the current archive as an extra member. Does nothing if the data is all zeros.
    pub(crate) fn trailing(&mut self, bytes: &[u8]) -> Result {
        if long_pass::is_zero(bytes, self.deadline()) { Ok(()) } else { self.member(names::TRAILING_DATA, bytes) }
    }

    /// Sets the size that counts as skipped if the next member cannot be read. Without it, all bytes of the current
    /// archive count that its other members do not account for.
    pub(crate) fn declare_size(&mut self, bytes: u64) {
        self.ledger.declared = Some(bytes);
    }

    /// Records a member that cannot be read at all.
    pub(crate) fn unreadable(&mut self, name: &str, fault: Fault) -> Result {
        self.inside(name, |walker| {
            walker.problem(fault);
            Ok(())
        })
    }

    /// Records a problem of the current archive.
    pub(crate) fn problem(&mut self, Fault { problem, mut detail }: Fault) {
        if self.is_in_fragment && problem == ArchiveProblem::Damaged {
            return;
        }
        detail.truncate(detail.floor_char_boundary(MAX_DETAIL_BYTES));
        let part = Unopened { problem, member: self.path.clone(), detail };
        if problem != ArchiveProblem::ContainerBytes {
            self.ledger.add_problem(&part);
        }
        self.report.add(part);
    }

    /// Counts bytes towards the unpacking limits, and checks the deadline. Use this for output that the walker did not
    /// read itself, such as decompressed headers.
    pub(crate) fn count(&mut self, bytes: u64) -> Result {
        let total = self.report.expanded_bytes.saturating_add(bytes);
        if total > self.limits.max_total_bytes {
            self.grow_limits();
        }
        let limit = self.limits.max_total_bytes;
        self.report.expanded_bytes = total.min(limit);
        if total > limit {
            return Err(self.stop(ArchiveProblem::TotalSizeLimit, format!("more than {limit} bytes")));
        }
        self.check_deadline()
    }

    /// Returns a function that reports whether the deadline has passed. Used by decoders that can run for a long time
    /// without producing output.
    pub(crate) fn deadline(&self) -> &'a dyn Fn() -> bool {
        self.options.is_expired
    }

    pub(crate) fn check_deadline(&mut self) -> Result {
        self.report_progress();
        if (self.options.is_expired)() { Err(self.stop(ArchiveProblem::TimeLimit, String::new())) } else { Ok(()) }
    }

    /// Tries one way to decode data. `attempt` returns `None` if that way was wrong. Its output then still counts
    /// towards the unpacking limits, but is not reported as unpacked.
    pub(crate) fn guess<T>(&mut self, attempt: impl FnOnce(&mut Self) -> Result<Option<T>>) -> Result<Option<T>> {
        let real_bytes = self.report.expanded_bytes - self.misread_bytes;
        let value = attempt(self)?;
        if value.is_none() {
            self.misread_bytes = self.report.expanded_bytes - real_bytes;
        }
        Ok(value)
    }

    /// Calls `attempt` with each password until it returns `Some` or an error, starting with the password that worked
    /// last.
    ///
    /// A password outside ASCII is also tried in UTF-8 and in code pages. A format that needs Unicode should reject
    /// bytes that are not UTF-8 at once.
    ///
    /// Each top-level file has a budget for wrong guesses. Once that is spent, only the first password is tried.
    pub(crate) fn try_passwords<T>(
        &mut self,
        mut attempt: impl FnMut(&mut Self, &[u8]) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        self.uses_passwords = true;
        let mut index = 0;
        while let Some(password) = self.password_search.candidate(index) {
            self.check_deadline()?;
            if let Some(value) = self.guess(|walker| attempt(walker, &password))? {
                self.password_search.accept(&password);
                return Ok(Some(value));
            }
            index += 1;
        }
        Ok(None)
    }

    fn fill(&mut self, content: &mut Content, reader: &mut dyn Read) -> Result {
        loop {
            // Read 1 byte past the limit to detect a member that is too large.
            let allowed = (self.options.max_member_bytes - content.bytes().len() as u64).saturating_add(1);
            let space = content.spare()?;
            let length = space.len().min(to_usize(allowed));
            let count = catch_panic(|| reader.read(&mut space[..length]))?;
            if count == 0 {
                return Ok(());
            }
            content.advance(count);
            self.count_content(count as u64)?;
            self.check_size(content.bytes())?;
            self.check_memory()?;
        }
    }

    /// Checks the memory used by nested members against its limit. The check is needed because not every caller runs
    /// under an operating system memory limit.
    fn check_memory(&mut self) -> Result<(), Fault> {
        let limit = self.options.max_member_bytes.saturating_mul(2).saturating_add(EXTRA_BUFFER_BYTES);
        while self.memory.get() as u64 > limit {
            if self.unused.pop().is_none() {
                return Err(Fault::new(ArchiveProblem::MemoryLimit, format!("nested members exceed {limit} bytes")));
            }
        }
        Ok(())
    }

    fn check_size(&self, member: &[u8]) -> Result<(), Fault> {
        let limit = self.options.max_member_bytes;
        if member.len() as u64 > limit {
            return Err(Fault::too_large(limit));
        }
        Ok(())
    }

    /// Counts a member towards the member limit, and runs `work` with the current path set to that member's path.
    fn inside(&mut self, name: &str, work: impl FnOnce(&mut Self) -> Result) -> Result {
        if !self.wants(name) {
            return self.check_deadline();
        }
        if self.entries >= self.limits.max_members {
            self.grow_limits();
        }
        let limit = self.limits.max_members;
        if self.entries >= limit {
            return Err(self.stop(ArchiveProblem::MemberLimit, format!("more than {limit} members")));
        }
        self.entries += 1;
        self.direct_entries += u64::from(self.path.is_empty());
        self.check_deadline()?;
        self.path.push(names::normalize(name));
        self.ledger.enter();
        let result = work(self);
        self.path.pop();
        self.ledger.leave_to(self.path.len());
        result
    }

    /// Visits the member at the current path, and opens it if it is an archive.
    fn scan(&mut self, bytes: &[u8]) -> Result {
        self.scan_and_open(bytes, bytes)
    }

    /// Visits `bytes` as the member at the current path, and opens the archives in `container` as its content.
    fn scan_and_open(&mut self, bytes: &[u8], container: &[u8]) -> Result {
        self.ledger.set_size(bytes.len() as u64);
        if self.is_oversized(bytes) {
            return self.scan_oversized(bytes);
        }
        let found = Layout::detect(container, self.archive_name());
        if let Err(fault) = self.check_size(bytes) {
            // The member is too large to scan. It is already in memory, so it is still opened below if it is an
            // archive.
            self.problem(fault);
        } else {
            self.visit_member(bytes, found.is_some())?;
        }
        let Some(layout) = found else {
            self.weigh_if_opaque(container);
            return Ok(());
        };
        let result = self.open(&layout);
        self.opened.push(bytes.as_ptr_range());
        result
    }

    /// Counts the member at the current path, which is no archive, as skipped if it looks encrypted.
    fn weigh_if_opaque(&mut self, content: &[u8]) {
        if self.extras.wanted.is_empty() && !self.is_in_fragment && opaque::is_opaque(content, self.options) {
            self.ledger.add_fault();
            self.has_opaque_member = true;
        }
    }

    fn visit_member(&mut self, content: &[u8], is_archive: bool) -> Result {
        let (modified_at, is_oversized) = (self.modified_at, self.is_oversized(content));
        self.is_visiting = true;
        let owner = self.owner.as_deref();
        let flow = (self.visit)(Visited { path: &self.path, content, modified_at, owner, is_archive, is_oversized });
        self.is_visiting = false;
        if let ControlFlow::Break(problem) = flow {
            return Err(self.stop(problem, String::new()));
        }
        self.report.members += 1;
        Ok(())
    }

    fn open(&mut self, layout: &Layout<'_>) -> Result {
        let (depth, limit) = (self.path.len(), self.options.limits.max_depth);
        if depth >= limit as usize {
            self.problem(Fault::new(ArchiveProblem::DepthLimit, format!("the maximum is {limit}")));
            return Ok(());
        }
        let siblings = mem::take(&mut self.opened);
        let result = self.dated(None, |walker| panic::catch_unwind(AssertUnwindSafe(|| layout.unpack(walker))));
        self.opened = siblings;
        self.path.truncate(depth);
        self.ledger.leave_to(depth);
        match result {
            Ok(Err(Error::Fault(fault))) => self.problem(fault),
            Ok(result) => return result,
            // Propagate a panic from the `visit` callback, because it does not mean that the archive is damaged.
            Err(payload) if self.is_visiting => panic::resume_unwind(payload),
            Err(_) => self.problem(Fault::panicked()),
        }
        Ok(())
    }

    fn stop(&mut self, problem: ArchiveProblem, detail: String) -> Error {
        self.problem(Fault::new(problem, detail));
        Error::Stop
    }
}

//! Examines a file's content to answer an inspection request. This module parses archives and executables, so it must
//! run in the sandbox.

use std::{
    io::Write as _,
    ops::{
        ControlFlow::{Break, Continue},
        Range,
    },
    os::unix::net::UnixStream,
};

use archive::{Extras, Spill, Visited, upx};
use scanner::{
    inspector::{Details, Outcome, Report, Request},
    one_pass::OnePass,
};
use tokio::time::Instant;
use types::{ArchiveProblem, ArchiveReport, ContentEncoding, ContentHashes, Digest, FileFormat, Member};

use super::{candidates, strings};
use crate::spill::SpillFile;

/// Maximum number of listed members.
const MAX_MEMBERS: usize = 1_000;
/// Limit on the total size of the names in a list of archive members. No more members are added once the limit is
/// reached.
const MAX_NAMES_BYTES: usize = 1 << 20;

/// Answers `request`. If there is a `sink`, also writes the requested member to it.
pub(super) fn examine(bytes: &[u8], request: &Request, spill: Option<SpillFile>, sink: Option<UnixStream>) -> Outcome {
    let is_verified_by_member = request.member.is_some() && (sink.is_some() || request.is_oversized(bytes));
    let all = request.details && request.member.is_none();
    let recorded = request.recorded.filter(|hashes| !all || hashes.is_complete());
    let hashes = recorded.or_else(|| (!is_verified_by_member).then(|| OnePass::hash(bytes, all, &|| ())));
    if hashes.is_some_and(|hashes| hashes.sha256 != request.sha256) {
        return Outcome::Changed;
    }
    let examiner = Examiner { request, spill, sink, deadline: Instant::now() + request.time_limit };
    match request.member {
        Some(sha256) => examiner.find_member(bytes, sha256, &request.member_path),
        None => examiner.describe(bytes, &request.name, request.encoding, hashes),
    }
}

struct Examiner<'r> {
    request: &'r Request,
    spill: Option<SpillFile>,
    sink: Option<UnixStream>,
    deadline: Instant,
}

impl Examiner<'_> {
    /// Describes the first archive member with the given SHA-256. Members are identified by hash because their names
    /// need not be unique. The search starts with those on the path `hint`.
    fn find_member(&self, bytes: &[u8], sha256: Digest, hint: &[String]) -> Outcome {
        let mut found = None;
        let report = self.unpack(bytes, &self.request.name, self.request.encoding, hint, &mut |member| {
            let Visited { path, content, .. } = member;
            if path.len() < hint.len() || Digest::of(content) != sha256 {
                return Continue(());
            }
            if let Some(mut sink) = self.sink.as_ref() {
                let _ = sink.write_all(content); // fails if the reader has stopped, which then knows the reason
            }
            let name = path.last().and_then(|name| name.rsplit('/').next()).unwrap_or_default();
            found = Some(self.describe(content, name, ContentEncoding::default(), None));
            // `Break` needs an `ArchiveProblem`. Any value will do, because the report is discarded.
            Break(ArchiveProblem::MemberLimit)
        });
        match found {
            Some(outcome) => outcome,
            None if hint.is_empty() => Outcome::NoSuchMember(report.unwrap_or_default()),
            None => self.find_member(bytes, sha256, &[]),
        }
    }

    fn describe(
        &self,
        content: &[u8],
        name: &str,
        encoding: ContentEncoding,
        hashes: Option<ContentHashes>,
    ) -> Outcome {
        Outcome::Inspected(Box::new(Report {
            size: content.len() as u64,
            windows: self.request.windows.iter().map(|range| window(content, range).to_vec()).collect(),
            details: self.request.details.then(|| self.details(content, name, encoding, hashes)),
            format: self.request.format.then(|| self.format(content)),
            strings: self.request.strings_from.map(|offset| strings::page(content, offset)),
            candidates: self.request.candidates.map(|scope| candidates::choose(content, scope)),
            has_wanted_strings: candidates::find(content, &self.request.wanted_strings),
        }))
    }

    fn format(&self, content: &[u8]) -> FileFormat {
        if self.request.is_oversized(content) {
            let error = Some("the container is too large to describe".to_owned());
            return FileFormat { error, ..FileFormat::default() };
        }
        engine::describe(content)
    }

    fn details(&self, content: &[u8], name: &str, encoding: ContentEncoding, hashes: Option<ContentHashes>) -> Details {
        let (mut members, mut names_bytes) = (Vec::new(), 0);
        let mut left_to_skip = self.request.skipped_members;
        let mut has_more_members = false;
        let mut packed_programs = u32::from(upx::is_packed(content));
        let is_oversized = self.request.is_oversized(content);
        let mut archive = self.unpack(content, name, encoding, &[], &mut |Visited { path, content, .. }| {
            packed_programs += u32::from(upx::is_packed(content));
            if left_to_skip > 0 {
                left_to_skip -= 1;
            } else if members.len() < MAX_MEMBERS && names_bytes < MAX_NAMES_BYTES {
                names_bytes += path.iter().map(String::len).sum::<usize>();
                members.push(Member::new(path.to_vec(), content.len() as u64, Digest::of(content)));
            } else {
                has_more_members = true;
                if is_oversized {
                    return Break(ArchiveProblem::MemberLimit);
                }
            }
            Continue(())
        });
        for part in archive.iter_mut().flat_map(|report| &mut report.problems) {
            if part.problem == ArchiveProblem::MemberLimit && part.detail.is_empty() {
                part.detail.push_str("the list of a large container ends here, but scans continue");
            }
        }
        let hashes = hashes.unwrap_or_else(|| OnePass::hash(content, true, &|| ()));
        let (md5, sha1) = hashes.md5.zip(hashes.sha1).expect("all hashes are computed for details");
        Details { md5, sha1, archive, members, has_more_members, packed_programs }
    }

    /// Unpacks `bytes`. Returns `None` if unpacking is disabled or `bytes` is not an archive.
    fn unpack(
        &self,
        bytes: &[u8],
        name: &str,
        encoding: ContentEncoding,
        wanted: &[String],
        visit: &mut archive::Visitor<'_>,
    ) -> Option<ArchiveReport> {
        let options = archive::Options {
            limits: self.request.archives?,
            max_member_bytes: self.request.max_member_bytes,
            passwords: self.request.passwords.as_slice(),
            is_expired: &|| Instant::now() >= self.deadline,
        };
        let spill = self.spill.as_ref().map(|spill| spill as &dyn Spill);
        let extras = Extras { encoding, spill, progress: None, wanted };
        archive::walk(bytes, name, &options, extras, visit).map(|(report, _)| report)
    }
}

/// Returns the part of `range` that is within `content`.
fn window<'c>(content: &'c [u8], range: &Range<u64>) -> &'c [u8] {
    let clamp = |offset| usize::try_from(offset).unwrap_or(usize::MAX).min(content.len());
    content.get(clamp(range.start)..clamp(range.end)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use types::ArchiveLimits;

    use super::*;

    fn request(content: &[u8]) -> Request {
        Request {
            sha256: Digest::of(content),
            recorded: None,
            name: "sample".to_owned(),
            encoding: ContentEncoding::default(),
            member: None,
            member_path: Vec::new(),
            details: true,
            skipped_members: 0,
            format: false,
            strings_from: None,
            candidates: None,
            wanted_strings: Vec::new(),
            windows: vec![1..2, 2..9, u64::MAX - 1..u64::MAX],
            archives: Some(ArchiveLimits::DEFAULT),
            max_member_bytes: 1 << 20,
            min_free_bytes: 0,
            passwords: Arc::default(),
            time_limit: Duration::from_secs(60),
        }
    }

    fn report(content: &[u8], request: &Request) -> Report {
        match examine(content, request, None, None) {
            Outcome::Inspected(report) => *report,
            other => panic!("{other:?}"),
        }
    }

    /// Returns an `ar` archive whose members all have the same name, and contain their four-digit index.
    fn archive(members: usize) -> Vec<u8> {
        let member = |index| format!("{:<16}{:<12}{:<6}{:<6}{:<8}{:<10}`\n{index:04}", "same/", 0, 0, 0, 644, 4);
        format!("!<arch>\n{}", (0..members).map(member).collect::<String>()).into_bytes()
    }

    #[test]
    fn other_content_is_not_described() {
        assert_eq!(examine(b"abd", &request(b"abc"), None, None), Outcome::Changed);
    }

    #[test]
    fn recorded_hashes_are_used_if_they_are_complete() {
        let partial = ContentHashes::new(Digest::of(b"abc"));
        let md5 = |recorded| report(b"abc", &Request { recorded, ..request(b"abc") }).details.unwrap().md5;
        assert_eq!(md5(Some(ContentHashes { md5: Some([1; 16]), sha1: Some([2; 20]), ..partial })), [1; 16]);
        assert_eq!(md5(Some(partial))[..3], [0x90, 0x01, 0x50]);
    }

    #[test]
    fn windows_end_with_the_content() {
        assert_eq!(report(b"abc", &request(b"abc")).windows, [&b"b"[..], b"c", b""]);
    }

    #[test]
    fn decoded_member_is_found_and_not_decoded_again() {
        let (stored, encoding) = (b"\x20\0\x10abc\x03", ContentEncoding::parse("br"));
        let member = report(stored, &Request { member: Some(Digest::of(b"abc")), encoding, ..request(stored) });
        assert_eq!((member.size, member.details.unwrap().archive), (3, None));
    }

    #[test]
    fn long_member_list_is_truncated_but_counted() {
        let bytes = archive(MAX_MEMBERS + 1);
        let details = report(&bytes, &request(&bytes)).details.unwrap();
        assert_eq!((details.members.len(), details.archive.unwrap().members), (MAX_MEMBERS, MAX_MEMBERS as u64 + 1));
    }

    #[test]
    fn member_list_continues_after_the_skipped_members() {
        let bytes = archive(MAX_MEMBERS + 2);
        let page = |skipped_members| report(&bytes, &Request { skipped_members, ..request(&bytes) }).details.unwrap();
        assert!(page(1).has_more_members && !page(2).has_more_members);
        let last: Vec<_> = page(MAX_MEMBERS as u64).members.iter().map(|member| member.sha256).collect();
        assert_eq!(last, [Digest::of(b"1000"), Digest::of(b"1001")]);
    }

    #[test]
    fn member_is_found_by_hash_and_only_if_archives_are_opened() {
        let bytes = archive(3);
        let request = Request { member: Some(Digest::of(b"0002")), ..request(&bytes) };
        assert_eq!(report(&bytes, &request).windows[1], b"02");
        assert!(matches!(
            examine(&bytes, &Request { archives: None, ..request }, None, None),
            Outcome::NoSuchMember(_)
        ));
    }
}

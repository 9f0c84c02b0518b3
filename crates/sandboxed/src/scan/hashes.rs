//! Computes the hashes of files and members, and lists the members of an archive.
//!
//! [`hashing`] computes all three hashes together. Otherwise SHA-1 and SHA-256 come from AWS-LC. On CPUs without SHA
//! instructions, its assembly is 2 to 3 times as fast as the crates `sha1` and `sha2`. Neither makes system calls.

use std::{fs::File, io, os::unix::fs::FileExt as _};

use archive::Visited;
use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use corpus::{MemberBudget, MemberIdentity};
use engine::{CpuInstant, ReadBuffer, TimeLimit};
use hashing::Stitched;
use md5::{Digest as _, Md5};
use scanner::{
    one_pass::{CHUNK_BYTES, content_hashes, finish},
    wire::HashPolicy,
};
use types::{ContentHashes, Digest, FileHash};

use super::member_lanes::MemberLanes;

/// Returns the SHA-256 of `content`. It is computed only if it is not among the `known` hashes of that content.
pub(super) fn sha256(content: &[u8], known: &[FileHash]) -> Digest {
    let known = known.iter().find_map(|hash| if let FileHash::Sha256(digest) = hash { Some(*digest) } else { None });
    known.unwrap_or_else(|| {
        let mut context = Context::new(&SHA256);
        context.update(content);
        Digest::from_bytes(finish(context))
    })
}

/// Returns the SHA-256 of a file, without mapping it. `buffer` is reusable scratch space.
pub(super) fn sha256_of_file(file: &File, buffer: &mut ReadBuffer) -> io::Result<Digest> {
    let buffer = buffer.first(CHUNK_BYTES);
    let (mut context, mut offset) = (Context::new(&SHA256), 0);
    loop {
        match file.read_at(buffer, offset) {
            Ok(0) => return Ok(Digest::from_bytes(finish(context))),
            Ok(read) => {
                context.update(&buffer[..read]);
                offset += read as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

/// Adds MD5 and SHA-1 to the SHA-256 of a file and its members, as the request asks.
#[derive(Clone, Copy)]
pub(super) struct Hasher<'a> {
    pub(super) policy: HashPolicy,
    deadline: Option<CpuInstant>,
    limit: &'a TimeLimit,
    stitched: Option<Stitched>,
}

impl<'a> Hasher<'a> {
    /// Creates the hasher for a scan that starts now.
    ///
    /// Hashing may exceed the timeout by half of the margin in [`supervision::Limits::for_file_timeout`]. It is then
    /// abandoned, because a scanner that counts as hung loses the file's findings. It continues during overtime.
    pub(super) fn new(policy: HashPolicy, limit: &'a TimeLimit) -> Self {
        let timeout = limit.timeout();
        let hung_after = supervision::Limits::for_file_timeout(timeout).progress_timeout;
        Self {
            policy,
            deadline: Some(CpuInstant::now() + (timeout + hung_after) / 2),
            limit,
            stitched: Stitched::detect(),
        }
    }

    /// Returns the hasher for an oversized container, for which the supervisor allows extra time.
    pub(super) fn without_deadline(self) -> Self {
        Self { deadline: None, ..self }
    }

    /// Returns the requested hashes of `content`, and spends no extra time on those that are `known`.
    ///
    /// One pass computes them all, so that each chunk is loaded into the CPU cache once.
    pub(super) fn hashes(self, content: &[u8], known: &[FileHash], is_matched: bool) -> ContentHashes {
        let only_sha256 = || ContentHashes::new(sha256(content, known));
        if !self.policy.applies(is_matched) {
            return only_sha256();
        }
        let (mut known_md5, mut known_sha1, mut sha256) = (None, None, Some(Context::new(&SHA256)));
        for hash in known {
            match *hash {
                FileHash::Md5(md5) => known_md5 = Some(md5),
                FileHash::Sha1(sha1) => known_sha1 = Some(sha1),
                FileHash::Sha256(_) => sha256 = None,
            }
        }
        let is_abandoned = || self.deadline.is_some_and(|at| CpuInstant::now() >= at) && self.limit.is_expired();
        if let (None, Some(stitched)) = (known_md5, self.stitched) {
            return stitched.hash(content, &is_abandoned).map_or_else(only_sha256, content_hashes);
        }
        let mut md5 = known_md5.is_none().then(Md5::new);
        let mut sha1 = known_sha1.is_none().then(|| Context::new(&SHA1_FOR_LEGACY_USE_ONLY));
        for chunk in content.chunks(CHUNK_BYTES) {
            if is_abandoned() {
                (md5, sha1, known_md5, known_sha1) = (None, None, None, None);
            }
            md5.iter_mut().for_each(|md5| md5.update(chunk));
            sha1.iter_mut().chain(&mut sha256).for_each(|context| context.update(chunk));
        }
        ContentHashes {
            sha256: sha256.map_or_else(|| only_sha256().sha256, |context| Digest::from_bytes(finish(context))),
            md5: md5.map(|md5| md5.finalize().into()).or(known_md5),
            sha1: sha1.map(finish).or(known_sha1),
        }
    }
}

/// The members of one archive, up to a budget. Members with hits take precedence.
pub(super) struct MemberList {
    budget: MemberBudget,
    /// The members with hits and the others, each with its own remaining budget.
    matched: (Vec<MemberIdentity>, MemberBudget),
    others: (Vec<MemberIdentity>, MemberBudget),
}

impl MemberList {
    pub(super) fn new(budget: MemberBudget) -> Self {
        Self { budget, matched: (Vec::new(), budget), others: (Vec::new(), budget) }
    }

    /// Adds a member. Calls `hash` only if there is room for it.
    pub(super) fn add(&mut self, member: Visited<'_>, is_matched: bool, hash: impl FnOnce() -> ContentHashes) {
        let Visited { path, content, modified_at, .. } = member;
        let (members, budget) = if is_matched { &mut self.matched } else { &mut self.others };
        if budget.take(path) {
            members.push(MemberIdentity {
                path: path.to_vec(),
                size: content.len() as u64,
                hashes: hash(),
                modified_at,
            });
        }
    }

    /// Adds a member without hits, and leaves its hashes to `lanes`.
    pub(super) fn add_unhashed(&mut self, member: Visited<'_>, lanes: &mut MemberLanes) {
        let count = self.others.0.len();
        self.add(member, false, || MemberLanes::PLACEHOLDER);
        if self.others.0.len() > count {
            lanes.add(member.content, &mut self.others.0);
        }
    }

    /// Returns the members with hits, followed by the others. `lanes` may still owe some of their hashes.
    pub(super) fn finish(self, lanes: Option<&mut MemberLanes>) -> Vec<MemberIdentity> {
        let Self { mut budget, matched, mut others } = self;
        // The others keep their positions only if no member has hits.
        if let Some(lanes) = lanes
            && !matched.0.is_empty()
        {
            lanes.fill_members(&mut others.0);
        }
        // Join the lists in place, because the second can take 100 MB.
        let (mut members, matches) = (others.0, matched.0.len());
        members.extend(matched.0);
        members.rotate_right(matches);
        members.retain(|member| budget.take(&member.path));
        members
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn hashes_span_chunks_and_are_abandoned_at_the_deadline() {
        let content = vec![b'a'; 1_000_000];
        let sha256 = Digest::of(&content);
        let (ample, passed) = (TimeLimit::new(Duration::from_secs(600)), TimeLimit::new(Duration::ZERO));
        for stitched in [None, Stitched::detect()] {
            let hasher = Hasher { stitched, ..Hasher::new(HashPolicy::Always, &ample) };
            let known: Vec<_> = hasher.hashes(&content, &[], false).known().map(|hash| hash.to_string()).collect();
            assert_eq!(known[..2], ["7707d6ae4e027c70eea2a935c2296f21", "34aa973cd4c4daa4f61eeb2bdbad27316534016f"]);
            assert_eq!(known[2], sha256.to_string());
            let expired = Hasher { deadline: Some(CpuInstant::now()), limit: &passed, ..hasher };
            assert_eq!(expired.hashes(&content, &[], true), ContentHashes::new(sha256));
        }
    }

    #[test]
    fn known_hashes_are_not_computed_again() {
        let limit = TimeLimit::new(Duration::from_secs(600));
        let (digest, hasher) = (Digest::from_bytes([1; 32]), Hasher::new(HashPolicy::Always, &limit));
        let known = [FileHash::Md5([2; 16]), FileHash::Sha256(digest)];
        assert_eq!([sha256(b"abc", &known), sha256(b"abc", &known[..1])], [digest, Digest::of(b"abc")]);
        let sha1: FileHash = "a9993e364706816aba3e25717850c26c9cd0d89d".parse().unwrap();
        let hashes: Vec<_> = hasher.hashes(b"abc", &known, false).known().collect();
        assert_eq!(hashes, [known[0], sha1, known[1]]);
    }

    #[test]
    fn full_list_keeps_the_members_with_hits() {
        let mut list = MemberList::new(MemberBudget { members: 2, path_bytes: 100 });
        for (size, is_matched) in [(1, false), (2, false), (3, false), (4, true)] {
            let (path, content) = (["name".to_owned()], vec![0; size]);
            let member = Visited {
                path: &path,
                content: &content,
                modified_at: None,
                owner: None,
                is_archive: false,
                is_oversized: false,
            };
            list.add(member, is_matched, || ContentHashes::new(Digest::of(b"")));
        }
        assert_eq!(list.finish(None).iter().map(|member| member.size).collect::<Vec<_>>(), [4, 1]);
    }
}

//! Scans the members of an archive, and limits the size of the results.

use std::{
    borrow::Cow,
    cell::OnceCell,
    collections::BTreeSet,
    ops::ControlFlow::{self, Break, Continue},
};

use corpus::MemberBudget;
use engine::{FileVars, ProgramScanner, ScanError, TimeLimit};
use types::{
    ArchiveProblem, ArchiveReport, Digest, FileHash, InnerArchive, MEMBER_SEPARATOR, Member, Unopened, member_path,
};

use super::{
    estimated_hit_size,
    hashes::{self, Hasher, MemberList},
    signature::Indexer,
};
use crate::{
    Passwords, SharedBudget,
    wire::{Hit, MAX_MEMBER_HASHES, RuleFailure, Unpack, Unpacked},
};

/// Budget for the hits that one archive may report in full. A hit that does not fit keeps only its first pattern match.
const DETAILED_HIT_BYTES: usize = 8 << 20;
/// Budget for all hits in one archive, enough for about 50,000 findings. A hit that does not fit is dropped.
///
/// The limit leaves room in the scanner's reply for member hashes and lists, and for the other files in the batch.
const MAX_HIT_BYTES: usize = 32 << 20;

/// A top-level file whose archive members are to be scanned.
pub(super) struct Container<'a> {
    pub(super) path: &'a [u8],
    pub(super) owner: &'a str,
    pub(super) unpack: &'a Unpack,
    pub(super) passwords: &'a Passwords,
    pub(super) hasher: Hasher<'a>,
    /// The limit for scanning the top-level file and all its members.
    pub(super) limit: &'a TimeLimit,
}

/// The results collected so far for a top-level file and its members.
pub(super) struct Results {
    pub(super) hits: Vec<Hit>,
    pub(super) rule_failures: Vec<RuleFailure>,
    /// The units that passed the prefilter, or `None` if they are not reported.
    pub(super) candidates: Option<BTreeSet<usize>>,
}

impl Container<'_> {
    /// Scans the members of the archive in `bytes`, and appends their results to `results`. Returns `None` if `bytes`
    /// is not an archive. Also indexes the members if there is an `indexer`.
    pub(super) fn scan_members(
        &self,
        scanner: &mut ProgramScanner<'_>,
        bytes: &[u8],
        results: &mut Results,
        indexer: Option<&mut Indexer<'_>>,
    ) -> Option<Box<Unpacked>> {
        let options = archive::Options {
            limits: self.unpack.limits,
            max_member_bytes: self.unpack.max_member_bytes,
            passwords: self.passwords.as_slice(),
            is_expired: &|| self.limit.is_expired(),
        };
        let (hashes, failures, open_archives) = Default::default();
        let list = MemberList::new(MemberBudget::SCAN);
        let (detail_budget, hit_budget) = (SharedBudget::new(DETAILED_HIT_BYTES), SharedBudget::new(MAX_HIT_BYTES));
        let mut scan =
            MemberScan { container: self, results, detail_budget, hit_budget, hashes, list, failures, open_archives };
        let mut members = indexer.as_ref().map(|indexer| indexer.start_members(self.limit.timeout()));
        let mut visit = |path: &[String], content: &[u8], is_archive: bool| {
            members.iter_mut().for_each(|members| members.add(content));
            scan.visit(scanner, path, content, is_archive)
        };
        let (mut report, uses_passwords) =
            archive::unpack_stored(bytes, &file_name(self.path), self.unpack.encoding, &options, &mut visit)?;
        // The index does not depend on the rules, so their failures do not concern it.
        if let Some((indexer, members)) = indexer.zip(members) {
            indexer.members = members.finish(&report, uses_passwords);
        }
        scan.failures.problems.into_iter().for_each(|failure| report.add(failure));
        Some(Box::new(Unpacked {
            report,
            member_hashes: scan.hashes.into_iter().collect(),
            members: scan.list.finish(),
        }))
    }
}

struct MemberScan<'a> {
    container: &'a Container<'a>,
    results: &'a mut Results,
    detail_budget: SharedBudget,
    hit_budget: SharedBudget,
    hashes: BTreeSet<Digest>,
    list: MemberList,
    /// The members on which the engine failed, or whose hits were dropped.
    failures: ArchiveReport,
    /// The nested archives that are being unpacked, outermost first, each with its path.
    open_archives: Vec<(Vec<String>, InnerArchive)>,
}

impl MemberScan<'_> {
    fn visit(
        &mut self,
        scanner: &mut ProgramScanner<'_>,
        path: &[String],
        content: &[u8],
        is_archive: bool,
    ) -> ControlFlow<ArchiveProblem> {
        let Container { owner, unpack, hasher, limit, .. } = self.container;
        let computed = OnceCell::new();
        let sha256 = |known: &[FileHash]| *computed.get_or_init(|| hashes::sha256(content, known));
        if unpack.hash_members && self.hashes.len() < MAX_MEMBER_HASHES {
            self.hashes.insert(sha256(&[]));
        }

        let size = content.len() as u64;
        self.open_archives.retain(|(outer, _)| outer.len() < path.len() && path.starts_with(outer));
        let enclosing = self.open_archives.len();
        if is_archive {
            self.open_archives.push((path.to_vec(), InnerArchive { depth: path.len(), size, sha256: sha256(&[]) }));
        }
        let mut vars = FileVars::new(&member_path(self.container.path, path), size).with_owner(owner);
        if !unpack.member_enrichment.is_empty()
            && let Some(enrichment) = unpack.member_enrichment.get(&sha256(&[]))
        {
            vars = vars.with_enrichment(enrichment.into());
        }
        let scanned = scanner.scan_mem_within(content, &vars, limit);
        if let Some(candidates) = &mut self.results.candidates {
            candidates.extend(scanner.last_candidates());
        }
        let known = scanner.take_hashes();
        let is_matched = scanned.as_ref().is_ok_and(|hits| !hits.is_empty());
        if unpack.list_members.applies(is_matched) {
            let with_sha256 = || [&known[..], &[FileHash::Sha256(sha256(&known))]].concat();
            self.list.add(path, size, is_matched, || hasher.hashes(content, &with_sha256(), is_matched));
        }
        let hits = match scanned {
            Ok(hits) => hits,
            Err(ScanError::TimedOut) => return Break(ArchiveProblem::TimeLimit),
            Err(error) => {
                let problem = ArchiveProblem::ScanFailed;
                self.failures.add(Unopened { problem, member: path.to_vec(), detail: error.to_string() });
                return Continue(());
            }
        };
        if !hits.is_empty() {
            let inner_archives = self.open_archives[..enclosing].iter().map(|(_, archive)| *archive).collect();
            let member = Member { path: path.to_vec(), size, sha256: sha256(&known), inner_archives };
            hits.into_iter().for_each(|hit| self.add_hit(Hit { member: Some(Box::new(member.clone())), ..hit }, path));
        }
        let failures = scanner.take_rule_failures();
        // The archive as a whole ran out of time, so do not blame the rules that happened to be running.
        if !failures.is_empty() && limit.is_expired() {
            return Break(ArchiveProblem::TimeLimit);
        }
        failures.into_iter().for_each(|failure| self.add_rule_failure(failure.into(), path));
        Continue(())
    }

    fn add_hit(&mut self, mut hit: Hit, path: &[String]) {
        if hit.matches.len() > 1 && !self.detail_budget.take(&hit.namespace, &hit.rule, estimated_hit_size(&hit)) {
            hit.matches.truncate(1);
            hit.matches.shrink_to_fit();
            hit.truncated = true;
        }
        if self.hit_budget.take(&hit.namespace, &hit.rule, estimated_hit_size(&hit)) {
            self.results.hits.push(hit);
        } else {
            let detail = format!("the rule {} matches too many members", hit.rule);
            self.failures.add(Unopened { problem: ArchiveProblem::FindingsLimit, member: path.to_vec(), detail });
        }
    }

    fn add_rule_failure(&mut self, failure: RuleFailure, path: &[String]) {
        let known = &mut self.results.rule_failures;
        if !known.iter().any(|other| (other.part, other.unit) == (failure.part, failure.unit)) {
            let reason = format!("{} (in the member {:?})", failure.reason, path.join(MEMBER_SEPARATOR));
            known.push(RuleFailure { reason, ..failure });
        }
    }
}

/// Returns the last component of `path`, which identifies the formats that have no signature.
pub(super) fn file_name(path: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(path.rsplit(|byte| *byte == b'/').next().unwrap_or_default())
}

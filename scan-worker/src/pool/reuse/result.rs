//! Decides whether the result of scanning one file also holds for a copy. Does no I/O.
//!
//! Each unit either ran on the original, or was excluded by the prefilter:
//!
//! - A unit that ran has the same result if the copy has the same values for the variables that the unit uses.
//!   If that cannot be known, it is a *per-copy unit*, which the scanner runs again.
//! - An excluded unit stays excluded unless the copy passes a test of its path that the original failed, because
//!   preconditions have no negation.

use std::{cell::OnceCell, collections::BTreeSet};

use rules::TextVariable;
use scanner::wire::{Fingerprint, HashPolicy, Hit, MetadataValue, Unpack, Unpacked};
use types::{ContentHashes, Digest, member_path};

use super::dependencies::Uses;
use crate::pool::{FileOutcome, Program};

/// Estimated overhead of one allocation.
const ALLOCATION_BYTES: usize = 24;

/// The properties of a file and of its scan in which copies can differ.
#[derive(Clone, Debug)]
pub(super) struct FileContext {
    pub(super) path: Vec<u8>,
    pub(super) owner: Option<u32>,
    pub(super) outputs: Outputs,
}

/// The outputs that a scan must produce besides its hits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Outputs {
    pub(super) all_hashes: HashPolicy,
    pub(super) list_members: HashPolicy,
    pub(super) index_percent: Option<u8>,
}

/// The result of a complete scan, before any job's budget was applied to it.
#[derive(Debug)]
pub(in crate::pool) struct CachedResult {
    /// Identifies the corpus, the rules and the settings of the scan.
    pub(super) scope: Digest,
    pub(super) original: FileContext,
    /// The numbers of the units that must run on each copy. None of them matched the original.
    pub(super) per_copy_units: Vec<usize>,
    /// The inputs of the other units that ran on the original or its members.
    pub(super) uses: Uses,
    pub(super) fingerprint: Fingerprint,
    pub(super) hashes: ContentHashes,
    pub(super) hits: Vec<Hit>,
    pub(super) unpacked: Option<Box<Unpacked>>,
    pub(super) packed_programs: u32,
    pub(in crate::pool) signature: Vec<u8>,
    /// The estimated size in memory.
    pub(super) bytes: usize,
}

impl CachedResult {
    /// Returns the outcome for a copy. Its `size` counts as scanned only if some unit ran on it.
    pub(in crate::pool) fn outcome(&self, size: u64) -> FileOutcome {
        FileOutcome::Scanned {
            bytes: if self.per_copy_units.is_empty() { 0 } else { size },
            hashes: Some(self.hashes),
            hits: self.hits.clone(),
            rule_failures: Vec::new(),
            archive: self.unpacked.as_deref().map(|unpacked| Box::new(unpacked.clone().into())),
            packed_programs: self.packed_programs,
        }
    }

    /// Returns the part, namespace and name of each rule that matches something in only one of this result and `hits`.
    pub(super) fn differing_rules<'h>(&'h self, hits: &'h [Hit]) -> BTreeSet<(usize, &'h str, &'h str)> {
        let [cached, scanned] = [&self.hits[..], hits].map(|hits| {
            let key = |hit: &'h Hit| {
                ((hit.part, hit.namespace.as_str(), hit.rule.as_str()), hit.member.as_ref().map(|it| it.sha256))
            };
            hits.iter().map(key).collect::<BTreeSet<_>>()
        });
        cached.symmetric_difference(&scanned).map(|(rule, _)| *rule).collect()
    }
}

/// Tests cached results against one file.
pub(super) struct Matcher<'a> {
    program: &'a Program,
    copy: &'a FileContext,
    /// For each part, the tests that the file's path passes.
    passed: OnceCell<Vec<Vec<usize>>>,
    name_selects_format: OnceCell<bool>,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(program: &'a Program, copy: &'a FileContext) -> Self {
        Self { program, copy, passed: OnceCell::new(), name_selects_format: OnceCell::new() }
    }

    /// Returns whether scanning the file would give `result`, provided that it has the same content and
    /// matches no per-copy unit.
    ///
    /// A file never reuses its own result, so that a repeated scan is a real one.
    pub(super) fn accepts(&self, result: &CachedResult) -> bool {
        let (copy, CachedResult { original, uses, unpacked, .. }) = (self.copy, result);
        // A name can select a format, and names the member of a compressed file.
        let selects_format =
            || *self.name_selects_format.get_or_init(|| Unpack::depends_on_name(file_name(&copy.path)));
        let name_matters = || uses.name || unpacked.as_deref().is_some_and(Unpacked::is_archive) || selects_format();
        let owner_matters = || uses.owner || self.tests(TextVariable::Owner);
        copy.outputs == original.outputs
            && copy.path != original.path
            && (file_name(&copy.path) == file_name(&original.path) || !name_matters())
            && (copy.owner == original.owner || !owner_matters())
            && self.passes_all(self.passed.get_or_init(|| self.passed_tests(&copy.path)), &original.path)
            && unpacked.as_deref().is_none_or(|unpacked| self.accepts_members(original, unpacked))
    }

    /// Returns whether the units that were excluded for an archive's members stay excluded under the copy's path.
    fn accepts_members(&self, original: &FileContext, Unpacked { report, members, .. }: &Unpacked) -> bool {
        if !self.tests(TextVariable::FilePath) {
            return true;
        }
        members.len() as u64 == report.members
            && members.iter().all(|member| {
                let passed = self.passed_tests(&member_path(&self.copy.path, &member.path));
                self.passes_all(&passed, &member_path(&original.path, &member.path))
            })
    }

    fn tests(&self, variable: TextVariable) -> bool {
        self.program.parts.iter().any(|part| part.dependencies().tests(variable))
    }

    fn passed_tests(&self, path: &[u8]) -> Vec<Vec<usize>> {
        self.program.parts.iter().map(|part| part.dependencies().passed_tests(path)).collect()
    }

    fn passes_all(&self, tests: &[Vec<usize>], path: &[u8]) -> bool {
        self.program.parts.iter().zip(tests).all(|(part, tests)| part.dependencies().passes_all(tests, path))
    }
}

pub(super) fn file_name(path: &[u8]) -> &[u8] {
    &path[memchr::memrchr(b'/', path).map_or(0, |slash| slash + 1)..]
}

/// Estimates the memory of a [`CachedResult`] with these parts.
pub(super) fn estimated_bytes(path: &[u8], hits: &[Hit], unpacked: Option<&Unpacked>, signature: &[u8]) -> usize {
    let archive = unpacked.map_or(0, |Unpacked { members, member_hashes, report: _ }| {
        let paths: usize = members.iter().map(|member| texts_bytes(&member.path)).sum();
        size_of::<Unpacked>() + heap_bytes(members) + heap_bytes(member_hashes) + paths
    });
    let hits = heap_bytes(hits) + hits.iter().map(hit_bytes).sum::<usize>();
    size_of::<CachedResult>() + heap_bytes(path) + heap_bytes(signature) + hits + archive
}

fn hit_bytes(Hit { namespace, rule, tags, metadata, matches, member, part: _, truncated: _ }: &Hit) -> usize {
    let values = metadata.iter().map(|(name, value)| match value {
        MetadataValue::Text(text) => heap_bytes(name.as_bytes()) + heap_bytes(text.as_bytes()),
        MetadataValue::Integer(_) | MetadataValue::Boolean(_) => heap_bytes(name.as_bytes()),
    });
    let data = matches.iter().map(|found| heap_bytes(found.pattern.as_bytes()) + heap_bytes(&found.data));
    let member = member.as_deref().map(|it| size_of_val(it) + texts_bytes(&it.path) + heap_bytes(&it.inner_archives));
    let names = heap_bytes(namespace.as_bytes()) + heap_bytes(rule.as_bytes()) + texts_bytes(tags);
    names + heap_bytes(metadata) + heap_bytes(matches) + values.chain(data).chain(member).sum::<usize>()
}

fn texts_bytes(texts: &[String]) -> usize {
    heap_bytes(texts) + texts.iter().map(|text| heap_bytes(text.as_bytes())).sum::<usize>()
}

fn heap_bytes<T>(items: &[T]) -> usize {
    ALLOCATION_BYTES + size_of_val(items)
}

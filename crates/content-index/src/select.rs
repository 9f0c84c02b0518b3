//! Evaluates a query against the loaded rows of an index.

use std::collections::{BTreeMap, BTreeSet};

use prefilter::TextVariables;
use rules::{Literal, Precondition};

use crate::{
    Index, Query, ROWS, bits,
    conditions::may_satisfy,
    keys::{self, Key, scale},
    members::Layout,
    object::Record,
};

/// Number of file bytes that earn a query one step of its work budget. A step is one test of one file.
///
/// The budget stops a query from spending longer on excluding files than it would take to scan them.
const BYTES_PER_STEP: u64 = 8;
/// The fixed cost of scanning a file, as an equivalent number of scanned bytes.
const FILE_BYTES: u64 = 16 << 10;
/// Minimum work budget of a query, in steps. A step is one test of one file. Spending this budget takes about 20 ms.
const MIN_STEPS: u64 = 4 << 20;
/// Number of rows that [`Fetch::Few`] asks for per literal.
const FEW_ROWS: usize = 4;

/// Controls how many of the unloaded index rows a query asks its caller to load.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fetch {
    /// Only the rows that are most likely to exclude files. After these are loaded, the remaining rows are often
    /// unnecessary.
    Few,
    /// All rows that could exclude a file.
    All,
}

/// The result of a query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Selection {
    /// The files that may match, in ascending order. Includes every matching file, even if some rows are not loaded.
    pub candidates: Vec<usize>,
    /// The index rows to load next. Repeating the query with these rows may exclude more files.
    pub missing_rows: BTreeSet<usize>,
}

impl Index {
    /// Returns the files that may match `query`, or that have an indexed member that may. See also
    /// [`Self::lacks_members`].
    ///
    /// `texts` holds the string variables of each file. Pass an empty slice if the variables are not known.
    pub fn select(&self, query: &Query, texts: &[TextVariables<'_>], fetch: Fetch) -> Selection {
        let parts = self.archives.values().flat_map(|archive| &archive.parts);
        let mut excluded: Vec<File<'_>> = self.files.iter().flatten().chain(parts).enumerate().collect();
        let sizes = excluded.iter().map(|(_, record)| record.layout.content.size());
        let steps = sizes.map(|size| size.saturating_add(FILE_BYTES) / BYTES_PER_STEP);
        let mut evaluation = Evaluation {
            index: self,
            records: excluded.len(),
            literals: query.literals(),
            texts,
            fetch,
            keys: BTreeMap::new(),
            missing_rows: BTreeSet::new(),
            may_request: true,
            requests: 0,
            steps_left: steps.fold(MIN_STEPS, u64::saturating_add),
        };
        let mut is_candidate: Vec<_> = self.files.iter().map(Option::is_none).collect();
        for alternative in query.alternatives() {
            let mut matching = excluded.clone();
            evaluation.narrow(alternative, &mut matching);
            if !matching.is_empty() {
                matching.iter().for_each(|(_, record)| is_candidate[record.file] = true);
                excluded.retain(|(_, record)| !is_candidate[record.file]);
            }
        }
        let candidates = (0..self.files.len()).filter(|file| is_candidate[*file]).collect();
        Selection { candidates, missing_rows: evaluation.missing_rows }
    }
}

/// The record of a stored file or of a part of an archive, with a number below [`Evaluation::records`].
type File<'i> = (usize, &'i Record);

struct Evaluation<'e> {
    index: &'e Index,
    /// Number of records that the query started with.
    records: usize,
    literals: &'e [Literal],
    texts: &'e [TextVariables<'e>],
    fetch: Fetch,
    /// A cache of each literal's bitmap keys, filled on first use.
    keys: BTreeMap<u32, Vec<Key>>,
    missing_rows: BTreeSet<usize>,
    /// Whether the operand that is being evaluated may request index rows that are not loaded.
    may_request: bool,
    /// Number of times that a row was asked for.
    requests: usize,
    steps_left: u64,
}

impl Evaluation<'_> {
    /// Removes the files that certainly do not satisfy `precondition`.
    fn narrow(&mut self, precondition: &Precondition, files: &mut Vec<File<'_>>) {
        if !self.spend(files.len()) {
            return;
        }
        match precondition {
            // A name need not occur in the file as it is printed.
            Precondition::Always | Precondition::SignerName(_) => {}
            // Callers compare hashes with the stored ones, which needs no index.
            Precondition::FileHash(_) => {}
            Precondition::Never
            | Precondition::Test(_)
            | Precondition::FileType(_)
            | Precondition::Imphash(_)
            | Precondition::Text(..) => self.narrow_by_facts(precondition, files),
            Precondition::At(_, literal) => {
                self.narrow_by_facts(precondition, files);
                self.narrow_by_literal(*literal, files);
            }
            Precondition::Contains(literal) | Precondition::VersionInfo(literal) | Precondition::Exports(literal) => {
                self.narrow_by_literal(*literal, files);
            }
            Precondition::Pieces(pieces) => {
                pieces.iter().for_each(|piece| self.narrow_by_keys(&keys::of_literal(&piece.literal), files));
            }
            Precondition::All(all) => self.narrow_by_all(all, files),
            Precondition::AtLeast(count, all) => self.narrow_by_count(*count, all, files),
        }
    }

    /// Deducts one step per file from the work budget. Returns `false` if `files` is 0 or no budget remains.
    fn spend(&mut self, files: usize) -> bool {
        self.steps_left = self.steps_left.saturating_sub(files as u64);
        files > 0 && self.steps_left > 0
    }

    fn narrow_by_facts(&self, precondition: &Precondition, files: &mut Vec<File<'_>>) {
        files.retain(|(_, record)| {
            // The names of members are not stored.
            let texts = self.texts.get(record.file).filter(|_| !record.is_member);
            may_satisfy(&record.layout.content, precondition, self.literals, texts)
        });
    }

    fn narrow_by_all(&mut self, operands: &[Precondition], files: &mut Vec<File<'_>>) {
        let (facts, others): (Vec<_>, Vec<_>) = operands.iter().partition(|operand| needs_only_facts(operand));
        let (may_request, requests) = (self.may_request, self.requests);
        for operand in facts.into_iter().chain(others) {
            self.narrow(operand, files);
            // With `Fetch::Few`, request rows for only one operand, because those rows may already exclude every file.
            self.may_request &= self.fetch == Fetch::All || self.requests == requests;
        }
        self.may_request = may_request;
    }

    fn narrow_by_count(&mut self, wanted: usize, operands: &[Precondition], files: &mut Vec<File<'_>>) {
        let mut counts = vec![0; self.records];
        let (mut undecided, mut satisfying) = (files.clone(), Vec::new());
        for (operand, remaining) in operands.iter().zip((0..operands.len()).rev()) {
            satisfying.clone_from(&undecided);
            self.narrow(operand, &mut satisfying);
            satisfying.iter().for_each(|(file, _)| counts[*file] += 1);
            undecided.retain(|(file, _)| counts[*file] < wanted && counts[*file] + remaining >= wanted);
        }
        files.retain(|(file, _)| counts[*file] >= wanted);
    }

    fn narrow_by_literal(&mut self, literal: u32, files: &mut Vec<File<'_>>) {
        let keys = self.keys.remove(&literal).unwrap_or_else(|| keys::of_literal(&self.literals[literal as usize]));
        self.narrow_by_keys(&keys, files);
        self.keys.insert(literal, keys);
    }

    fn narrow_by_keys(&mut self, keys: &[Key], files: &mut Vec<File<'_>>) {
        let rows = &self.index.rows;
        for key in keys {
            if let Some(row) = &rows[key.row()]
                && self.spend(files.len())
            {
                files.retain(|(_, record)| may_have(record, *key, row));
            }
        }
        let Some(last_tier) = files.iter().map(|(_, record)| record.layout.last_tier).max() else { return };
        let missing = keys.iter().filter(|key| key.tier <= last_tier && rows[key.row()].is_none());
        let limit = match self.fetch {
            _ if !self.may_request => 0,
            Fetch::Few => FEW_ROWS,
            Fetch::All => usize::MAX,
        };
        for key in missing.take(limit) {
            self.missing_rows.insert(key.row());
            self.requests += 1;
        }
    }
}

/// Returns whether the file may contain the n-gram that `key` identifies. `row` is the index row for `key`.
fn may_have(record: &Record, key: Key, row: &[u8]) -> bool {
    let Layout { width, last_tier, .. } = record.layout;
    let column = |position| scale(position, width * ROWS) - key.row() * width;
    key.tier > last_tier || key.positions.iter().all(|position| bits::get(row, record.start + column(*position)))
}

/// Returns whether `precondition` can be evaluated from the index header alone, without loading any rows.
fn needs_only_facts(precondition: &Precondition) -> bool {
    match precondition {
        Precondition::Always
        | Precondition::Never
        | Precondition::Test(_)
        | Precondition::FileType(_)
        | Precondition::Imphash(_)
        | Precondition::SignerName(_)
        | Precondition::FileHash(_)
        | Precondition::Text(..) => true,
        Precondition::All(all) | Precondition::AtLeast(_, all) => all.iter().all(needs_only_facts),
        Precondition::Contains(_)
        | Precondition::Pieces(_)
        | Precondition::At(..)
        | Precondition::VersionInfo(_)
        | Precondition::Exports(_) => false,
    }
}

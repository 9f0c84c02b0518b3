//! Divides a version's new units into those that run now, later, or after approval. Does no I/O.

use types::MAX_WITHHELD_RULES;

use super::sample::{Sample, round};

/// The largest share of the indexed bytes that a selective rule reads: 1%, or 10% if no rule qualifies.
const SELECTIVE_SHARES: [f64; 2] = [0.01, 0.1];

/// A new unit. It has the same position as its query in the sample.
pub(super) struct Candidate {
    pub(super) rules: usize,
    /// Whether an earlier version held the unit.
    pub(super) is_held: bool,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Limits {
    pub(super) budget_bytes: Option<u64>,
    pub(super) selective_first: bool,
    /// Whether the version also has new hash rules. They skip hashed files, but only in a scan of their own.
    pub(super) has_free: bool,
    /// Whether no earlier version has scanned the corpus.
    pub(super) is_first: bool,
}

/// The positions of the candidates, by their fate.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Choice {
    pub(super) admitted: Vec<usize>,
    pub(super) deferred: Vec<usize>,
    /// Most expensive first.
    pub(super) held: Vec<usize>,
    /// Whether the whole version must wait for approval.
    pub(super) holds_all: bool,
}

/// Admits the cheapest units for as long as they fit the budget together, and holds the others.
pub(super) fn choose(sample: &Sample, candidates: &[Candidate], limits: Limits) -> Choice {
    let own_bytes: Vec<_> = (0..candidates.len()).map(|unit| sample.own_bytes(unit)).collect();
    let mut order: Vec<_> = (0..candidates.len()).collect();
    order.sort_by(|a, b| own_bytes[*a].total_cmp(&own_bytes[*b]));
    let (mut choice, mut is_read) = (Choice::default(), vec![false; sample.files.len()]);
    let mut spent = sample.unavoidable.bytes;
    for unit in order {
        let added: f64 = sample.files_of(unit).filter(|it| !is_read[*it]).map(|it| sample.files[it].bytes).sum();
        if candidates[unit].is_held || limits.budget_bytes.is_some_and(|budget| round(spent + added) > budget) {
            choice.held.push(unit);
        } else {
            sample.files_of(unit).for_each(|file| is_read[file] = true);
            spent += added;
            choice.admitted.push(unit);
        }
    }
    choice.held.reverse();

    let rules = |units: &[usize]| units.iter().map(|unit| candidates[*unit].rules).sum::<usize>();
    let indexed_bytes: f64 = sample.files.iter().map(|file| file.bytes).sum();
    let selective = |share: f64| {
        let count = choice.admitted.partition_point(|unit| own_bytes[*unit] <= share * indexed_bytes);
        (count > 0).then_some(count)
    };
    let selective = SELECTIVE_SHARES.into_iter().filter(|_| limits.selective_first).find_map(selective);
    let first = if limits.has_free { 0 } else { selective.unwrap_or(choice.admitted.len()) };
    // The first scan of a segment reads every file that lacks a hash, even without rules.
    let runs_nothing = limits.is_first && !limits.has_free && choice.admitted.is_empty();
    let fits = rules(&choice.held) + rules(&choice.admitted[first..]) <= MAX_WITHHELD_RULES;
    if !choice.held.is_empty() && (runs_nothing || rules(&choice.held) > MAX_WITHHELD_RULES) {
        choice.holds_all = true;
    } else if fits {
        choice.deferred = choice.admitted.split_off(first);
    } else if limits.has_free
        && limits.budget_bytes.is_some_and(|it| round(sample.unavoidable.bytes + indexed_bytes) > it)
    {
        // Together with the hash rules, the others would read everything.
        choice.held.extend(choice.admitted.drain(..).rev());
        choice.holds_all = true;
    }
    choice
}

#[cfg(test)]
mod tests {
    use super::{super::sample::Cost, *};

    /// Chooses among units that read these of 100 files of 10 bytes. `None` reads all files.
    fn chosen(reads: &[Option<std::ops::Range<usize>>], held: &[usize], limits: Limits) -> Choice {
        let sample = Sample {
            unavoidable: Cost { bytes: 5.0, requests: 1.0 },
            files: vec![Cost { bytes: 10.0, requests: 1.0 }; 100],
            reads: reads.iter().map(|files| files.clone().map(Vec::from_iter)).collect(),
        };
        let candidate = |unit| Candidate { rules: 1, is_held: held.contains(&unit) };
        choose(&sample, &(0..reads.len()).map(candidate).collect::<Vec<_>>(), limits)
    }

    fn budget(bytes: u64) -> Limits {
        Limits { budget_bytes: Some(bytes), ..Limits::default() }
    }

    #[test]
    fn cheapest_units_share_the_budget() {
        let reads = [None, Some(0..3), Some(0..1), Some(50..54), Some(1..3)];
        let expected = Choice { admitted: vec![2, 4, 1], held: vec![0, 3], ..Choice::default() };
        assert_eq!(chosen(&reads, &[], budget(45)), expected);
        assert_eq!(chosen(&reads, &[], budget(1_005)).held, [0; 0]);
        assert_eq!(chosen(&reads, &[2], budget(1_005)).held, [2]);
    }

    #[test]
    fn whole_version_waits_if_nothing_can_run_or_too_much_is_held() {
        assert!(!chosen(&[None], &[], budget(4)).holds_all);
        assert!(chosen(&[None], &[], Limits { is_first: true, ..budget(4) }).holds_all);
        assert!(chosen(&vec![None; MAX_WITHHELD_RULES + 1], &[], budget(4)).holds_all);
    }

    #[test]
    fn unselective_units_and_those_beside_hashes_are_deferred() {
        let limits = Limits { selective_first: true, ..Limits::default() };
        assert_eq!(chosen(&[None, Some(0..5), Some(0..1)], &[], limits).deferred, [1, 0]);
        assert_eq!(chosen(&[None, Some(0..5)], &[], limits).deferred, [0]);
        assert_eq!(chosen(&[None, Some(0..50)], &[], limits).deferred, [0; 0]);
        assert_eq!(chosen(&[Some(0..1)], &[], Limits { has_free: true, ..budget(15) }).deferred, [0]);
    }
}

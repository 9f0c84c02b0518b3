//! Decides which rules to run on each file of a segment. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use types::FileOrdinal;

/// The scanning that one ruleset of the job requires.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TargetWork {
    /// Whether this ruleset version has rule units that the previous version lacks.
    pub adds_units: bool,
    /// Files without a result from the previous ruleset version. These files must be scanned with all rules, not just
    /// the new rules.
    pub excepted: BTreeSet<FileOrdinal>,
}

/// Selects a ruleset for a scan pass, and specifies whether to run all of its rules or only the new ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PassTarget {
    /// The index of the ruleset in the job.
    pub target: usize,
    /// Whether to run all rules of the ruleset, rather than only the rules that are new in this version.
    pub full: bool,
}

/// A group of files that are all scanned with the same compiled rules.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pass {
    /// The rulesets to run, sorted by their index in the job. Empty only if the files are read just to hash or index
    /// them.
    pub pass_targets: Vec<PassTarget>,
    /// The files to scan, sorted. Never empty.
    pub files: Vec<FileOrdinal>,
}

impl Pass {
    /// Returns this pass limited to the files in `wanted`, or `None` if no files remain.
    pub fn restricted_to(&self, wanted: &BTreeSet<FileOrdinal>) -> Option<Self> {
        let files: Vec<_> = self.files.iter().copied().filter(|file| wanted.contains(file)).collect();
        (!files.is_empty()).then(|| Self { pass_targets: self.pass_targets.clone(), files })
    }
}

/// Groups a segment's files into passes: sets of files that need the same rules.
///
/// From each ruleset, a file needs only the new rules if it has a previous result, and all rules otherwise. Files that
/// need no rules are omitted. Every other file is in exactly one pass, so it is read once for all rulesets.
///
/// Runs in O(files × rulesets).
pub fn passes(files: u32, work: &[TargetWork]) -> Vec<Pass> {
    let default_targets: Vec<PassTarget> = pass_targets(work, |_| false);
    let excepted_files: BTreeSet<FileOrdinal> =
        work.iter().flat_map(|target_work| target_work.excepted.iter().copied()).collect();
    let mut by_targets: BTreeMap<Vec<PassTarget>, Vec<FileOrdinal>> = BTreeMap::new();
    let default_files: Vec<_> = (0..files).map(FileOrdinal).filter(|file| !excepted_files.contains(file)).collect();
    by_targets.insert(default_targets, default_files);
    for file in excepted_files.into_iter().filter(|file| file.0 < files) {
        let pass_targets = pass_targets(work, |target_work| target_work.excepted.contains(&file));
        by_targets.entry(pass_targets).or_default().push(file);
    }
    let mut passes: Vec<_> = by_targets
        .into_iter()
        .filter(|(pass_targets, files)| !pass_targets.is_empty() && !files.is_empty())
        .map(|(pass_targets, mut files)| {
            files.sort_unstable();
            Pass { pass_targets, files }
        })
        .collect();
    // Run the largest pass first: files without a previous result are often slow or crash scanners.
    passes.sort_by_key(|pass| std::cmp::Reverse(pass.files.len()));
    passes
}

fn pass_targets(work: &[TargetWork], full: impl Fn(&TargetWork) -> bool) -> Vec<PassTarget> {
    let pass_target = |(target, target_work): (usize, &TargetWork)| {
        let full = full(target_work);
        (full || target_work.adds_units).then_some(PassTarget { target, full })
    };
    work.iter().enumerate().filter_map(pass_target).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target_work(adds_units: bool, excepted: &[u32]) -> TargetWork {
        TargetWork { adds_units, excepted: excepted.iter().copied().map(FileOrdinal).collect() }
    }

    /// A pass as `(target, full)` pairs and file ordinals.
    type Summary = (Vec<(usize, bool)>, Vec<u32>);

    fn summary(passes: &[Pass]) -> Vec<Summary> {
        let summarize = |pass: &Pass| {
            let pass_targets =
                pass.pass_targets.iter().map(|pass_target| (pass_target.target, pass_target.full)).collect();
            (pass_targets, pass.files.iter().map(|file| file.0).collect())
        };
        passes.iter().map(summarize).collect()
    }

    #[test]
    fn all_rulesets_share_one_pass() {
        let passes = passes(3, &[target_work(true, &[]), target_work(true, &[])]);
        assert_eq!(summary(&passes), [(vec![(0, false), (1, false)], vec![0, 1, 2])]);
    }

    #[test]
    fn excepted_file_gets_full_version_only_of_its_ruleset() {
        let passes = passes(4, &[target_work(true, &[2]), target_work(true, &[])]);
        assert_eq!(
            summary(&passes),
            [(vec![(0, false), (1, false)], vec![0, 1, 3]), (vec![(0, true), (1, false)], vec![2])]
        );
    }

    #[test]
    fn a_version_that_adds_nothing_reads_only_its_excepted_files() {
        let passes = passes(4, &[target_work(false, &[1, 3])]);
        assert_eq!(summary(&passes), [(vec![(0, true)], vec![1, 3])]);
        assert_eq!(super::passes(4, &[target_work(false, &[])]), []);
    }

    #[test]
    fn a_file_is_never_in_two_passes() {
        let work = [target_work(true, &[0, 1, 2]), target_work(false, &[1, 2, 3]), target_work(true, &[2, 99])];
        let passes = passes(5, &work);
        let mut files: Vec<_> = passes.iter().flat_map(|pass| pass.files.iter().map(|file| file.0)).collect();
        files.sort_unstable();
        assert_eq!(files, [0, 1, 2, 3, 4]);
    }
}

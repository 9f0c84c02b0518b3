//! Splits a rule collection into the rules of the first hunt and those that the update adds.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use testkit::Rng;

use super::Phase;
use crate::bucket::workloads::{FIRST_RULE, NEW_RULE};
use crate::peer::rule_files;
use crate::scan::peers::Peer;
use crate::scan::ruleset::Ruleset;
use crate::scan::{SEED, concatenate, mixture};

const GENERATED_RULES: u32 = 3_000;
/// Number of the collection's rules that the update adds, besides [`NEW_RULE`].
const HELD_BACK_RULES: usize = 20;

pub(super) struct Sources {
    /// The directory that is pushed to Dragnet.
    pushed: PathBuf,
    first: PathBuf,
    update: PathBuf,
}

impl Sources {
    /// Prepares under `dir` the rules at `source`, or generated ones, that `dragnet` and all `peers` can compile.
    pub(super) fn prepare(dragnet: &Path, source: Option<&Path>, dir: &Path, peers: &[Peer]) -> Result<Self> {
        let (generated, selected) = (dir.join("generated"), dir.join("selected"));
        if source.is_none() {
            mixture::write(&generated, GENERATED_RULES)?;
        }
        concatenate::select(source.unwrap_or(&generated), &selected)?;
        Self::split(Ruleset::prepare_for(dragnet, &selected, dir.join("compiled"), peers)?.rules, dir)
    }

    /// Moves the update's rules out of `pushed`, and writes one file per phase to `dir`.
    fn split(pushed: PathBuf, dir: &Path) -> Result<Self> {
        let mut added = hold_back(rule_files(&pushed)?)?;
        let (first_marker, new_marker) = (pushed.join("marker.yar"), dir.join("marker.yar"));
        fs::write(first_marker, FIRST_RULE).context("failed to write a rule")?;
        fs::write(&new_marker, NEW_RULE).context("failed to write a rule")?;
        added.push(new_marker);

        let (first, update) = (dir.join("first.yar"), dir.join("update.yar"));
        concatenate::join(&added, &update)?;
        added.iter().try_for_each(fs::remove_file).context("failed to remove the rules of the update")?;
        concatenate::join(&rule_files(&pushed)?, &first)?;
        Ok(Self { pushed, first, update })
    }

    /// Returns a file with only the rules that `phase` adds.
    pub(super) fn added(&self, phase: Phase) -> &Path {
        match phase {
            Phase::First => &self.first,
            Phase::Update => &self.update,
        }
    }

    /// Edits the directory of rules for `phase`, as a user would, and returns its path.
    pub(super) fn stage(&self, phase: Phase) -> Result<&Path> {
        let file = self.pushed.join("update.yar");
        let edited = match phase {
            Phase::First if file.exists() => fs::remove_file(&file),
            Phase::First => Ok(()),
            Phase::Update => fs::copy(&self.update, &file).map(drop),
        };
        edited.with_context(|| format!("failed to change {}", file.display()))?;
        Ok(self.pushed.as_path())
    }
}

/// Returns the name of the rule that `phase` adds to match the marker.
pub(super) fn marker_rule(phase: Phase) -> &'static str {
    match phase {
        Phase::First => "planted",
        Phase::Update => "fresh",
    }
}

/// Selects files with [`HELD_BACK_RULES`] rules in total, in a seeded order.
fn hold_back(mut files: Vec<PathBuf>) -> Result<Vec<PathBuf>> {
    let mut random = Rng::new(SEED);
    let (mut held, mut missing) = (Vec::new(), HELD_BACK_RULES);
    while missing > 0 {
        ensure!(!files.is_empty(), "failed to select {HELD_BACK_RULES} rules to add; give --rules more small files");
        let file = files.swap_remove(usize::try_from(random.next_u64() % files.len() as u64)?);
        let names = concatenate::rule_names(&file).with_context(|| format!("failed to compile {}", file.display()))?;
        if names.len() <= missing {
            missing -= names.len();
            held.push(file);
        }
    }
    Ok(held)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn names(rules: &Path) -> BTreeSet<String> {
        rule_files(rules).unwrap().iter().flat_map(|file| concatenate::rule_names(file).unwrap()).collect()
    }

    #[test]
    fn update_adds_21_rules_in_every_round() {
        let dir = tempfile::tempdir().unwrap();
        let pushed = dir.path().join("rules");
        mixture::write(&pushed, 50).unwrap();
        let sources = Sources::split(pushed, dir.path()).unwrap();
        let [first, update] = Phase::ALL.map(|phase| names(sources.added(phase)));
        assert_eq!((first.len(), update.len()), (31, 21));
        assert!(first.is_disjoint(&update));
        assert!(first.contains(marker_rule(Phase::First)) && update.contains(marker_rule(Phase::Update)));
        for _ in 0..2 {
            assert_eq!(names(sources.stage(Phase::First).unwrap()), first);
            assert_eq!(names(sources.stage(Phase::Update).unwrap()), &first | &update);
        }
    }
}

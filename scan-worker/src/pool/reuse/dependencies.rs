//! Finds the inputs other than a file's content on which the result of a unit depends.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use engine::FileVars;
use rules::{InternalVariable, Precondition, TextVariable, Units};
use types::{Digest, Lock as _};

/// The inputs of some units, other than the content.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Uses {
    /// `filename` or `extension`.
    pub(super) name: bool,
    pub(super) owner: bool,
    /// An input that no two scans are known to share: the path, a dataset or the clock.
    pub(super) unique: bool,
}

impl Uses {
    pub(super) fn union(self, other: Self) -> Self {
        Self { name: self.name || other.name, owner: self.owner || other.owner, unique: self.unique || other.unique }
    }

    fn of_text(text: &str) -> Self {
        let mut uses = Self { unique: rules::mentions(text, &["time"]), ..Self::default() };
        for external in engine::EXTERNALS.iter().filter(|external| external.is_mentioned_in(text)) {
            match external.name {
                "file_size" | "filetype" | "md5" => {}
                "filename" | "extension" => uses.name = true,
                "owner" => uses.owner = true,
                _ => uses.unique = true,
            }
        }
        for variable in InternalVariable::ALL.into_iter().filter(|variable| rules::mentions(text, &[variable.name()])) {
            match variable {
                InternalVariable::ThorFileType => {}
                InternalVariable::Known => uses.name = true,
                InternalVariable::HostOwner => uses.owner = true,
                // The directories decide whether a name has escapes.
                InternalVariable::HostDirectory
                | InternalVariable::HostPrefix
                | InternalVariable::HostName
                | InternalVariable::HostExtension => uses.unique = true,
            }
        }
        uses
    }
}

/// The dependencies of one ruleset's units.
#[derive(Debug)]
pub(crate) struct Dependencies {
    units: Arc<Units>,
    /// The tests of string variables in all preconditions.
    tests: Vec<(TextVariable, Precondition)>,
    /// The inputs of the units that have run, by position. Most units never run.
    uses: Mutex<BTreeMap<usize, Uses>>,
}

impl Dependencies {
    pub(in crate::pool) fn new(units: Arc<Units>) -> Self {
        let mut tests = Vec::new();
        units.iter().for_each(|unit| collect_tests(&unit.precondition, &mut tests));
        Self { units, tests, uses: Mutex::default() }
    }

    pub(super) fn unit_count(&self) -> usize {
        self.units.len()
    }

    pub(super) fn digest(&self, unit: usize) -> Digest {
        self.units.get(unit).digest
    }

    /// Returns the inputs of a unit, including those of the rules that it refers to.
    pub(super) fn uses(&self, unit: usize) -> Uses {
        *self.uses.locked().entry(unit).or_insert_with(|| {
            let sources = self.units.sources_for([self.units.get(unit)]);
            sources.iter().map(|source| Uses::of_text(&source.text)).fold(Uses::default(), Uses::union)
        })
    }

    /// Returns whether the prefilter can exclude a unit because of `variable`.
    pub(super) fn tests(&self, variable: TextVariable) -> bool {
        self.tests.iter().any(|(tested, _)| *tested == variable)
    }

    /// Returns the positions of the tests that a file at `path` may pass. Tests of the owner are left out.
    pub(super) fn passed_tests(&self, path: &[u8]) -> Vec<usize> {
        if self.tests.is_empty() {
            return Vec::new();
        }
        let vars = FileVars::new(path, 0);
        (0..self.tests.len()).filter(|test| self.passes(*test, &vars)).collect()
    }

    /// Returns whether a file at `path` may pass each of the `tests`.
    pub(super) fn passes_all(&self, tests: &[usize], path: &[u8]) -> bool {
        tests.is_empty() || {
            let vars = FileVars::new(path, 0);
            tests.iter().all(|test| self.passes(*test, &vars))
        }
    }

    fn passes(&self, test: usize, vars: &FileVars) -> bool {
        let (variable, test) = &self.tests[test];
        vars.texts().may_satisfy(*variable, test, self.units.literals()) == Some(true)
    }
}

fn collect_tests(precondition: &Precondition, tests: &mut Vec<(TextVariable, Precondition)>) {
    match precondition {
        Precondition::Text(variable, test) => tests.push((*variable, Precondition::clone(test))),
        Precondition::All(all) | Precondition::AtLeast(_, all) => all.iter().for_each(|it| collect_tests(it, tests)),
        Precondition::Always
        | Precondition::Never
        | Precondition::Contains(_)
        | Precondition::Pieces(_)
        | Precondition::At(..)
        | Precondition::Test(_)
        | Precondition::FileType(_)
        | Precondition::VersionInfo(_)
        | Precondition::Imphash(_)
        | Precondition::Exports(_)
        | Precondition::SignerName(_)
        | Precondition::FileHash(_) => {}
    }
}

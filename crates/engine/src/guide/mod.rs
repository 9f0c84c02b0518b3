//! Finds where patterns may match, so that libyara need not search the file itself.
//!
//! libyara searches for atoms, which are up to 4 bytes of a pattern, and verifies the pattern at every atom that it
//! finds. Both steps are slow, and most verifications fail. A guided scan replaces the search with the prefilter's SIMD
//! searches, and skips the verifications that must fail because of the bytes around the atom. libyara still runs all
//! other verifications, in its own order, and evaluates the conditions. The results are therefore the same.

mod bytecode;
mod patterns;
mod tables;
mod verify;

use std::{cmp::Reverse, ops::ControlFlow};

use prefilter::{Locator, Observer};

use crate::{deadline::Deadline, module_fields::ModuleUsage};
pub(crate) use patterns::Patterns;
use patterns::Probe;
pub(crate) use tables::{is_supported, set_timeout};
pub(crate) use verify::scan;

/// Maximum number of occurrences per file, which take 64 MiB. libyara searches a file with more itself.
const MAX_OCCURRENCES: usize = 4 << 20;

/// Some rules of a program.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    /// The rules' numbers. [`search`] needs them in ascending order.
    pub(crate) rules: Vec<u32>,
    pub(crate) usage: ModuleUsage,
}

/// The work that libyara has to do for one program and one file.
#[derive(Debug)]
pub(crate) struct Guide {
    /// The numbers of the rules to evaluate, in ascending order.
    rules: Vec<u32>,
    /// The parts of modules that those rules read, unless the guide is exhaustive.
    pub(crate) usage: Option<ModuleUsage>,
    /// The atoms to verify, in order.
    occurrences: Vec<Occurrence>,
    /// Whether all atoms and rules count, instead of the listed ones.
    is_exhaustive: bool,
}

impl Guide {
    /// Returns a guide that skips nothing. Unlike libyara's own search, which checks its timeout once in 4,096 bytes, it
    /// can stop a slow pattern before the scanner counts as hung.
    pub(crate) fn exhaustive() -> Self {
        Self { rules: Vec::new(), usage: None, occurrences: Vec::new(), is_exhaustive: true }
    }
}

/// An occurrence of an atom. Sorting gives libyara's order, which decides between matches at the same offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Occurrence {
    /// The offset just after the atom.
    end: usize,
    atom_len: Reverse<u8>,
    /// The atom's index in libyara's match pool.
    entry: Reverse<u32>,
}

/// Searches `file` once for several programs, each given with the rules to evaluate.
///
/// Returns one guide per program, or `None` if there are too many occurrences or the deadline passes.
pub(crate) fn search(
    locator: &mut Locator,
    programs: Vec<(&Patterns, Selection)>,
    file: &[u8],
    deadline: Deadline,
) -> Option<Vec<Guide>> {
    let mut collector = Collector { file, deadline, probes: Vec::new(), guides: Vec::new(), count: 0 };
    for (program, (patterns, Selection { rules, usage })) in programs.into_iter().enumerate() {
        let mut occurrences = Vec::new();
        for probe in rules.iter().flat_map(|rule| patterns.probes(*rule)) {
            match probe.fixed_start() {
                Some(start) if probe.sequence.matches_at(file, start) => {
                    occurrences.extend(probe.atoms_at(file, start))
                }
                Some(_) => {}
                None => collector.probes.push((program, probe)),
            }
        }
        collector.guides.push(Guide { rules, usage: Some(usage), occurrences, is_exhaustive: false });
    }
    let sequences: Vec<_> = collector.probes.iter().map(|(_, probe)| &probe.sequence).collect();
    locator.find_all(&sequences, file, &mut collector).continue_value()?;
    for guide in &mut collector.guides {
        guide.occurrences.sort_unstable();
        guide.occurrences.dedup();
    }
    Some(collector.guides)
}

struct Collector<'c> {
    file: &'c [u8],
    deadline: Deadline,
    /// The probes that are searched for, each with the index of its guide.
    probes: Vec<(usize, &'c Probe)>,
    guides: Vec<Guide>,
    count: usize,
}

impl Observer for Collector<'_> {
    fn found(&mut self, sequence: usize, start: usize) -> ControlFlow<()> {
        let (guide, probe) = self.probes[sequence];
        for occurrence in probe.atoms_at(self.file, start) {
            self.guides[guide].occurrences.push(occurrence);
            self.count += 1;
        }
        if self.count < MAX_OCCURRENCES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }

    fn next_block(&mut self) -> ControlFlow<()> {
        if self.deadline.remaining().is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }
}

//! Tells the file names that a report lists from those that only label a sample beside its hash.
//!
//! Malware often takes the name of a harmless program. The hash identifies such a sample, and its name does not.

use std::mem;

use crate::Placement;

/// Maximum distance between a sample's name and its hash. Its size, type and date may come between them.
const MAX_LINES_APART: u64 = 4;

/// The rows of file names since the last hash.
#[derive(Default)]
pub(crate) struct Samples {
    hash_line: Option<u64>,
    name_line: Option<u64>,
    /// Whether the rows have a heading of their own, or follow each other.
    is_list: bool,
    /// Whether the first of the rows is near a hash.
    is_near_hash: bool,
    undecided: Vec<(String, Placement)>,
    listed: Vec<(String, Placement)>,
}

impl Samples {
    /// Takes a row with a hash. Any name in that row is a label.
    pub(crate) fn add_hash(&mut self, line: u64) {
        self.is_near_hash |= is_near(self.name_line, line);
        self.end_rows();
        self.hash_line = Some(line);
    }

    /// Takes a name from a row without a hash.
    pub(crate) fn add_name(&mut self, line: u64, name: String, placement: Placement) {
        match self.name_line {
            Some(last) if last == line => {}
            // An empty line may separate the rows of a list.
            Some(last) if last.abs_diff(line) <= 2 => self.is_list = true,
            Some(_) => self.end_rows(),
            None => self.is_near_hash = is_near(self.hash_line, line),
        }
        self.name_line = Some(line);
        self.undecided.push((name, placement));
    }

    /// Takes a heading for a list of files.
    pub(crate) fn start_list(&mut self) {
        self.end_rows();
        self.is_list = true;
    }

    /// Returns the names that are listed in their own right, with the placements of their rows.
    pub(crate) fn finish(mut self) -> Vec<(String, Placement)> {
        self.end_rows();
        self.listed
    }

    fn end_rows(&mut self) {
        let Self { is_list, is_near_hash, undecided, listed, .. } = mem::take(self);
        self.listed = listed;
        if is_list || !is_near_hash {
            self.listed.extend(undecided);
        }
    }
}

fn is_near(earlier: Option<u64>, line: u64) -> bool {
    earlier.is_some_and(|earlier| earlier.abs_diff(line) <= MAX_LINES_APART)
}

//! Tells the file names that a report lists from those that only label a sample beside its hash.
//!
//! Malware often takes the name of a harmless program. The hash identifies such a sample, and its name does not.

use std::mem;

use crate::Placement;

/// Maximum distance between a sample's name and its hash. Its size, type and date may come between them.
const MAX_LINES_APART: u64 = 4;
/// Minimum number of labels that make a file without prose a table of samples, rather than a short list of mixed values.
const MIN_LABELS: usize = 3;

/// An occurrence of a file name.
pub(crate) struct Name {
    /// The name in ASCII lower case.
    pub(crate) value: String,
    pub(crate) placement: Placement,
    pub(crate) is_in_report: bool,
}

/// The file names of one part of a document.
#[derive(Default)]
pub(crate) struct Samples {
    rows: Rows,
    listed: Vec<Name>,
    /// The first [`MIN_LABELS`] distinct labels outside a report.
    labels: Vec<Name>,
}

/// The rows of file names since the last hash.
#[derive(Default)]
struct Rows {
    hash_line: Option<u64>,
    name_line: Option<u64>,
    /// Whether the rows have a heading of their own, or follow each other.
    is_list: bool,
    /// Whether the first of the rows is near a hash.
    is_near_hash: bool,
    undecided: Vec<Name>,
}

impl Samples {
    /// Takes a row with a hash.
    pub(crate) fn add_hash(&mut self, line: u64) {
        self.rows.is_near_hash |= is_near(self.rows.name_line, line);
        self.end_rows();
        self.rows.hash_line = Some(line);
    }

    /// Takes a name that labels a sample, as any name in a row with a hash does.
    pub(crate) fn add_label(&mut self, name: Name) {
        if name.is_in_report || self.labels.len() == MIN_LABELS {
            return;
        }
        match self.labels.iter_mut().find(|label| label.value == name.value) {
            Some(label) => label.placement = label.placement.max(name.placement),
            None => self.labels.push(name),
        }
    }

    /// Takes a name from a row without a hash.
    pub(crate) fn add_name(&mut self, line: u64, name: Name) {
        match self.rows.name_line {
            Some(last) if last == line => {}
            // An empty line may separate the rows of a list.
            Some(last) if last.abs_diff(line) <= 2 => self.rows.is_list = true,
            Some(_) => self.end_rows(),
            None => self.rows.is_near_hash = is_near(self.rows.hash_line, line),
        }
        self.rows.name_line = Some(line);
        self.rows.undecided.push(name);
    }

    /// Takes a heading for a list of files.
    pub(crate) fn start_list(&mut self) {
        self.end_rows();
        self.rows.is_list = true;
    }

    /// Returns the names that are listed in their own right.
    pub(crate) fn finish(mut self) -> Vec<Name> {
        self.end_rows();
        if self.labels.len() < MIN_LABELS {
            self.listed.append(&mut self.labels);
        }
        self.listed
    }

    fn end_rows(&mut self) {
        let Rows { is_list, is_near_hash, undecided, .. } = mem::take(&mut self.rows);
        if is_list || !is_near_hash {
            self.listed.extend(undecided);
        } else {
            for name in undecided {
                self.add_label(name);
            }
        }
    }
}

fn is_near(earlier: Option<u64>, line: u64) -> bool {
    earlier.is_some_and(|earlier| earlier.abs_diff(line) <= MAX_LINES_APART)
}

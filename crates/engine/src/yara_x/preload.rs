//! Prepares YARA-X programs for the units that earlier scans needed.
//!
//! Compiling units as files need them yields many small programs, each of which is another pass over a file. With a
//! list of likely units, a scanner starts with one program per class instead, and can load it rather than compile it.

use rules::SearchMethod;
use serde::{Deserialize, Serialize};

use super::Placement;
use crate::{Program, groups::Class};

/// Maximum size of a program that is saved, so that those of all 4 classes fit in a scanner's reply.
const MAX_SAVED_BYTES: usize = 16 << 20;

/// The units to prepare before the first file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Preload {
    /// Unit numbers in ascending order. They affect only speed.
    pub units: Vec<usize>,
    /// The result of an earlier [`Program::preload`] for the same rules. It is trusted like the rules themselves.
    pub programs: Vec<SavedProgram>,
}

/// A serialized YARA-X program.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedProgram {
    units: Vec<usize>,
    /// The ruleset's search method, if the program depends on it. Determining it takes a compilation.
    method: Option<SearchMethod>,
    #[serde(with = "rules::as_bytes")]
    bytes: Vec<u8>,
}

impl Program {
    /// Loads or compiles programs for the listed YARA-X units of the first part. Returns those that had no saved form.
    pub fn preload(&self, preload: &Preload) -> Vec<SavedProgram> {
        let Some(method) = self.search_methods.first() else { return Vec::new() };
        if let Some(saved) = preload.programs.iter().find_map(|saved| saved.method) {
            method.get_or_init(|| saved);
        }
        let is_listed = |unit: &usize| self.part_of(*unit) == 0 && preload.units.binary_search(unit).is_ok();
        // YARA-X evaluates every unit of a program, so a long loop would also run on the files that the prefilter
        // excludes.
        let has_range_loop = |text: &str| rules::mentions(text, &["for"]) && text.contains("..");
        let listed = self.yara_x_units.iter().copied().filter(is_listed);
        let units: Vec<_> = listed.filter(|unit| !has_range_loop(&self.source_of(*unit).text)).collect();
        // The units of one part need at most one placement, which suits the others too.
        let mut placements = units.iter().map(|unit| self.describe(*unit).0.placement);
        let placement = placements.find(|it| *it != Placement::Anywhere).unwrap_or(Placement::Anywhere);
        let groups = self.groups.assign(&units, |unit| {
            let (class, bytes) = self.describe(unit);
            (Class { placement, ..class }, bytes)
        });
        let prepare = |units: &[usize]| {
            let saved = preload.programs.iter().find(|saved| saved.units == units).map(|saved| &saved.bytes[..]);
            // The first file that needs a program reports its failure.
            let compiled = self.load_yara_x_program(units, saved).ok().filter(|_| saved.is_none())?;
            let bytes = compiled.serialize().filter(|bytes| bytes.len() <= MAX_SAVED_BYTES)?;
            Some(SavedProgram { units: units.to_vec(), method: method.get().copied(), bytes })
        };
        groups.iter().filter_map(|group| prepare(&group.units)).collect()
    }
}

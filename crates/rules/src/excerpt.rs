//! Reduces a ruleset version to some of its units, so that later steps cost only what those units hold.

use std::borrow::Cow;

use types::{RulesetArtifact, RulesetSource, UnitSource};

use crate::units::{Selection, by_source};

/// Returns an artifact with only the `wanted` units of the valid `artifact`, and only their text. Parses nothing.
///
/// The units keep their digests, and give the same text to compile.
pub fn excerpt<'a>(artifact: &'a RulesetArtifact, wanted: &[&UnitSource]) -> Cow<'a, RulesetArtifact> {
    if wanted.len() == artifact.units.len() {
        return Cow::Borrowed(artifact);
    }
    let (mut sources, mut units) = (Vec::new(), Vec::new());
    for ((original, wanted), source) in by_source(wanted.iter().copied()).into_iter().zip(0_u32..) {
        let RulesetSource { namespace, text } = &artifact.sources[original as usize];
        let mut selection = Selection::default();
        wanted.iter().for_each(|unit| selection.add(&unit.ranges));
        sources.push(RulesetSource { namespace: namespace.clone(), text: selection.extract(text) });
        let relocate = relocation(selection.pieces());
        for unit in wanted {
            let ranges = unit.ranges.iter().copied().map(&relocate).collect();
            units.push(UnitSource { source, ranges, ..unit.clone() });
        }
    }
    units.sort_by_key(|unit| unit.digest);
    let RulesetArtifact { format, engine, conventions, .. } = *artifact;
    Cow::Owned(RulesetArtifact { format, conventions, ..RulesetArtifact::new(engine, sources, units) })
}

/// Returns a function that maps a range within `pieces` to its place once they are joined with line feeds. Without
/// pieces, ranges stay in place.
fn relocation(pieces: Vec<(u32, u32)>) -> impl Fn((u32, u32)) -> (u32, u32) {
    // The start of each piece, and the distance by which it moves.
    let (mut shifts, mut length) = (Vec::<(u32, u32)>::new(), 0);
    for (start, end) in pieces {
        shifts.push((start, start - length));
        length += end - start + 1;
    }
    move |(start, end)| {
        let started = &shifts[..shifts.partition_point(|(piece, _)| *piece <= start)];
        let shift = started.last().map_or(0, |(_, shift)| *shift);
        (start - shift, end - shift)
    }
}

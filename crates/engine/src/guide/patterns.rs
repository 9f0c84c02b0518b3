//! Describes the bytes that must surround each atom for its verification to succeed.

use std::{cmp::Reverse, collections::HashMap, rc::Rc};

use prefilter::{ByteSet, Sequence};

use super::{
    Occurrence,
    bytecode::Code,
    tables::{self, Atom, MAX_ATOM_LEN, Tables},
};
use crate::Compiled;

/// Maximum number of characters to describe on each side of an atom.
const CONTEXT: usize = 24;
const _: () = assert!(4 * CONTEXT + MAX_ATOM_LEN <= Sequence::MAX_LEN, "wide characters take 2 bytes");

/// The probes for all rules of a program.
#[derive(Debug)]
pub(crate) struct Patterns {
    /// Rule numbers by libyara's namespace and the rule's name.
    numbers: HashMap<String, HashMap<String, u32>>,
    /// Indexed by rule number.
    probes: Vec<Vec<Probe>>,
}

/// A sequence to search for, and the atoms that it can contain.
#[derive(Debug)]
pub(super) struct Probe {
    pub(super) sequence: Sequence,
    /// The offset in the sequence just after the atom.
    atom_end: usize,
    atom_len: u8,
    /// Each atom's bytes and index in the match pool, sorted.
    atoms: Rc<[([u8; MAX_ATOM_LEN], u32)]>,
    /// The only offset at which the sequence matters, if the condition has nothing but `$a at 100` for the pattern.
    fixed_start: Option<usize>,
}

impl Patterns {
    /// Analyses a program. Returns `None` if libyara's tables cannot be read.
    pub(crate) fn new(compiled: &Compiled) -> Option<Self> {
        let scanner = compiled.scanner().ok()?;
        let tables = Tables::of(scanner.raw())?;
        let mut numbers: HashMap<String, HashMap<_, _>> = HashMap::new();
        for ((namespace, name), number) in tables.rule_names().zip(0..) {
            let in_namespace = numbers.entry(namespace.to_str().ok()?.to_owned()).or_default();
            in_namespace.insert(name.to_str().ok()?.to_owned(), number);
        }
        let mut probes: Vec<_> = std::iter::repeat_with(Vec::new).take(tables.rule_count()).collect();
        let mut atoms = tables.atoms()?;
        atoms.sort_unstable_by_key(|atom| (site(atom), atom.bytes));
        for atoms in atoms.chunk_by(|one, other| site(one) == site(other)) {
            probes.get_mut(atoms[0].pattern.rule_idx as usize)?.extend(probes_for(atoms)?);
        }
        Some(Self { numbers, probes })
    }

    pub(crate) fn rule_number(&self, namespace: &str, name: &str) -> Option<u32> {
        self.numbers.get(namespace)?.get(name).copied()
    }

    pub(super) fn probes(&self, rule: u32) -> &[Probe] {
        &self.probes[rule as usize]
    }
}

impl Probe {
    pub(super) fn fixed_start(&self) -> Option<usize> {
        self.fixed_start
    }

    /// Returns the atoms in an occurrence of the sequence at offset `start`.
    #[inline]
    pub(super) fn atoms_at(&self, file: &[u8], start: usize) -> impl Iterator<Item = Occurrence> {
        let (end, len) = (start + self.atom_end, usize::from(self.atom_len));
        let bytes = std::array::from_fn(|at| if at < len { file[end - len + at] } else { 0 });
        let from_first = &self.atoms[self.atoms.partition_point(|(atom, _)| *atom < bytes)..];
        let equal = from_first.iter().take_while(move |(atom, _)| *atom == bytes);
        equal.map(move |(_, entry)| Occurrence { end, atom_len: Reverse(self.atom_len), entry: Reverse(*entry) })
    }
}

/// Identifies a place in a pattern. Its atoms differ only in case or in the value of a wildcard, and share their probes.
fn site(atom: &Atom<'_>) -> impl Ord + use<> {
    let start = |code: Option<Code<'_>>| code.map(|code| code.start);
    // The 256 keys of an `xor` pattern would add up to a probe that accepts any bytes.
    let xor_variant = (atom.pattern.flags & tables::XOR != 0).then_some(atom.entry);
    (atom.pattern.idx, start(atom.forward), start(atom.backward), atom.backtrack, atom.len, xor_variant)
}

/// Returns one probe for each encoding in which a site's atoms can lead to a match.
fn probes_for(atoms: &[Atom<'_>]) -> Option<Vec<Probe>> {
    let first = &atoms[0];
    let (backtrack, atom_len) = (usize::from(first.backtrack), usize::from(first.len));
    let atom_start = backtrack.checked_sub(atom_len)?;
    let shared: Rc<[_]> = atoms.iter().map(|atom| (atom.bytes, atom.entry)).collect();
    let probe = |Window { mut sets, start }: Window| {
        // Every verification needs at least one byte.
        let atom_end = backtrack.checked_add_signed(-start)?;
        sets.resize(sets.len().max(atom_end).max(1), ByteSet::ALL);
        for (at, set) in sets[atom_end - atom_len..atom_end].iter_mut().enumerate() {
            *set = *set & atoms.iter().map(|atom| atom.bytes[at]).collect();
        }
        let fixed_start = match first.pattern.flags & tables::FIXED_OFFSET {
            0 => None,
            _ => Some(usize::try_from(first.pattern.fixed_offset).ok()?.checked_add_signed(start)?),
        };
        let sequence = (!sets.iter().any(ByteSet::is_empty)).then(|| Sequence::new(&sets))?;
        Some(Probe { sequence, atom_end, atom_len: first.len, atoms: Rc::clone(&shared), fixed_start })
    };
    Some(windows(first, atom_start)?.into_iter().filter_map(probe).collect())
}

/// The allowed values of consecutive bytes, from at or before an atom.
struct Window {
    sets: Vec<ByteSet>,
    /// The offset of the first byte from where libyara starts to verify.
    start: isize,
}

/// Returns a window for each encoding that libyara tries when it verifies `atom`. It tries all of a pattern's encodings,
/// whichever the atom came from.
fn windows(atom: &Atom<'_>, atom_start: usize) -> Option<Vec<Window>> {
    let has = |flags: u32| atom.pattern.flags & flags != 0;
    if has(tables::LITERAL) && has(tables::FITS_IN_ATOM | tables::XOR) {
        return Some(vec![Window { sets: Vec::new(), start: atom_start.cast_signed() }]);
    }
    let is_narrow = has(tables::ASCII) || has(tables::BASE64) && !has(tables::LITERAL);
    let widths = [is_narrow.then_some(1), has(tables::WIDE).then_some(2)].into_iter().flatten();
    let ignore_case = has(tables::NO_CASE);
    if has(tables::LITERAL) {
        let set = |byte: &u8| if ignore_case { ByteSet::of(*byte).ignoring_case() } else { ByteSet::of(*byte) };
        let start = atom_start.saturating_sub(CONTEXT);
        let sets = |width| encode(atom.literal.iter().map(set), width).skip(start).take(2 * CONTEXT).collect();
        return Some(widths.map(|width| Window { sets: sets(width), start: start.cast_signed() }).collect());
    }
    // Bytecode starts at the atom.
    let forward = atom.forward.filter(|_| atom_start == 0)?.first_characters(ignore_case, CONTEXT);
    let backward = atom.backward.map(|code| code.first_characters(ignore_case, CONTEXT)).unwrap_or_default();
    let sets = |width| encode(backward.iter().rev().chain(&forward).copied(), width).collect();
    Some(widths.map(|width| Window { sets: sets(width), start: -(backward.len() * width).cast_signed() }).collect())
}

/// Encodes each character as `width` bytes, of which all but the first are zero.
fn encode(characters: impl Iterator<Item = ByteSet>, width: usize) -> impl Iterator<Item = ByteSet> {
    characters.flat_map(move |set| [set, ByteSet::of(0)].into_iter().take(width))
}

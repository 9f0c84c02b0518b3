//! Joins the hashes that wrap in a cell, in a paragraph or at the end of a page.
//!
//! Lines are joined if all but the last are full, and their digits add up to a hash. A line that is a hash by itself
//! needs more evidence, because a SHA-256 in two equal lines looks like two MD5s.

use std::{collections::BTreeMap, mem};

use super::{Fragment, Guesses, move_start};
use crate::hex::{self, MAX_DIGITS, is_hash_length};

/// Number of fragments that are searched for the next line of a cell, and of labels for a hash's kind.
const WINDOW: usize = 32;
/// A line whose distance exceeds that of its neighbours by this much starts a new row.
const ROW_PADDING: f64 = 0.1;
/// A line is full if it ends this close to the end of the widest.
const FULL: f64 = 1.0;
/// A hexadecimal word of this length is not a number, a date or a word.
const UNMISTAKABLE_DIGITS: usize = 12;

/// The hexadecimal digits at the start or at the end of a fragment.
#[derive(Clone, Copy)]
struct Piece {
    fragment: usize,
    digits: usize,
}

/// Pieces in consecutive, evenly spaced lines. Only the first may have text before it, and only the last after it.
type Chain = Vec<Piece>;

/// A fragment that names kinds of hashes, with their lengths.
type Label = (usize, Vec<usize>);

enum Decision {
    Join,
    Keep,
    Both,
}

pub(super) fn join(fragments: &mut [Fragment], guesses: &mut Guesses) {
    let labels = fragments.iter().map(|fragment| hex::named_lengths(&fragment.text)).enumerate();
    let labels: Vec<Label> = labels.filter(|(_, lengths)| !lengths.is_empty()).collect();
    let mut chains = find_chains(fragments);
    continue_on_next_page(fragments, &labels, &mut chains);
    for chain in chains {
        let mut rest = &chain[..];
        while rest.len() > 1 {
            let expected = expected_digits(fragments, &labels, rest[0].fragment);
            let pieces = &rest[..count_pieces(fragments, rest, expected)];
            let decision = decide(pieces, expected, pieces.len() == chain.len());
            rest = &rest[apply(fragments, pieces, &decision, guesses)..];
        }
    }
}

/// Carries out a decision, and returns the number of pieces that are done.
fn apply(fragments: &mut [Fragment], pieces: &[Piece], decision: &Decision, guesses: &mut Guesses) -> usize {
    let first = pieces[0].fragment;
    match decision {
        Decision::Keep => return 1,
        Decision::Join => pieces[1..].iter().for_each(|it| move_start(fragments, it.fragment, it.digits, first)),
        Decision::Both => {
            let later = pieces[1..].iter().map(|piece| &fragments[piece.fragment].text[..piece.digits]);
            let hash = [hex::last_word(&fragments[first].text)].into_iter().chain(later).collect();
            guesses.entry(fragments[first].page).or_default().push(hash);
        }
    }
    pieces.len()
}

fn find_chains(fragments: &[Fragment]) -> Vec<Chain> {
    let (mut chains, mut is_linked) = (Vec::new(), vec![false; fragments.len()]);
    for (start, fragment) in fragments.iter().enumerate() {
        let word = hex::last_word(&fragment.text);
        if !hex::is_hex(word) || (is_linked[start] && word == fragment.text) {
            continue;
        }
        let mut last = Piece { fragment: start, digits: word.len() };
        let mut chain = vec![last];
        while let Some(next) = next_piece(fragments, last).filter(|next| !is_linked[next.fragment]) {
            is_linked[next.fragment] = true;
            chain.push(next);
            if next.digits < fragments[next.fragment].text.len() {
                break;
            }
            last = next;
        }
        chains.extend(split_rows(fragments, &chain));
    }
    chains
}

/// Returns the piece that starts the next line of a cell or a paragraph.
fn next_piece(fragments: &[Fragment], piece: Piece) -> Option<Piece> {
    let upper = &fragments[piece.fragment];
    let later = || fragments.iter().enumerate().skip(piece.fragment + 1);
    let in_cell = later().take(WINDOW).find(|(_, lower)| upper.precedes(lower) && upper.overlaps(lower));
    // The next line of a paragraph starts at its left edge. So does the next row of a table, after a whole hash.
    let in_paragraph = later().next().filter(|(_, lower)| {
        let is_whole = is_hash_length(piece.digits) || hex::is_hash(hex::first_word(&lower.text));
        upper.precedes(lower) && lower.left < upper.left && !is_whole
    });
    in_cell.into_iter().chain(in_paragraph).find_map(|(index, lower)| {
        let word = hex::first_word(&lower.text);
        hex::is_hex(word).then_some(Piece { fragment: index, digits: word.len() })
    })
}

/// Splits a chain where its lines are further apart than before or after.
fn split_rows(fragments: &[Fragment], chain: &[Piece]) -> Vec<Chain> {
    let pitch = |(upper, lower): (&Piece, &Piece)| {
        let upper = &fragments[upper.fragment];
        (fragments[lower.fragment].top - upper.top) / upper.size
    };
    let pitches: Vec<_> = chain.iter().zip(&chain[1..]).map(pitch).collect();
    let (mut rows, mut row) = (Vec::new(), vec![chain[0]]);
    for (index, pitch) in pitches.iter().enumerate() {
        let neighbours = &pitches[index.saturating_sub(1)..pitches.len().min(index + 2)];
        if neighbours.iter().any(|other| pitch - other > ROW_PADDING) {
            rows.push(mem::take(&mut row));
        }
        row.push(chain[index + 1]);
    }
    rows.push(row);
    rows
}

/// Appends the first chain of a column to that column's last chain on the previous page, if they form one hash.
fn continue_on_next_page(fragments: &[Fragment], labels: &[Label], chains: &mut [Chain]) {
    let is_whole = |piece: &Piece| fragments[piece.fragment].text.len() == piece.digits;
    let mut last_in_column = BTreeMap::<(usize, u64), usize>::new();
    for index in 0..chains.len() {
        let start = chains[index][0];
        let (page, column) = (fragments[start.fragment].page, fragments[start.fragment].column());
        if !is_whole(&start) || last_in_column.insert((page, column), index).is_some() {
            continue;
        }
        let Some(&earlier) = last_in_column.get(&(page.wrapping_sub(1), column)) else { continue };
        let (before, after) = (total(&chains[earlier]), total(&chains[index]));
        let is_labelled = expected_digits(fragments, labels, start.fragment) == Some(before + after);
        let are_hashes = is_hash_length(before) && is_hash_length(after);
        if chains[earlier].last().is_some_and(is_whole)
            && is_hash_length(before + after)
            && (is_labelled || !are_hashes)
        {
            let pieces = mem::take(&mut chains[index]);
            chains[earlier].extend(pieces);
        }
    }
}

/// Returns the length that the label before a fragment in its row gives, or else the last label above it.
fn expected_digits(fragments: &[Fragment], labels: &[Label], index: usize) -> Option<usize> {
    let value = &fragments[index];
    let earlier = || labels[..labels.partition_point(|(label, _)| *label <= index)].iter().rev().take(WINDOW);
    let is_in_row = |label: &Fragment| label.page == value.page && (label.top - value.top).abs() < value.size;
    let in_row = earlier().find(|(label, _)| is_in_row(&fragments[*label]));
    let (_, lengths) = in_row.or_else(|| earlier().find(|(label, _)| fragments[*label].overlaps(value)))?;
    if let [digits] = lengths[..] { Some(digits) } else { None }
}

/// Returns the number of pieces at the start of `chain` that may form a hash, or 1.
fn count_pieces(fragments: &[Fragment], chain: &[Piece], expected: Option<usize>) -> usize {
    let fits = |count: &usize| {
        let lines = || chain[..*count].iter().map(|piece| &fragments[piece.fragment]);
        let margin = lines().map(|line| line.right).fold(f64::NEG_INFINITY, f64::max);
        is_hash_length(total(&chain[..*count]))
            && lines().take(count - 1).all(|line| margin - line.right < FULL * line.size)
    };
    let counts = (2..=chain.len()).take_while(|count| total(&chain[..*count]) <= MAX_DIGITS);
    let counts: Vec<_> = counts.filter(fits).collect();
    let Some(&longest) = counts.last() else { return 1 };
    // Only a label tells 4 lines of 16 digits from 2 pairs of them.
    let is_even = chain[longest - 1].digits == chain[0].digits;
    counts.into_iter().find(|count| is_even && Some(total(&chain[..*count])) == expected).unwrap_or(longest)
}

/// Decides about pieces that add up to a hash. `is_isolated` means that no other piece is directly above or below.
fn decide(pieces: &[Piece], expected: Option<usize>, is_isolated: bool) -> Decision {
    let (hashes, others): (Vec<usize>, Vec<usize>) =
        pieces.iter().map(|piece| piece.digits).partition(|digits| is_hash_length(*digits));
    let is_labelled = expected == Some(total(pieces));
    if pieces.len() == 1 {
        Decision::Keep
    } else if hashes.is_empty()
        || others.iter().any(|digits| *digits >= UNMISTAKABLE_DIGITS)
        || (is_labelled && (is_isolated || !others.is_empty()))
    {
        Decision::Join
    } else if expected == Some(hashes[0]) || (others.is_empty() && !is_isolated && !is_labelled) {
        Decision::Keep
    } else {
        Decision::Both
    }
}

fn total(pieces: &[Piece]) -> usize {
    pieces.iter().map(|piece| piece.digits).sum()
}

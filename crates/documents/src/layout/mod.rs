//! Turns positioned glyphs into lines of text, with one row of a table in each line.
//!
//! Text stays in the order in which it was drawn, which keeps the columns of a page apart. `hashes` and `addresses`
//! join the values that wrap. All distances are in em, and each step looks at a bounded number of neighbours.

mod addresses;
mod hashes;
mod margins;

use std::collections::BTreeMap;

use crate::hex;

/// A wider gap between two glyphs is a space.
const SPACE: f64 = 0.15;
/// A wider gap may separate two cells, and starts a new fragment.
const FRAGMENT_GAP: f64 = 0.3;
/// A wider gap is written as a tab, also between words that are not hashes.
const CELL_GAP: f64 = 1.0;
/// Minimum advance of the glyphs of a monospaced font.
const MONOSPACED: f64 = 0.58;
/// Baselines that are closer belong to the same row, although cells may be centred vertically.
const SAME_ROW: f64 = 0.75;
/// Maximum distance between the baselines of two lines in one paragraph or cell.
const MAX_PITCH: f64 = 2.0;
/// Maximum number of lines in a cell. Text that starts beside more lines is another column of the page.
const MAX_CELL_LINES: usize = 8;

/// A glyph, in coordinates that follow the direction of its text. `y` is the baseline, and grows downwards.
pub(crate) struct Glyph<'a> {
    pub(crate) text: &'a str,
    pub(crate) x: f64,
    pub(crate) y: f64,
    pub(crate) advance: f64,
    pub(crate) size: f64,
    /// The direction of the text, in radians.
    pub(crate) angle: f64,
}

/// Consecutive glyphs on one baseline.
pub(crate) struct Fragment {
    pub(crate) text: String,
    /// The baseline.
    pub(crate) top: f64,
    /// Whether the fragment is where a page has its header or footer.
    pub(crate) is_in_margin: bool,
    /// The baseline of the last line that was joined to this fragment.
    bottom: f64,
    left: f64,
    right: f64,
    size: f64,
    angle: f64,
    page: usize,
}

/// The fragments of one page, under construction.
#[derive(Default)]
pub(crate) struct Fragments {
    fragments: Vec<Fragment>,
    page: usize,
    /// The position after the last glyph, which may be a space.
    pen: f64,
    /// The advance of the last glyph.
    advance: f64,
}

pub(crate) struct Text {
    pub(crate) lines: String,
    /// The pages with lines that may or may not be one value. `lines` has both readings.
    pub(crate) doubtful_pages: Vec<usize>,
}

/// The joined forms of lines that are also kept as they are, by page.
type Guesses = BTreeMap<usize, Vec<String>>;

impl Fragments {
    pub(crate) fn new(page: usize) -> Self {
        Self { page, ..Self::default() }
    }

    pub(crate) fn add(&mut self, glyph: &Glyph<'_>) {
        let &Glyph { text, x, y, advance, size, angle } = glyph;
        let (gap, is_blank) = (self.gap_before(glyph), text.trim().is_empty());
        let continues = |last: &&mut Fragment| {
            is_parallel(last.angle, angle) && (last.top - y).abs() < 0.2 * size && (-0.7..FRAGMENT_GAP).contains(&gap)
        };
        match self.fragments.last_mut().filter(continues) {
            Some(last) => {
                if gap > SPACE && !is_blank && !last.text.ends_with(' ') {
                    last.text.push(' ');
                }
                last.text.push_str(text);
                if text != " " {
                    last.right = x + advance;
                }
            }
            None if is_blank => return,
            None => {
                let (text, page) = (text.trim_start().to_owned(), self.page);
                self.fragments.push(Fragment {
                    text,
                    top: y,
                    is_in_margin: false,
                    bottom: y,
                    left: x,
                    right: x + advance,
                    size,
                    angle,
                    page,
                });
            }
        }
        (self.pen, self.advance) = (x + advance, advance);
    }

    /// Returns the gap before a glyph, without the optical kerning that sets an underscore apart in monospaced text.
    /// A real space is as wide as a glyph there.
    fn gap_before(&self, glyph: &Glyph<'_>) -> f64 {
        let (gap, width) = ((glyph.x - self.pen) / glyph.size, glyph.advance / glyph.size);
        let is_monospaced = width > MONOSPACED && (glyph.advance - self.advance).abs() < 0.01 * glyph.size;
        let has_underscore = glyph.text == "_" || self.fragments.last().is_some_and(|last| last.text.ends_with('_'));
        if is_monospaced && has_underscore && gap < 0.8 * width { gap.min(0.0) } else { gap }
    }

    pub(crate) fn finish(mut self) -> Vec<Fragment> {
        for fragment in &mut self.fragments {
            fragment.text.truncate(fragment.text.trim_end().len());
        }
        self.fragments
    }
}

impl Fragment {
    /// Returns whether `other` is on the next line of the same page.
    fn precedes(&self, other: &Self) -> bool {
        let pitch = (other.top - self.top) / self.size;
        self.page == other.page && is_parallel(self.angle, other.angle) && (SAME_ROW..MAX_PITCH).contains(&pitch)
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.left < other.right && other.left < self.right
    }

    /// Returns a key that the fragments share whose left edges are aligned.
    fn column(&self) -> u64 {
        self.left.round().to_bits()
    }

    /// Appends a fragment of the same row.
    fn append(&mut self, other: &Self) {
        let is_beside_hash = hex::is_hash(hex::last_word(&self.text)) || hex::is_hash(hex::first_word(&other.text));
        let cell_gap = if is_beside_hash { FRAGMENT_GAP } else { CELL_GAP };
        self.text.push(if other.left - self.right > cell_gap * other.size { '\t' } else { ' ' });
        self.text.push_str(&other.text);
        (self.right, self.bottom) = (other.right, self.bottom.max(other.bottom));
    }
}

fn is_parallel(angle: f64, other: f64) -> bool {
    (angle - other).abs() < 0.05
}

/// Moves the first `bytes` of the fragment `from` to the end of the fragment `to`.
fn move_start(fragments: &mut [Fragment], from: usize, bytes: usize, to: usize) {
    let source = &mut fragments[from];
    let (start, page, bottom) = (source.text[..bytes].to_owned(), source.page, source.bottom);
    source.text = source.text[bytes..].trim_start().to_owned();
    let target = &mut fragments[to];
    target.text.push_str(&start);
    if target.page == page {
        target.bottom = bottom;
    }
}

/// Arranges the fragments of all pages.
pub(crate) fn arrange(mut fragments: Vec<Fragment>) -> Text {
    let mut guesses = Guesses::new();
    hashes::join(&mut fragments, &mut guesses);
    fragments.retain(|fragment| !fragment.text.is_empty());
    addresses::join(&mut fragments, &mut guesses);
    let mut rows = Vec::new();
    for fragment in fragments.into_iter().filter(|fragment| !fragment.text.is_empty()) {
        add_to_row(&mut rows, fragment);
    }
    let rows = margins::without_repeats(rows);
    let lines = rows.iter().map(|row| &row.text).chain(guesses.values().flatten());
    Text {
        lines: lines.flat_map(|line| [line.as_str(), "\n"]).collect(),
        doubtful_pages: guesses.into_keys().collect(),
    }
}

/// Appends a fragment to the row that it stands beside, or starts a new row. The lines of an earlier cell look like
/// rows until then, and are merged.
fn add_to_row(rows: &mut Vec<Fragment>, fragment: Fragment) {
    let is_not_above = |row: &&Fragment| {
        row.page == fragment.page
            && is_parallel(row.angle, fragment.angle)
            && row.bottom > fragment.top - SAME_ROW * fragment.size
    };
    let count = rows.iter().rev().take(MAX_CELL_LINES + 1).take_while(is_not_above).count();
    let first = rows.len() - count;
    let is_beside = |row: &Fragment| {
        row.left < fragment.left + fragment.size && row.top < fragment.bottom + 2.0 * MAX_PITCH * fragment.size
    };
    if count > MAX_CELL_LINES || !rows.get(first).is_some_and(is_beside) {
        return rows.push(fragment);
    }
    for line in rows.split_off(first + 1).iter().chain([&fragment]) {
        rows[first].append(line);
    }
}

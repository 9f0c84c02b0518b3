//! Builds the YARA condition that tells an entry of a block list from a record of a connection.
//!
//! The condition counts bytes in two samples for each match, so it works in both UTF-8 and UTF-16. A pattern for the
//! other entries would match in most files, so neither the prefilter nor the content index could exclude any.
//!
//! In the condition, `i` is the number of a match, `s` is the offset of a sample, and `n` is its number of entries.

use indicators::IndicatorKind;

use crate::ReportIndicator;

/// The import that the condition needs.
pub(crate) const IMPORT: &str = "import \"math\"\n\n";
/// Number of patterns that can be an entry: `$text` and `$utf16`, which come before the other spellings.
pub(crate) const ENTRY_PATTERNS: usize = 2;
/// Size of a sample. Each count reads all of it.
const SAMPLE: usize = 4 << 10;
/// Distance from a match to its second sample, which keeps a short list in a large file from counting.
const DISTANCE: usize = 16 << 10;
/// Minimum number of entries in the file, as estimated from a sample.
const MIN_ENTRIES: usize = 1000;
/// Minimum number of entries in a sample.
const MIN_SAMPLED_ENTRIES: usize = 8;
/// Number of filters in a sample that leave no room for the records of a log.
const DENSE_FILTERS: usize = SAMPLE / 64;
/// Maximum number of matches in a block list. It also bounds the condition's time.
const MAX_MATCHES: usize = 50;

/// Returns whether a block list lowers the grade of the indicator's hits.
pub(crate) fn applies_to(indicator: &ReportIndicator) -> bool {
    indicator.is_text() && indicator.kind != IndicatorKind::FileName && !indicator.possible
}

/// Returns a condition that is true if every match of a token is in a block list, given its number of patterns.
pub(crate) fn condition(patterns: usize) -> String {
    let near = sample_before(&format!("@[i] + {}", SAMPLE / 2));
    // The second sample lies towards the middle of the file.
    let far =
        sample_before(&format!("math.abs(@[i] + {DISTANCE} - {} * math.to_number(@[i] * 2 > filesize))", 2 * DISTANCE));
    let is_list = format!("({} or {} or {}) and {}", filters(), lines(), json_array(), is_text());
    let other_spellings = if patterns > ENTRY_PATTERNS { "not any of ($text_*, $utf16_*) and " } else { "" };
    format!(
        "{other_spellings}for all of ($text, $utf16) : (# == 0 or (# <= {MAX_MATCHES} and \
         for all i in (1..#) : (for all s in ({near}, {far}) : ({is_list}))))"
    )
}

/// Returns the offset of the sample that ends at `end`, moved inside the file.
fn sample_before(end: &str) -> String {
    // `math.min` and `math.max` compare unsigned numbers.
    format!("math.max(math.min({end}, filesize), {SAMPLE}) - {SAMPLE}")
}

/// Tests for an ad blocker's filters, such as `||moth.example^`, which may be inside JSON.
fn filters() -> String {
    // A DNS filter's log quotes the filter beside the query, so a sparse filter counts only if it is the match.
    let is_entry = format!("n >= {DENSE_FILTERS} or uint8(@[i] + ![i] - 1) == {}", b'^');
    entries(&count(b"^"), &format!("{} >= n and ({is_entry})", count(b"|")))
}

/// Tests for lines with one value each, and for a hosts file. The lines of a log have a time or more fields.
fn lines() -> String {
    let dots = count(b".");
    let spaces = count(b" \t");
    let few_colons = format!("{} * 4 <= n", count(b":"));
    let values = format!("{spaces} * 4 <= n and ({few_colons} or {} >= n)", count(b"/"));
    // These are the digits of 0.0.0.0 or 127.0.0.1. A DNS cache has other addresses.
    let zeros = count(b"0");
    let is_blocked = format!("{zeros} * 2 >= n * 7 or ({zeros} * 4 >= n * 7 and {} * 8 >= n * 7)", count(b"7"));
    let hosts = format!("{spaces} * 2 <= n * 3 and {few_colons} and {dots} >= n * 3 and ({is_blocked})");
    // In a JSON string, each line ends with a backslash and an `n`.
    let line_ends = format!("{}, {}", count(b"\n"), count(b"\\"));
    entries(&line_ends, &format!("{dots} >= n - 1 and {} * 4 <= n and (({values}) or ({hosts}))", count(b",;|\"")))
}

/// Tests for a flat JSON array of values. Records have brackets, keys, or fewer commas than strings.
fn json_array() -> String {
    let test = format!(
        "{} >= n - 1 and math.abs({} - n) <= 2 and {} * 8 <= n and {} <= {} + 4",
        count(b"."),
        count(b","),
        count(b"[{"),
        count(b":"),
        count(b"/"),
    );
    entries(&format!("{} \\ 2", count(b"\"")), &test)
}

/// Tests for text, in which either almost no byte is zero, or every second one.
fn is_text() -> String {
    let half = SAMPLE / 2;
    format!("for any n in {} : (n < 8 or (n > {} and n <= {half}))", count(b"\0"), half - 16)
}

/// Tests whether one of the comma-separated `counts` is a long list's number of entries, and passes `test` as `n`.
fn entries(counts: &str, test: &str) -> String {
    let is_long = format!("n >= {MIN_SAMPLED_ENTRIES} and n * filesize >= {}", MIN_ENTRIES * SAMPLE);
    format!("for any n in ({counts}) : ({is_long} and {test})")
}

/// Returns the number of these bytes in the sample.
fn count(bytes: &[u8]) -> String {
    let terms: Vec<_> = bytes.iter().map(|byte| format!("math.count({byte},s,{SAMPLE})")).collect();
    format!("({})", terms.join("+"))
}

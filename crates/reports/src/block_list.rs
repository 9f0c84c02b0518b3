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
/// The first 8 bytes of a list of filters in Adblock Plus's syntax.
const FILTER_HEADERS: [&[u8; 8]; 2] = [b"[Adblock", b"! Title:"];
/// Typical size of a filter. It gives the minimum size of a list that has a header.
const FILTER_BYTES: usize = 32;

/// Returns whether a block list lowers the grade of the indicator's hits.
pub(crate) fn applies_to(indicator: &ReportIndicator) -> bool {
    indicator.is_text() && indicator.directories.is_empty() && !indicator.possible
}

/// Returns a condition that is true if every match of a token is in a block list, given its number of patterns.
pub(crate) fn condition(kind: IndicatorKind, patterns: usize) -> String {
    let other_spellings = if patterns > ENTRY_PATTERNS { "not any of ($text_*, $utf16_*) and " } else { "" };
    // A list with one file name per line may be a host's directory listing.
    if kind == IndicatorKind::FileName {
        return format!("{other_spellings}{}", has_filter_header());
    }
    format!("{other_spellings}({} or {})", has_filter_header(), all_matches_are_entries())
}

/// Tests for a long file that starts like a list of filters. Such lists mix too many kinds of filter to be sampled.
fn has_filter_header() -> String {
    let tests = FILTER_HEADERS.map(|header| {
        let words = header.as_chunks::<4>().0;
        format!("uint32be(0)=={} and uint32be(4)=={}", u32::from_be_bytes(words[0]), u32::from_be_bytes(words[1]))
    });
    format!("(filesize >= {} and ({}))", MIN_ENTRIES * FILTER_BYTES, tests.join(" or "))
}

/// Tests whether the samples of every match look like a list.
fn all_matches_are_entries() -> String {
    let near = sample_before(&format!("@[i] + {}", SAMPLE / 2));
    // The second sample lies towards the middle of the file.
    let far =
        sample_before(&format!("math.abs(@[i] + {DISTANCE} - {} * math.to_number(@[i] * 2 > filesize))", 2 * DISTANCE));
    let is_list = format!("({} or {} or {} or {}) and {}", filters(), lines(), hosts(), json_array(), is_text());
    format!(
        "for all of ($text, $utf16) : (# == 0 or (# <= {MAX_MATCHES} and \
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

/// Tests for lines with one value each. The lines of a log have a time or more fields.
fn lines() -> String {
    let is_value = format!("{} * 4 <= n and ({} * 4 <= n or {} >= n)", count(b" \t"), count(b":"), count(b"/"));
    // In a JSON string, each line ends with a backslash and an `n`.
    let line_ends = format!("{}, {}", count(b"\n"), count(b"\\"));
    entries(&line_ends, &format!("{} >= n - 1 and {} * 4 <= n and {is_value}", count(b"."), count(b",;|\"")))
}

/// Tests for a hosts file. Each entry has one separator, and so does a comment such as `# [moth.example]`.
fn hosts() -> String {
    let separators = format!("{} - {}", count(b" \t"), count(b"#"));
    // These are the digits of 0.0.0.0 or 127.0.0.1. A DNS cache has other addresses.
    let zeros = count(b"0");
    let is_blocked = format!("{zeros} * 2 >= n * 7 or ({zeros} * 4 >= n * 7 and {} * 8 >= n * 7)", count(b"7"));
    let has_two_fields = format!("n * 2 <= {} * 3 and {} * 4 <= n", count(b"\n\\"), count(b":,;|\""));
    entries(&separators, &format!("{has_two_fields} and {} >= n * 3 and ({is_blocked})", count(b".")))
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

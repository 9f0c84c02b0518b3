//! Builds the YARA condition that tells an entry of a block list from a record of a connection.
//!
//! The condition counts bytes in two samples for each match, so it works in both UTF-8 and UTF-16. Where a log can have
//! the same counts, it also compares the bytes around the match. A pattern for the other entries would match in most
//! files, so neither the prefilter nor the content index could exclude any.
//!
//! In the condition, `i` is the number of a match, `s` is the offset of a sample, `n` is its number of entries, and `t`
//! is the offset of a text. A match includes one character on each side of the value. libyara allows 4 nested loops.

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
/// Number of bytes before a match in which every line of a hosts file is tested.
const WINDOW: usize = 1 << 10;
/// The sizes of an ASCII character in UTF-8 and UTF-16.
const WIDTHS: [usize; 2] = [1, 2];
/// The offset of the character after the value.
const AFTER_VALUE: &str = "@[i]+![i]-1";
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
    format!("{other_spellings}({} or {})", has_filter_header(), all_matches_are_entries(kind))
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
fn all_matches_are_entries(kind: IndicatorKind) -> String {
    let near = sample_before(&format!("@[i] + {}", SAMPLE / 2));
    // The second sample lies towards the middle of the file.
    let far =
        sample_before(&format!("math.abs(@[i] + {DISTANCE} - {} * math.to_number(@[i] * 2 > filesize))", 2 * DISTANCE));
    let mut layouts = vec![filters(), lines(), array(), yaml_list()];
    if kind == IndicatorKind::Domain {
        layouts.extend([hosts(), zone(), content_blocker()]);
    }
    let is_list = format!("{} and ({})", is_text(), layouts.join(" or "));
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
    let is_entry = format!("n >= {DENSE_FILTERS} or uint8({AFTER_VALUE}) == {}", b'^');
    entries(&count(b"^"), &format!("{} >= n and ({is_entry})", count(b"|")))
}

/// Tests for lines with one value each. The lines of a log have a time or more fields.
fn lines() -> String {
    let is_value = format!("{} * 4 <= n and ({} * 4 <= n or {} >= n)", count(b" \t"), count(b":"), count(b"/"));
    // In a JSON string, each line ends with a backslash and an `n`.
    let line_ends = format!("{}, {}", count(b"\n"), count(b"\\"));
    entries(&line_ends, &format!("{} >= n - 1 and {} * 4 <= n and {is_value}", count(b"."), count(b",;|\"")))
}

/// Tests for a hosts file. Each name has one separator, and so does a comment such as `# [moth.example]`.
fn hosts() -> String {
    let separators = format!("{}-{}", count(b" \t"), count(b"#"));
    let has_one_name = format!("({separators})*2<={}*3", count(b"\n\\"));
    // Windows reads up to 9 names per line. A log's client may be 127.0.0.1, which therefore may have only one.
    let has_many_names = format!(
        "math.abs({}\\{}-9)<=2 and not for any t in (s..s+{WINDOW}):({})",
        count(b" "),
        count(b"\n"),
        WIDTHS.map(|width| format!("{} or {}", is_at("127.", width), is_at("::1 ", width))).join(" or ")
    );
    let has_only_names = format!("{}*4>=n*3 and {}*4<=n and {}*2<=n", count(b"."), count(b",;|\""), count(b"/"));
    let has_layout = format!("{} and ({has_one_name} or {has_many_names})", entries(&separators, &has_only_names));
    // The sample that does not contain the match needs no second test of the same lines.
    format!(
        "(uint8({AFTER_VALUE})!={} and {has_layout} and (@[i]<s or @[i]>=s+{SAMPLE} or {}))",
        b':',
        all_lines_block()
    )
}

/// Tests whether each line in the window before the match starts with an address that blocks, or has no entry.
fn all_lines_block() -> String {
    let is_inside_line = format!(
        "uint8(t-1)!=10 and uint16(t-2)!=10 and uint16(t-2)!={} and uint32(t-4)!={}",
        u16::from_le_bytes(*b"\\n"),
        u32::from_le_bytes(*b"\\\0n\0"),
    );
    // In UTF-16, a zero follows each line feed. In a JSON string, a backslash starts an empty line.
    let has_no_entry = b"\0\n\r#\\".map(|byte| format!("uint8(t)=={byte}")).join(" or ");
    let blocks = WIDTHS.map(|width| {
        let fields = ["127.0.0.1", "::", "::1"].map(|address| is_field(address, width));
        format!("{} or {}", is_at("0.0.", width), fields.join(" or "))
    });
    // The line of the value starts at most one character after the match does.
    let end = format!("math.max(@[i]+2,{})", WINDOW + 4);
    format!("for all t in ({end}-{WINDOW}..{end}):({is_inside_line} or {has_no_entry} or {})", blocks.join(" or "))
}

/// Tests for a resolver's blocked zones: Unbound's `local-zone: "moth.example" always_nxdomain`, or
/// `moth.example CNAME .` in a response policy zone. A log has more than these 3 fields.
fn zone() -> String {
    let actions = WIDTHS.map(|width| format!("{} or {}", is_at("\" always", width), is_field(" CNAME .", width)));
    let has_three_fields = entries(&count(b"\n"), &format!("{}*4<=n*9", count(b" \t")));
    format!("(for any t in ({AFTER_VALUE}):({}) and {has_three_fields})", actions.join(" or "))
}

/// Tests for a YAML list of values that are indented by 2 spaces. Records have keys or more fields.
fn yaml_list() -> String {
    let has_only_values = entries(&count(b"\n"), &format!("{}<=n*3+3 and {}<=1", count(b" \t"), count(b":,")));
    format!("({} and {has_only_values})", follows("\n  - "))
}

/// Tests for the rules of a Safari content blocker. Each has 3 objects, and `"if-domain": ["*moth.example"]`.
fn content_blocker() -> String {
    let has_many_rules = entries(&format!("{}\\3", count(b"{")), &format!("{}>=n-1", count(b"*")));
    format!("({} and {has_many_rules})", follows("[\"*"))
}

/// Tests for a flat JSON or JavaScript array of values. Records have brackets, keys, or fewer commas than strings.
fn array() -> String {
    let test = format!(
        "{} >= n - 1 and math.abs({} - n) <= 2 and {} * 8 <= n and {} <= {} + 4",
        count(b"."),
        count(b","),
        count(b"[{("),
        count(b":"),
        count(b"/"),
    );
    entries(&format!("{} \\ 2, {} \\ 2", count(b"\""), count(b"'")), &test)
}

/// Tests whether the value directly follows `text`.
fn follows(text: &str) -> String {
    let tests =
        WIDTHS.map(|width| format!("for any t in (@[i]-{}):({})", (text.len() - 1) * width, is_at(text, width)));
    format!("({})", tests.join(" or "))
}

/// Tests whether `text` is at the offset `t`, and white space follows it.
fn is_field(text: &str, width: usize) -> String {
    format!("{} and uint8(t+{})<={}", is_at(text, width), text.len() * width, b' ')
}

/// Tests whether the ASCII `text` is at the offset `t`, in characters of `width` bytes.
fn is_at(text: &str, width: usize) -> String {
    let bytes: Vec<u8> = text.bytes().flat_map(|byte| [byte, 0].into_iter().take(width)).collect();
    let mut tests = Vec::new();
    let mut offset = 0;
    while offset < bytes.len() {
        let size = 1 << (bytes.len() - offset).min(4).ilog2();
        let number = bytes[offset..offset + size].iter().rfold(0, |number, byte| number << 8 | u32::from(*byte));
        let position = if offset == 0 { "t".to_owned() } else { format!("t+{offset}") };
        tests.push(format!("uint{}({position})=={number}", size * 8));
        offset += size;
    }
    tests.join(" and ")
}

/// Tests for text, in which either almost no byte is zero, or every second one.
fn is_text() -> String {
    let half = SAMPLE / 2;
    format!("for any n in ({}) : (n < 8 or (n > {} and n <= {half}))", count(b"\0"), half - 16)
}

/// Tests whether one of the comma-separated `counts` is a long list's number of entries, and passes `test` as `n`.
fn entries(counts: &str, test: &str) -> String {
    let is_long = format!("n>={MIN_SAMPLED_ENTRIES} and n*filesize>={}", MIN_ENTRIES * SAMPLE);
    format!("for any n in ({counts}):({is_long} and {test})")
}

/// Returns the number of these bytes in the sample.
fn count(bytes: &[u8]) -> String {
    let terms: Vec<_> = bytes.iter().map(|byte| format!("math.count({byte},s,{SAMPLE})")).collect();
    if let [term] = &terms[..] { term.clone() } else { format!("({})", terms.join("+")) }
}

#[cfg(test)]
mod tests {
    use std::{env, fs, process};

    use super::*;
    use crate::token;

    const DOMAIN: &str = "evil-moth.com";

    /// Returns 5,000 names, of which `DOMAIN` is the one at `position`.
    fn names(position: usize) -> Vec<String> {
        let mut names: Vec<_> = (0..5000).map(|number| format!("ads{number}.example{}.net", number % 50)).collect();
        names[position] = DOMAIN.to_owned();
        names
    }

    /// Repeats `layout` with a name in place of each `@`.
    fn list(layout: &str) -> String {
        names(2500).iter().map(|name| layout.replace('@', name)).collect()
    }

    fn nine_per_line(address: &str) -> String {
        names(2500).chunks(9).map(|names| format!("{address} {}\n", names.join(" "))).collect()
    }

    /// Asserts that `yara` gives each text the `expected` grade, in UTF-8 and in UTF-16.
    #[track_caller]
    fn assert_grade(expected: &str, texts: &[String]) {
        let patterns = token::patterns(IndicatorKind::Domain, DOMAIN);
        let is_list = condition(IndicatorKind::Domain, patterns.len());
        let strings = patterns.join(" ");
        let rules = format!(
            "{IMPORT}rule strong {{ strings: {strings} condition: any of them and not ({is_list}) }}\n\
             rule possible {{ strings: {strings} condition: any of them and not strong }}"
        );
        let directory = env::temp_dir().join(format!("dragnet-block-list-{}-{expected}", process::id()));
        fs::create_dir_all(directory.join("files")).unwrap();
        fs::write(directory.join("rules.yar"), rules).unwrap();
        for (number, text) in texts.iter().enumerate() {
            let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
            fs::write(directory.join(format!("files/{number}-utf8")), text).unwrap();
            fs::write(directory.join(format!("files/{number}-utf16")), utf16).unwrap();
        }
        let output = process::Command::new("yara").args(["-w", "rules.yar", "files"]).current_dir(&directory).output();
        fs::remove_dir_all(&directory).unwrap();
        let output = output.expect("yara is installed");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let grades = String::from_utf8(output.stdout).unwrap();
        let wrong: Vec<_> = grades.lines().filter(|line| !line.starts_with(expected)).collect();
        assert_eq!((wrong, grades.lines().count()), (Vec::new(), 2 * texts.len()));
    }

    #[test]
    fn entries_of_block_lists_are_possible() {
        let layouts = [
            ":: @\n",
            "0.0.0.0 @\n::1 @\n",
            "local-zone: \"@\" always_nxdomain\n",
            "@ CNAME .\n",
            "@ CNAME .\r\n*.@ CNAME .\r\n",
            "  - @\n",
            "'@',",
            r#"{"trigger": {"url-filter": ".*", "if-domain": ["*@"]}, "action": {"type": "block"}}, "#,
            r#"{"trigger":{"url-filter":".*","if-domain":["*@"]},"action":{"type":"block"}},"#,
            "0.0.0.0 @\n0.0.0.0 www.@\n",
            "0.0.0.0 @ #[Adware]\n",
            "127.0.0.1\t@\r\n",
            "# [@]\n127.0.0.1 @\n\n",
            r"0.0.0.0 @\n",
            r"127.0.0.1 @\r\n",
            "@\r\n",
            "http://@:8080/a/b.sh\n",
            "    \"@\",\n",
            r#"{"action":{"type":"block"},"condition":{"urlFilter":"||@^"}},"#,
        ];
        let mut texts = layouts.map(list).to_vec();
        texts.extend(["0.0.0.0", "::"].map(nine_per_line));
        for position in [0, 4999] {
            let hosts: String = names(position).iter().map(|name| format!("0.0.0.0 {name}\n")).collect();
            texts.extend([hosts.trim_end().to_owned(), hosts]);
        }
        assert_grade("possible", &texts);
    }

    #[test]
    fn records_of_logs_and_caches_are_strong() {
        let layouts = [
            "10.0.0.5 @\n",
            "10.0.0.0 @\r\n",
            "10.0.7.100\t@\n",
            r"10.0.0.5 @\n",
            "127.0.0.10 @\n",
            "fe80::1 @\n",
            "::ffff:10.0.0.5 @\n",
            "127.0.0.1:5353 @\n",
            "127.0.0.1 @:443\n",
            "127.0.0.1 http://@/\n",
            "127.0.0.1 @ A\n",
            "::1 @ A\n",
            "0.0.0.0 @ 1700000000\n",
            "127.0.0.1 1700000000.123 @ A IN NOERROR 300 93.184.216.34\n",
            "::1 1700000000.123 @ A IN NOERROR 300 93.184.216.34\n",
            "1700000000 @\n",
            "@ 93.184.216.34\n",
            "@ 0.0.0.0\n",
            "@ CNAME cdn.example.\n",
            "10.0.0.5 @ CNAME .\n",
            "10.0.0.5 - @\n",
            "  - @ 1700000000\n",
            "- time: 1700000000\n  names:\n  - @\n",
            "('@','93.184.216.34'),",
            "'@','93.184.216.34'\n",
            "\"@\",\"@\",\"93.184.216.34\"\r\n",
            r#"{"url":"https://@/a.html","time":1700000000},"#,
            r#"{"time":"2026-01-02T09:14:07Z","query":"@","rule":"||@^"},"#,
        ];
        let mut texts = layouts.map(list).to_vec();
        texts.push(nine_per_line("10.0.0.5"));
        // A query of the server itself, a redirection among blocked names, and a command among them.
        for (layout, old, new) in [
            ("10.0.0.5 @\n", "10.0.0.5 evil", "127.0.0.1 evil"),
            ("0.0.0.0 @\n", "0.0.0.0 evil", "203.0.113.7 evil"),
            ("0.0.0.0 @\n", "0.0.0.0 evil", "curl evil"),
            ("0.0.0.0 @\n", "0.0.0.0 evil", "evil"),
        ] {
            texts.push(list(layout).replace(old, new));
        }
        assert_grade("strong", &texts);
    }
}

//! Recognizes values that have the wrong form for the way in which they are compared.

use super::Term;

/// Minimum number of hex digits that are taken for a hash. Dragnet shortens hashes to this length.
const MIN_HASH_DIGITS: usize = 12;
/// Maximum number of other characters in a word that is taken for a damaged hash.
const MAX_STRAY_CHARS: usize = 2;
const MAX_QUOTED_CHARS: usize = 80;
const QUOTES: [char; 7] = ['"', '\'', '`', '“', '”', '‘', '’'];
/// Wildcards, and the parts of regular expressions that are rare in paths.
const PATTERN_MARKS: [&str; 9] = ["*", ".+", "|", r"\.", r"\d+", r"\w+", "[0-9", "[a-", "[A-"];

/// Describes the problem with a term's form, and what to do instead.
pub(super) fn problem(term: &Term) -> Option<String> {
    match term {
        Term::Rule(_) | Term::Tag(_) | Term::Ruleset(_) | Term::Corpus(_) | Term::Assignee(_) => None,
        Term::Host(name) if is_pattern(name) => {
            Some(format!("{} is compared with whole host names, without wildcards; give each host's name", quote(name)))
        }
        Term::Host(_) => None,
        Term::Sha256Prefix(digits) => prefix_problem(digits),
        Term::Sha256(text) => sha256_problem(text),
        Term::FindingId(text) => id_problem(text),
        Term::Hash(hash) if hash.len() == 32 => {
            Some(format!("{hash} was compared as an MD5; if it is a finding ID, use `dragnet findings --id {hash}`"))
        }
        Term::Hash(_) => None,
        Term::Exact(text) if text.contains('*') || text.starts_with('%') || text.ends_with('%') => Some(format!(
            "{} was compared with whole values, without wildcards; use GLOB for *, or LIKE for %",
            quote(text)
        )),
        Term::Exact(_) => None,
        Term::OneOf { text, values } if !values.contains(text) => {
            Some(format!("{} matches nothing; use one of {}", quote(text), values.join(", ")))
        }
        Term::OneOf { .. } => None,
        Term::Path(text) => path_problem(text, "paths"),
        Term::Text(text) => path_problem(text, "paths and notes"),
        Term::Note(text) => literal_problem(text, "notes"),
        Term::Content(text) => literal_problem(text, "the contents of files"),
        Term::Since { since, until, now } => {
            if until.is_some_and(|until| until.0 <= since.0) {
                Some("the time range is empty, because it does not start before it ends; swap the two times".to_owned())
            } else if now.0 > 0 && since.0 > now.0 {
                Some("the time range starts in the future; check the date and the time zone".to_owned())
            } else {
                None
            }
        }
    }
}

/// Describes why a text that resembles a hash is not a whole one, and what to do. Returns `None` for a valid hash, and
/// for other text.
pub fn hash_problem(text: &str) -> Option<String> {
    let bare = unquote(text);
    if let Some(digits) = shortened(bare) {
        return Some(format!(
            "this is a shortened hash; copy the whole hash, or use `dragnet findings --sha256 {digits}` for a file \
             with findings"
        ));
    }
    let digits = bare.chars().filter(char::is_ascii_hexdigit).count();
    let stray: Vec<char> = bare.chars().filter(|character| !character.is_ascii_hexdigit()).collect();
    if digits < MIN_HASH_DIGITS || stray.len() > MAX_STRAY_CHARS {
        return None;
    }
    if let Some(character) = stray.first() {
        return Some(format!("{character:?} is not a hex digit; copy the hash again"));
    }
    if kind_of(bare).is_none() {
        return Some(format!(
            "this has {digits} digits, but an MD5 has 32, a SHA-1 40 and a SHA-256 64; copy it again"
        ));
    }
    (bare != text).then(|| "remove the quotes and spaces around the hash".to_owned())
}

fn prefix_problem(digits: &str) -> Option<String> {
    match kind_of(digits) {
        Some(kind) if digits.len() < 64 => {
            Some(format!("{digits} has the length of {kind}, but was compared with SHA-256 hashes; {}", advice(digits)))
        }
        None if digits.len() > 40 => {
            Some(format!("{digits} has {} of the 64 digits of a SHA-256; if one was lost, copy it again", digits.len()))
        }
        Some(_) | None => None,
    }
}

fn sha256_problem(text: &str) -> Option<String> {
    match kind_of(text) {
        Some(_) if text.len() == 64 => case_problem(text),
        Some(_) => prefix_problem(text),
        None => {
            let problem = hash_problem(text).unwrap_or_else(|| "give all 64 hex digits".to_owned());
            Some(format!("{} is not a SHA-256: {problem}", quote(text)))
        }
    }
}

fn id_problem(text: &str) -> Option<String> {
    match kind_of(text) {
        Some(_) if text.len() == 32 => case_problem(text),
        Some(kind) => Some(format!("{text} has the length of {kind}, not of a finding ID; {}", advice(text))),
        None => Some(format!("{} is not a finding ID; give the 32 digits that `dragnet findings` shows", quote(text))),
    }
}

fn case_problem(digits: &str) -> Option<String> {
    let lowercase = digits.to_ascii_lowercase();
    (lowercase != digits).then(|| format!("hex digits are compared in lowercase; write {lowercase}"))
}

fn path_problem(text: &str, searched: &str) -> Option<String> {
    if let Some(problem) = literal_problem(text, searched) {
        return Some(problem);
    }
    if text.contains('\\') {
        return Some("directories are separated by /, also in files from Windows; replace each backslash".to_owned());
    }
    let bare = unquote(text);
    if bare.is_empty() || bare == text.trim() {
        return None;
    }
    Some(format!("the quotes in {} were compared as part of the text; remove them", quote(text)))
}

/// Describes a hash or a pattern in a search for literal text. `searched` names the places that were searched.
fn literal_problem(text: &str, searched: &str) -> Option<String> {
    let bare = unquote(text);
    if let Some(kind) = kind_of(bare) {
        return Some(format!("{bare} looks like {kind}, but was searched for as text in {searched}; {}", advice(bare)));
    }
    let is_hash_like = shortened(bare).is_some() || bare.len() >= 30;
    if is_hash_like && let Some(problem) = hash_problem(bare) {
        return Some(format!("{} was searched for as text in {searched}: {problem}", quote(bare)));
    }
    if is_pattern(text) {
        return Some(format!(
            "{} was searched for as literal text in {searched}, without wildcards or regular expressions; if it is a \
             pattern, give only a fixed part of it",
            quote(text)
        ));
    }
    None
}

/// Names what a whole hash can be, judging by its length.
fn kind_of(text: &str) -> Option<&'static str> {
    if !is_hex(text) {
        return None;
    }
    match text.len() {
        32 => Some("an MD5 or a finding ID"),
        40 => Some("a SHA-1"),
        64 => Some("a SHA-256"),
        _ => None,
    }
}

/// Names the commands that accept a whole hash.
fn advice(hash: &str) -> String {
    match hash.len() {
        32 => "use `dragnet lookup` for an MD5, or `dragnet findings --id` for an ID".to_owned(),
        64 => "use `dragnet lookup` for its files, or `dragnet findings --sha256` for its findings".to_owned(),
        _ => "`dragnet file show` prints the file's SHA-256".to_owned(),
    }
}

/// Returns the digits of a hash that ends in an ellipsis.
fn shortened(text: &str) -> Option<&str> {
    let digits = text.strip_suffix('…').or_else(|| text.strip_suffix("..."))?;
    (digits.len() >= 4 && is_hex(digits)).then_some(digits)
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_pattern(text: &str) -> bool {
    // A question mark also starts the query of a URL, and ends a question.
    let has_wildcard = text.contains('?') && !text.contains(['=', ' ']);
    // A dollar sign also ends the names of Windows shares and machine accounts, which have no extension.
    let is_anchored = text.starts_with('^') || (text.ends_with('$') && text.contains('.') && !text.contains('\\'));
    has_wildcard || is_anchored || PATTERN_MARKS.iter().any(|mark| text.contains(*mark))
}

fn unquote(text: &str) -> &str {
    text.trim().trim_matches(QUOTES).trim()
}

/// Quotes the start of a user's text.
pub(super) fn quote(text: &str) -> String {
    let start: String = text.chars().take(MAX_QUOTED_CHARS).collect();
    let ellipsis = if start.len() < text.len() { "…" } else { "" };
    format!("\"{start}{ellipsis}\"")
}

#[cfg(test)]
mod tests {
    use types::Timestamp;

    use super::*;

    fn hex(digits: usize) -> String {
        "a".repeat(digits)
    }

    fn range(since: u64, until: Option<u64>, now: u64) -> Term {
        Term::Since { since: Timestamp(since), until: until.map(Timestamp), now: Timestamp(now) }
    }

    #[test]
    fn values_of_the_wrong_form_are_explained() {
        for (term, expected) in [
            (Term::Sha256Prefix(hex(32)), "an MD5 or a finding ID"),
            (Term::Sha256Prefix(hex(40)), "a SHA-1"),
            (Term::Sha256Prefix(hex(63)), "63 of the 64 digits"),
            (Term::Sha256(hex(12)), "has 12 digits"),
            (Term::Sha256("A".repeat(64)), "lowercase"),
            (Term::FindingId(hex(64)), "not of a finding ID"),
            (Term::Hash(hex(32)), "findings --id"),
            (Term::Path(hex(64)), "looks like a SHA-256"),
            (Term::Path("*.php".into()), "without wildcards"),
            (Term::Path(r"^shell\d+".into()), "regular expressions"),
            (Term::Path(r"vendor\lib".into()), "separated by /"),
            (Term::Path("'a.php'".into()), "quotes"),
            (Term::Text(format!("{}…", hex(12))), "--sha256 aaaaaaaaaaaa`"),
            (Term::Text(format!("{}g", hex(63))), "'g' is not a hex digit"),
            (Term::Content("a.*b".into()), "the contents of files"),
            (Term::Exact("*.php".into()), "use GLOB"),
            (Term::OneOf { text: "High".into(), values: vec!["low".into(), "high".into()] }, "one of low, high"),
            (Term::Host("ws-*".into()), "whole host names"),
            (range(5, Some(5), 9), "is empty"),
            (range(10, None, 9), "in the future"),
        ] {
            let message = problem(&term).unwrap_or_default();
            assert!(message.contains(expected), "{term:?}: {message}");
        }
    }

    #[test]
    fn values_that_can_match_are_not_explained() {
        for term in [
            Term::Sha256Prefix(hex(12)),
            Term::Sha256Prefix(hex(64)),
            Term::Sha256(hex(64)),
            Term::FindingId(hex(32)),
            Term::Hash(hex(40)),
            Term::Path("$Recycle.Bin/report (1) [final].doc".into()),
            Term::Path("202701041200".into()),
            Term::Text(String::new()),
            Term::Content("/gate.php?id=".into()),
            Term::Content("Are you sure?".into()),
            Term::Content("IPC$".into()),
            Term::Host("ws-01".into()),
            Term::OneOf { text: "high".into(), values: vec!["low".into(), "high".into()] },
            range(5, Some(6), 9),
            range(5, None, 0),
        ] {
            assert_eq!(problem(&term), None, "{term:?}");
        }
    }
}

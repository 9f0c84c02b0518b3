//! Redacts the lines of a log in the text format.
//!
//! That format does not quote every value, so free text can look like further fields. Everything after the first
//! withheld value is therefore withheld too.

use super::{has_literal_messages, is_harmless, is_identifier, message, text};

const LEVELS: [&str; 5] = ["ERROR", "WARN", "INFO", "DEBUG", "TRACE"];

/// The parts of a line that starts an event.
pub(crate) struct TextLine<'a> {
    time: &'a str,
    pub(crate) level: &'a str,
    rest: &'a str,
}

/// Splits a line of the form `TIME LEVEL REST`. Returns `None` for any other line.
pub(crate) fn split_text_line(line: &str) -> Option<TextLine<'_>> {
    let (time, rest) = line.split_once(' ')?;
    let (level, rest) = rest.trim_start().split_once(' ')?;
    let is_time = time.len() <= 32 && time.chars().all(|letter| letter.is_ascii_digit() || "-:.TZ".contains(letter));
    if !is_time || !time.ends_with('Z') || !LEVELS.contains(&level) {
        return None;
    }
    Some(TextLine { time, level, rest })
}

/// Redacts a line of the form `TIME LEVEL [SPANS] TARGET: MESSAGE [NAME=VALUE]..`. Returns `None` for any other line,
/// such as the continuation of a value.
pub fn text_line(line: &str) -> Option<String> {
    let TextLine { time, level, rest } = split_text_line(line)?;
    let has_spans = rest.split(' ').next().is_some_and(|word| word.contains('{'));
    let rest = if has_spans { rest.split_once("}: ").map_or("", |(_, rest)| rest) } else { rest };
    let event = rest.split_once(": ").filter(|(target, _)| has_literal_messages(target));
    // A span without fields looks like a target, and is followed by the real one.
    let Some((target, event)) = event.filter(|(_, event)| !starts_with_target(event)) else {
        return Some(format!("{time} {level} {}", text(rest)));
    };
    let fields_at = (0..event.len()).find(|at| starts_field(event, *at)).unwrap_or(event.len());
    let (literal, fields) = event.split_at(fields_at);
    Some(format!("{time} {level} {target}: {}{}", message(target, literal.trim_end()), redact_fields(fields)))
}

fn starts_with_target(event: &str) -> bool {
    event.split_once(": ").is_some_and(|(word, _)| is_identifier(word))
}

/// Returns whether a word of the form `NAME=..` starts at the byte offset `at`.
fn starts_field(event: &str, at: usize) -> bool {
    let starts_word = at == 0 || event.as_bytes()[at - 1] == b' ';
    starts_word && split_field(&event[at..]).is_some()
}

/// Splits `NAME=REST`.
fn split_field(fields: &str) -> Option<(&str, &str)> {
    let end = fields.find(|it: char| !(it.is_ascii_lowercase() || it.is_ascii_digit() || "_.".contains(it)))?;
    let (name, rest) = fields.split_at(end);
    let value = rest.strip_prefix('=')?;
    (1..=32).contains(&name.len()).then_some((name, value))
}

fn redact_fields(mut fields: &str) -> String {
    let mut redacted = String::new();
    while let Some((name, rest)) = split_field(fields) {
        let (value, after) = rest.split_once(' ').unwrap_or((rest, ""));
        let value = value.strip_prefix('"').and_then(|value| value.strip_suffix('"')).unwrap_or(value);
        let is_whole_value = after.is_empty() || split_field(after).is_some();
        if value.is_empty() || !is_whole_value || !is_harmless(name, value) {
            return format!("{redacted} {name}={}", text(rest));
        }
        redacted = format!("{redacted} {name}={value}");
        fields = after;
    }
    redacted
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: &str = "2027-01-03T03:00:00.000000Z";

    fn redacted(event: &str) -> String {
        let line = text_line(&format!("{START}  WARN {event}")).unwrap();
        line.strip_prefix(&format!("{START} WARN ")).unwrap().to_owned()
    }

    #[test]
    fn fields_are_kept_up_to_the_first_free_text() {
        assert_eq!(
            redacted(
                "job{path=/a b}: scan_worker::job: job failed lease=7 corpus=\"mail\" error=timed out name=SECRET"
            ),
            "scan_worker::job: job failed lease=7 corpus=mail error=[withheld: timed out]"
        );
        assert_eq!(redacted("store: retrying status=SECRET and more"), "store: retrying status=[withheld]");
        assert_eq!(redacted("store: url=https://SECRET"), "store:  url=[withheld]");
    }

    #[test]
    fn messages_that_are_not_literals_are_withheld() {
        for event in ["hyper: SECRET", "scanner::notices: SECRET", "store: hyper::client: SECRET", "a{b=SECRET", "é"] {
            assert_eq!(redacted(event), "[withheld]", "{event}");
        }
    }

    #[test]
    fn other_lines_are_dropped() {
        for line in ["", "  $a = \"SECRET\"", "SECRET INFO store: text", "thread 'main' panicked at SECRET"] {
            assert_eq!(text_line(line), None, "{line}");
        }
    }
}

//! Formats results as `yara` does. File names are printed byte for byte, except for line breaks.

use std::{io::Write as _, os::unix::ffi::OsStrExt as _, path::Path};

use local_scan::yara::table::RuleTable;
use scanner::wire::{Hit, MetadataValue, PatternMatch};

use super::args::Args;

/// Maximum number of bytes shown for a match of a hex pattern.
const SHOWN_HEX_BYTES: usize = 64;

/// Filters and prints rules, and counts matching rules across all files.
#[derive(Debug)]
pub(super) struct Printer<'a> {
    args: &'a Args,
    table: &'a RuleTable,
    matched: i64,
}

impl<'a> Printer<'a> {
    pub(super) fn new(args: &'a Args, table: &'a RuleTable) -> Self {
        Self { args, table, matched: 0 }
    }

    /// Appends the output for one file and returns its number of matching rules. With `--negate`, `hits` holds the
    /// rules that do not match.
    pub(super) fn file(&mut self, path: &Path, hits: &[Hit], out: &mut Vec<u8>) -> u64 {
        let index = |hit: &Hit| self.table.index_of(&hit.namespace, &hit.rule);
        let mut hits: Vec<_> = hits.iter().filter_map(|hit| Some((index(hit)?, hit))).collect();
        hits.sort_by_key(|(index, _)| *index);
        let limit = (self.args.max_rules != 0).then_some(self.args.max_rules);
        let mut matched = 0;
        let mut hits = hits.into_iter().peekable();
        // Visit every rule only if rules without a hit affect the result. Otherwise jump from hit to hit.
        let mut next = 0;
        while next < self.table.rules.len() {
            let is_full = |matched| limit.is_some_and(|limit| matched >= limit);
            if !self.args.negate && !is_full(self.matched) {
                let Some((index, _)) = hits.peek() else { break };
                next = *index;
            }
            let hit = hits.next_if(|(index, _)| *index == next).map(|(_, hit)| hit);
            if let Some(hit) = hit.filter(|hit| !self.args.count && self.passes_filters(hit)) {
                self.rule(next, path, hit, out);
            }
            if hit.is_some() != self.args.negate {
                matched += 1;
                self.matched += 1;
            }
            if is_full(self.matched) {
                break;
            }
            next += 1;
        }
        matched
    }

    fn passes_filters(&self, hit: &Hit) -> bool {
        let Args { tags, identifiers, .. } = self.args;
        // `--identifier` takes precedence over `--tag`.
        if identifiers.is_empty() {
            tags.is_empty() || hit.tags.iter().any(|tag| tags.iter().any(|wanted| wanted == tag.as_bytes()))
        } else {
            identifiers.iter().any(|wanted| wanted == hit.rule.as_bytes())
        }
    }

    fn rule(&self, rule_index: usize, path: &Path, hit: &Hit, out: &mut Vec<u8>) {
        let Args { namespace, print_tags, meta, .. } = self.args;
        if *namespace {
            out.extend([hit.namespace.as_bytes(), b":"].concat());
        }
        out.extend([hit.rule.as_bytes(), b" "].concat());
        if *print_tags {
            out.extend(format!("[{}] ", hit.tags.join(",")).bytes());
        }
        if *meta {
            out.push(b'[');
            for (index, (name, value)) in hit.metadata.iter().enumerate() {
                out.extend((index > 0).then_some(b','));
                metadata(name, value, out);
            }
            out.extend(b"] ");
        }
        out.extend(escaped_path(path));
        out.push(b'\n');
        if self.args.prints_matches() {
            for found in &hit.matches {
                self.pattern_match(rule_index, found, out);
            }
        }
    }

    fn pattern_match(&self, rule: usize, found: &PatternMatch, out: &mut Vec<u8>) {
        let PatternMatch { pattern, offset, length: _, data, xor_key } = found;
        let entry = self.table.pattern(rule, pattern);
        let name = entry.map_or(pattern, |entry| &entry.name);
        write(out, format_args!("{offset:#x}:"));
        if self.args.string_length {
            // Like yara, print the length of the stored data and not of the whole match.
            write(out, format_args!("{}:", data.len()));
        }
        out.extend(name.bytes());
        if self.args.xor_key {
            let key = xor_key.unwrap_or(0);
            write(out, format_args!(":xor({key:#04x},"));
            text(data, key, out);
            out.push(b')');
        }
        if self.args.strings {
            out.extend(b": ");
            if entry.is_some_and(|entry| entry.is_hex) {
                hex(data, out);
            } else {
                text(data, 0, out);
            }
        }
        out.push(b'\n');
    }
}

/// Returns a path with its line breaks escaped as `\n` and `\r`, so that a file name cannot forge a line of output.
pub(super) fn escaped_path(path: &Path) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(path.as_os_str().len());
    for byte in path.as_os_str().as_bytes() {
        match byte {
            b'\n' => escaped.extend(b"\\n"),
            b'\r' => escaped.extend(b"\\r"),
            other => escaped.push(*other),
        }
    }
    escaped
}

fn text(data: &[u8], xor_key: u8, out: &mut Vec<u8>) {
    for byte in data {
        match byte ^ xor_key {
            printable @ b' '..=b'~' => out.push(printable),
            other => write(out, format_args!("\\x{other:02X}")),
        }
    }
}

fn write(out: &mut Vec<u8>, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("writing to a Vec cannot fail");
}

fn hex(data: &[u8], out: &mut Vec<u8>) {
    for (index, byte) in data.iter().take(SHOWN_HEX_BYTES).enumerate() {
        write(out, format_args!("{}{byte:02X}", if index > 0 { " " } else { "" }));
    }
    if data.len() > SHOWN_HEX_BYTES {
        out.extend(b" ...");
    }
}

fn metadata(name: &str, value: &MetadataValue, out: &mut Vec<u8>) {
    out.extend(name.bytes());
    match value {
        // yara prints this space too.
        MetadataValue::Integer(value) => write(out, format_args!(" ={value}")),
        MetadataValue::Boolean(value) => write(out, format_args!("={value}")),
        MetadataValue::Text(text) => {
            out.extend(b"=\"");
            for byte in text.bytes() {
                match byte {
                    b'"' | b'\'' | b'\\' => out.extend([b'\\', byte]),
                    b' '..=b'~' => out.push(byte),
                    // The C escapes from `\a` to `\r`.
                    7..=13 => out.extend([b'\\', b"abtnvfr"[usize::from(byte - 7)]]),
                    other => write(out, format_args!("\\{other:03o}")),
                }
            }
            out.push(b'"');
        }
    }
}

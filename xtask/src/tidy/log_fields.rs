//! Checks that no log field uses a name reserved by the logger.
//!
//! A log line is a flat JSON object, so such a field would be a duplicate key. Some parsers reject the line, and others
//! drop one value.

use anyhow::Result;

use crate::tidy::code::without_comments_and_literals;
use crate::workspace::Workspace;

/// Keys that the logger adds to each line.
const RESERVED: &[&str] = &["timestamp", "level", "target", "message", "span", "spans"];
const MACROS: &[&str] = &["trace!(", "debug!(", "info!(", "warn!(", "error!(", "event!("];

pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for file in workspace.files()? {
        if file.extension().is_some_and(|extension| extension == "rs") {
            let text = workspace.text(&file)?.unwrap_or_default();
            let code = without_comments_and_literals(&text);
            let reserved = reserved_names(&code);
            problems.extend(
                reserved.iter().map(|name| format!("{} logs a field with the reserved name `{name}`", file.display())),
            );
        }
    }
    Ok(problems)
}

/// Returns the names in [`RESERVED`] that `code` uses as log fields.
fn reserved_names(code: &str) -> Vec<&str> {
    let calls = MACROS.iter().flat_map(|name| code.match_indices(name).map(move |(at, name)| &code[at + name.len()..]));
    calls.flat_map(arguments).filter_map(field).filter(|name| RESERVED.contains(name)).collect()
}

/// Splits the arguments of a call at top-level commas. `call` starts after the opening parenthesis.
fn arguments(call: &str) -> Vec<&str> {
    let (mut depth, mut start, mut arguments) = (0, 0, Vec::new());
    for (at, c) in call.char_indices() {
        match c {
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' if depth > 0 => depth -= 1,
            ')' | ']' | '}' => {
                arguments.push(&call[start..at]);
                break;
            }
            ',' if depth == 0 => {
                arguments.push(&call[start..at]);
                start = at + 1;
            }
            _inside => {}
        }
    }
    arguments
}

/// Returns the field name of an argument written as `name`, `%name` or `name = value`.
fn field(argument: &str) -> Option<&str> {
    let argument = argument.trim().trim_start_matches(['%', '?']);
    let end = argument.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(argument.len());
    let (name, rest) = argument.split_at(end);
    let rest = rest.trim_start();
    (rest.is_empty() || (rest.starts_with('=') && !rest.starts_with("=="))).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::reserved_names;

    #[test]
    fn detects_a_reserved_field_name() {
        for code in [
            r#"warn!(%target, "")"#,
            r#"info!(a, ?target, "")"#,
            "error!(\n    a = f(b, c),\n    target = %x.y,\n    \"\"\n)",
            r#"tracing::debug!(target, "")"#,
        ] {
            assert_eq!(reserved_names(code), ["target"], "{code}");
        }
        assert_eq!(reserved_names(r#"warn!(message, "")"#), ["message"]);
    }

    #[test]
    fn other_uses_of_the_word_are_fine() {
        for code in [r#"info!(target: "", a, "")"#, r#"info!(to = %target, "", target.x)"#, "f(target, level)"] {
            assert_eq!(reserved_names(code), [""; 0], "{code}");
        }
    }
}

//! Replaces the built-in variables of a source with those that have THOR's meaning.

use std::collections::BTreeSet;

use super::{InternalVariable, variable_spans};
use crate::lexer::{Kind, Lexer, rule_name_spans, strip_quotes};

/// Returns `text` with THOR's variables, or `None` if it uses none that differ.
pub(crate) fn rename_for_thor(text: &str) -> Option<String> {
    let spans = variable_spans(text);
    if spans.is_empty() {
        return None;
    }
    // A rule with the name of a variable shadows it.
    let rules: BTreeSet<&str> = rule_name_spans(text).map(|span| &text[span]).collect();
    let mut renamed = String::with_capacity(text.len());
    let mut done = 0;
    for span in spans {
        let variable = match &text[span.clone()] {
            name if rules.contains(name) => continue,
            "filepath" if needs_final_separator(&text[span.end..]) => InternalVariable::HostPrefix,
            "filepath" => InternalVariable::HostDirectory,
            "filename" => InternalVariable::HostName,
            "extension" => InternalVariable::HostExtension,
            "filetype" => InternalVariable::ThorFileType,
            "owner" => InternalVariable::HostOwner,
            _ => continue,
        };
        renamed.push_str(&text[done..span.start]);
        renamed.push_str(variable.name());
        done = span.end;
    }
    renamed.push_str(&text[done..]);
    Some(renamed)
}

/// Returns whether the comparison that follows `filepath` should see the directory with a final separator.
///
/// Published rules expect both forms: `filepath == "/var/log"`, and `filepath contains "\\App_Data\\"` for a file
/// directly in that directory. The separator is left out only where a comparison depends on the end of the value.
fn needs_final_separator(after: &str) -> bool {
    let Some(Comparison { operator, operand }) = Comparison::read(after) else { return false };
    match operator {
        "contains" | "icontains" | "startswith" | "istartswith" => true,
        "matches" => !has_end_anchor(operand) || operand.contains(r"\/$"),
        _ => {
            operand.starts_with('"') && [r"\\", "/"].iter().any(|separator| strip_quotes(operand).ends_with(separator))
        }
    }
}

/// Returns whether a regular expression has a `$` that follows neither a backslash nor a bracket. After a backslash, it
/// is a literal dollar sign, or anchors a final separator.
fn has_end_anchor(regex: &str) -> bool {
    regex.match_indices('$').any(|(at, _)| !regex[..at].ends_with(['\\', '[']))
}

/// The operator that follows a string variable, and the first token of its right operand.
pub(crate) struct Comparison<'a> {
    pub(crate) operator: &'a str,
    pub(crate) operand: &'a str,
}

impl<'a> Comparison<'a> {
    /// Reads the comparison at the start of `after`, if there is one.
    pub(crate) fn read(after: &'a str) -> Option<Self> {
        const WORDS: [&str; 8] =
            ["contains", "icontains", "startswith", "istartswith", "endswith", "iendswith", "iequals", "matches"];
        let mut lexemes = Lexer::new(after);
        let first = lexemes.next()?;
        let operator = if first.kind == Kind::Word {
            WORDS.into_iter().find(|word| *word == &after[first.range.clone()])?
        } else {
            // The lexer splits these operators into two tokens.
            let second = lexemes.next()?;
            ["==", "!="].into_iter().find(|operator| *operator == &after[first.range.start..second.range.end])?
        };
        Some(Self { operator, operand: &after[lexemes.next()?.range] })
    }
}

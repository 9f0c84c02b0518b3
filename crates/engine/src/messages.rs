//! Returns libyara's diagnostics and statistics verbatim, for compatibility with the `yara` command.

use std::ffi::CString;

use rules::{DefinedValue, Definition};

use crate::{ExternalKind, check::in_parallel, externals::not_redefined, raw_compiler::RawCompiler};

/// libyara's error message for `import 1`.
pub(crate) const INJECTED_ERROR: &str = "syntax error, unexpected integer number, expecting text string";

/// The value of a user-defined external variable.
#[derive(Clone, PartialEq, Debug)]
pub enum Variable {
    Integer(i64),
    Float(f64),
    Boolean(bool),
    Text(CString),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    pub is_error: bool,
    /// Line number, starting at 1.
    pub line: usize,
    /// The rule that libyara was compiling.
    pub rule: Option<String>,
    pub text: String,
}

pub(crate) fn empty_value(kind: ExternalKind) -> Variable {
    match kind {
        ExternalKind::Text => Variable::Text(CString::default()),
        ExternalKind::Integer => Variable::Integer(0),
        ExternalKind::Boolean => Variable::Boolean(false),
    }
}

/// Returns the external variables to use when checking a ruleset. These are the built-in variables, set to empty
/// values, and the variables in `definitions`.
pub fn variables(definitions: &[Definition]) -> Vec<(String, Variable)> {
    let built_in = not_redefined(definitions).map(|external| (external.name.to_owned(), empty_value(external.kind)));
    let defined = definitions.iter().map(|definition| {
        let value = match definition.value() {
            DefinedValue::Text(text) => Variable::Text(CString::new(text.as_str()).unwrap_or_default()),
            DefinedValue::Integer(number) => Variable::Integer(*number),
            DefinedValue::Float(number) => Variable::Float(*number),
            DefinedValue::Boolean(value) => Variable::Boolean(*value),
        };
        (definition.name().to_owned(), value)
    });
    built_in.chain(defined).collect()
}

/// Runs [`messages`] on each text, in parallel.
pub fn messages_of_each(
    texts: &[String],
    variables: &[(String, Variable)],
    strict_escape: bool,
) -> Result<Vec<Vec<Message>>, String> {
    in_parallel(texts, |text| messages(text, variables, strict_escape)).into_iter().collect()
}

/// Returns the warnings and errors of one text, in libyara's order. Only the given variables are defined; Dragnet's
/// built-in variables are not.
///
/// `strict_escape` adds warnings for unknown escapes in regular expressions.
pub fn messages(text: &str, variables: &[(String, Variable)], strict_escape: bool) -> Result<Vec<Message>, String> {
    let rejected: Vec<_> = rules::unsafe_syntax(text)
        .into_iter()
        .map(|problem| {
            let line = text[..problem.span.start].matches('\n').count() + 1;
            Message { is_error: true, line, rule: None, text: problem.message }
        })
        .collect();
    if !rejected.is_empty() {
        return Ok(rejected);
    }
    let (compiler, messages) = new_compiler(text.len(), variables, strict_escape)?.add("default", text)?;
    if compiler.is_none() && !messages.iter().any(|message| message.is_error) {
        return Err("libyara rejected the rules without a message".to_owned());
    }
    Ok(messages)
}

/// Compiles texts, each in its own namespace, and returns the report of `yara --print-stats`.
pub fn statistics(texts: &[String], variables: &[(String, Variable)]) -> Result<String, String> {
    let mut compiler = new_compiler(texts.iter().map(String::len).sum(), variables, false)?;
    for (namespace, text) in texts.iter().enumerate() {
        compiler = compiler.add(&namespace.to_string(), text)?.0.ok_or("the rules do not compile")?;
    }
    let stats = compiler.statistics()?;
    let totals = [
        ("size of AC transition table", stats.ac_tables_size.to_string()),
        ("average length of AC matches lists", format!("{:.6}", stats.ac_average_match_list_length)),
        ("number of rules", stats.num_rules.to_string()),
        ("number of strings", stats.num_strings.to_string()),
        ("number of AC matches", stats.ac_matches.to_string()),
        ("number of AC matches in root node", stats.ac_root_match_list_length.to_string()),
    ];
    let mut lines: Vec<_> = totals.iter().map(|(label, value)| format!("{label:<35}: {value}\n")).collect();
    let row = |(index, length): (usize, &u32)| format!(" {index:3}: {length}\n");
    lines.push(format!("number of AC matches in top {} longest lists\n", stats.top_ac_match_list_lengths.len()));
    lines.extend((1..).zip(&stats.top_ac_match_list_lengths).map(row));
    lines.push("match list length percentiles\n".to_owned());
    lines.extend(stats.ac_match_list_length_pctls.iter().enumerate().rev().map(row));
    Ok(lines.concat())
}

pub(crate) fn new_compiler(
    text_bytes: usize,
    variables: &[(String, Variable)],
    strict_escape: bool,
) -> Result<RawCompiler, String> {
    let mut compiler = RawCompiler::new(text_bytes, strict_escape)?;
    for (name, value) in variables {
        compiler.define(name, value)?;
    }
    Ok(compiler)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_warnings_for_a_valid_source() {
        let text = "rule a { strings: $a = \"x\" condition: $a }";
        let found = messages(text, &[], false).unwrap();
        assert!(
            matches!(&found[..], [warning] if !warning.is_error && warning.text.contains("slow down")),
            "{found:?}"
        );
    }

    #[test]
    fn short_text_may_outgrow_its_buffers() {
        let (patterns, expression) =
            ("$ = \"needle\" xor wide ascii ".repeat(20), "$ = /abcd(e\\w[f-k]){3,9}/ ".repeat(200));
        let text = format!(
            "rule a {{ strings: {patterns}{expression} condition: any of them }}\nrule b {{ condition: a and c }}"
        );
        let errors: Vec<_> = messages(&text, &[], false).unwrap().into_iter().filter(|it| it.is_error).collect();
        assert!(matches!(&errors[..], [error] if error.line == 2 && error.text.ends_with("\"c\"")), "{errors:?}");
    }

    #[test]
    fn only_the_given_variables_exist() {
        let text = "rule a {\n condition: filename == \"x\" }";
        let found = messages(text, &[], false).unwrap();
        let expected = Message {
            is_error: true,
            line: 2,
            rule: Some("a".to_owned()),
            text: "undefined identifier \"filename\"".to_owned(),
        };
        assert_eq!(found, [expected]);
        let variable = Variable::Text(CString::new("x").unwrap());
        assert_eq!(messages(text, &[("filename".to_owned(), variable)], false).unwrap(), []);
    }
}

//! Reports compile errors and warnings in the format of `yara`.

use anyhow::Result;
use engine::Message;
use local_scan::check::Options;
use rules::{Analyzer, YaraCliSource, YaraCliSources};
use scanner::compiler;

use super::{
    args::{Args, Tool},
    as_limit,
    input::Rules,
};
use crate::{render::eprint_bytes, report::AlreadyReported};

/// One message, as `yara` prints it on standard error.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Line {
    /// The index of the rule file on the command line.
    file: usize,
    is_error: bool,
    text: String,
}

/// Returns the errors and warnings that `yara` would print for the rules. As in `yara`, only the user's variables are
/// defined, and reporting stops after the first file with an error.
pub(super) fn check(args: &Args, rules: &Rules, analyzer: &Analyzer<'_>) -> Result<Vec<Line>, compiler::Error> {
    let texts: Vec<_> = rules.gathered.sources.iter().map(|source| source.source.text.as_str()).collect();
    let messages = local_scan::check::messages(analyzer, &texts, &options(args, rules))?;
    Ok(lines(args.tool, &rules.gathered, &messages))
}

/// Returns the report of `--print-stats`.
pub(super) fn statistics(args: &Args, rules: &Rules) -> Result<String, compiler::Error> {
    let texts = rules.gathered.sources.iter().map(|source| source.source.text.clone()).collect();
    compiler::statistics(&options(args, rules).input(texts))
}

fn options<'r>(args: &Args, rules: &'r Rules) -> Options<'r> {
    let patterns_per_rule = as_limit(args.max_strings_per_rule);
    Options { variables: &rules.variables.0, patterns_per_rule, strict_escape: args.strict_escape }
}

/// Prints warnings and errors, and fails if `yara` would stop.
pub(super) fn print_diagnostics(args: &Args, lines: &[Line]) -> Result<()> {
    let mut failed = false;
    for line in lines.iter().filter(|line| line.is_error || !args.no_warnings) {
        eprint_bytes(line.text.as_bytes());
        failed |= line.is_error || args.fail_on_warnings;
    }
    if failed { Err(AlreadyReported.into()) } else { Ok(()) }
}

/// Formats compiler messages. `messages` has one list per source.
fn lines(tool: Tool, gathered: &YaraCliSources, messages: &[Vec<Message>]) -> Vec<Line> {
    let mut lines = Vec::new();
    for (source, messages) in gathered.sources.iter().zip(messages) {
        lines.extend(messages.iter().map(|message| line(tool, source, message)));
    }
    lines.sort_by_key(|line| line.file);
    let last = lines.iter().find(|line| line.is_error).map_or(usize::MAX, |line| line.file);
    let includes = gathered.problems.iter().map(|problem| Line {
        file: 0,
        is_error: true,
        text: outside_rule(tool, "error", &format!("{}({})", problem.path, problem.line), &problem.message),
    });
    includes.chain(lines.into_iter().take_while(|line| line.file <= last)).collect()
}

fn line(tool: Tool, source: &YaraCliSource, message: &Message) -> Line {
    let Message { is_error, line, rule, text } = message;
    let origin = source.source.origin(*line);
    let location = format!("{}({})", origin.file, origin.line);
    let kind = if *is_error { "error" } else { "warning" };
    let text = match rule {
        Some(rule) => format!("{kind}: rule \"{rule}\" in {location}: {text}"),
        None => outside_rule(tool, kind, &location, text),
    };
    Line { file: source.file_at(source.source.line_start(*line)), is_error: *is_error, text }
}

fn outside_rule(tool: Tool, kind: &str, location: &str, text: &str) -> String {
    match tool {
        Tool::Yara => format!("{location}: {kind}: {text}"),
        Tool::Yarac => format!("{kind}: {location}: {text}"),
    }
}

#[cfg(test)]
mod tests {
    use rules::{RuleFile, load_yara_cli};

    use super::*;

    fn checked(files: &[(&str, &str)]) -> Vec<String> {
        let file = |(path, text): &(&str, &str)| RuleFile {
            namespace: "default".to_owned(),
            path: (*path).to_owned(),
            bytes: text.as_bytes().to_vec(),
        };
        let gathered = load_yara_cli(files.iter().map(file).collect());
        let messages = gathered.sources.iter().map(|source| engine::messages(&source.source.text, &[], false).unwrap());
        lines(Tool::Yara, &gathered, &messages.collect::<Vec<_>>()).into_iter().map(|line| line.text).collect()
    }

    #[test]
    fn messages_name_file_line_and_rule() {
        let first = "rule a { strings: $a = \"x\" condition: $a } rule b { strings: $b = \"y\" condition: $b }";
        let second = "\nrule c { condition: nothing }\nrule a { condition: true }";
        let checked = checked(&[("one", first), ("two", second), ("three", "rule d { condition: none_either }")]);
        let expected = [
            "warning: rule \"a\" in one(1): string \"$a\" may slow down scanning",
            "warning: rule \"b\" in one(1): string \"$b\" may slow down scanning",
            "error: rule \"c\" in two(2): undefined identifier \"nothing\"",
            // After the first error, libyara does not notice that the rule has ended.
            "error: rule \"c\" in two(3): duplicated identifier \"a\"",
        ];
        assert_eq!(checked, expected);
    }

    #[test]
    fn rules_may_reference_rules_of_earlier_files() {
        let text = "rule b { condition: a }";
        assert_eq!(checked(&[("one", "rule a { condition: true }"), ("two", text)]), Vec::<String>::new());
    }
}

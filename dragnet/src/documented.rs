//! Checks that every example command in the documentation and in `--help` parses.

use clap::Parser as _;
use testcluster::{Checkout, commands, documented_commands};

use crate::command_line::{BUNDLE, command_line};

/// Replaces placeholders with valid values.
fn fill_placeholders(word: &str) -> String {
    let mut word = word.to_owned();
    for placeholder in ["CORPUS", "DESTINATION", "NAMESPACE", "NAME", "ORDINAL", "POD", "RULESET", "TENANT"] {
        word = word.replace(placeholder, &placeholder.to_lowercase());
    }
    word
}

fn parse_error(words: &[String]) -> Option<String> {
    let words_of = |from: usize| words[from..].iter().map(|word| fill_placeholders(word));
    let rejected = match words.get(1).map(String::as_str) {
        Some("kv-server") => kv_server::config::Args::try_parse_from(words_of(1)).err(),
        Some("orchestrator") => orchestrator::config::Args::try_parse_from(words_of(1)).err(),
        Some("router") => router::config::Args::try_parse_from(words_of(1)).err(),
        Some("site") => crate::site_program::command().try_get_matches_from(words_of(1)).err(),
        Some("scan-worker") => scan_worker::config::Args::try_parse_from(words_of(1)).err(),
        Some("shadow") => shadow::config::Args::try_parse_from(words_of(1)).err(),
        Some("web") => web::config::Args::try_parse_from(words_of(1)).err(),
        _ => command_line().try_get_matches_from(words_of(0)).err(),
    };
    rejected.filter(clap::Error::use_stderr).map(|error| format!("{}\n{error}", words.join(" ")))
}

#[test]
fn documented_commands_parse() {
    let root = Checkout::find().unwrap().repository().to_owned();
    let mut examples = documented_commands(&root, "dragnet", usize::MAX).unwrap();
    for mut inside in documented_commands(&root, "kubectl", 4).unwrap() {
        if let Some(at) = inside.argv.iter().position(|word| word == "/dragnet") {
            inside.argv.drain(..at);
            examples.push(inside);
        }
    }
    let rejected: Vec<String> = examples
        .iter()
        .filter_map(|command| parse_error(&command.argv).map(|error| format!("{}: {error}", command.page.display())))
        .collect();
    assert!(rejected.is_empty(), "{}", rejected.join("\n"));
    assert!(examples.len() > 30, "only {} commands", examples.len());
}

#[test]
fn help_examples_parse() {
    fn examples(command: &clap::Command, into: &mut Vec<Vec<String>>) {
        let texts = command.get_after_help().into_iter().chain(command.get_after_long_help());
        let help = texts.map(ToString::to_string).collect::<Vec<_>>().join("\n");
        let help: String = help.split("\\\n").map(str::trim_start).collect();
        // Three or more spaces separate an example from its description.
        let lines = help.lines().filter_map(|line| line.strip_prefix("  ")).filter_map(|line| line.split("   ").next());
        into.extend(
            lines
                .flat_map(commands)
                .filter(|words| words[0] == "dragnet" && !words.iter().any(|word| word == ".." || word == "…")),
        );
        command.get_subcommands().for_each(|sub| examples(sub, into));
    }
    let mut all = Vec::new();
    BUNDLE.all_command_lines().iter().for_each(|command| examples(command, &mut all));
    let rejected: Vec<String> = all.iter().filter_map(|words| parse_error(words)).collect();
    assert!(rejected.is_empty(), "{}", rejected.join("\n"));
    assert!(all.len() > 40, "only {} examples", all.len());
}

#[test]
fn invalid_commands_are_detected() {
    for invalid in
        ["dragnet receipt --exception x", "dragnet cluster backups --of", "dragnet corpus ad programs /usr/bin"]
    {
        let words: Vec<String> = invalid.split(' ').map(str::to_owned).collect();
        assert!(parse_error(&words).is_some(), "{invalid}");
    }
}

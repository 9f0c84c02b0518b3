//! `dragnet __complete WORD.. CURRENT`: lists the corpora or rulesets that complete a command line.
//!
//! The completion scripts pass the words before the cursor, and then the start of the word at the cursor. The command
//! exits with 1 if that word is not the name of a corpus or ruleset, so that the script completes it as usual.

use std::{ffi::OsString, path::Path, process::ExitCode, time::Duration};

use anyhow::{Context as _, Result};
use auth::credentials::Credentials;
use clap::{Arg, ArgMatches, Command, FromArgMatches as _};
use client::names::key_name;
use tokio::time::timeout;
use types::Name;

use crate::{
    args::Global,
    commands::connect,
    render::Out,
    report::{format_error, notify},
};

/// The first argument. It is not a subcommand, so that help, man pages and completions do not list it.
pub(crate) const COMMAND: &str = "__complete";

/// Time to wait for the cluster. The user's shell is blocked meanwhile.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Replaces the word at the cursor, to see which argument clap assigns it to. It is a valid name.
const PLACEHOLDER: &str = "dragnet-word-at-cursor";

/// The options whose value is a name.
pub(super) const OPTIONS: [(&str, Kind); 6] = [
    ("corpus", Kind::Corpus),
    ("known-good", Kind::Corpus),
    ("ruleset", Kind::Ruleset),
    ("gating-ruleset", Kind::Ruleset),
    ("against", Kind::Ruleset),
    ("into", Kind::Ruleset),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Corpus,
    Ruleset,
}

/// A command line whose cursor is at a name.
#[derive(Debug)]
struct Request {
    kind: Kind,
    /// The global options so far, which select the cluster and the tenant.
    global: Global,
    /// The text before the name in the same word, such as `--corpus=`.
    lead: String,
    /// The start of the name.
    prefix: String,
}

/// Prints the names that complete `words`, one per line.
pub(crate) async fn run(cli: Command, words: &[OsString]) -> ExitCode {
    let words: Vec<_> = words.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let Some(request) = Request::parse(cli, &words) else { return ExitCode::FAILURE };
    // A failure leaves the list empty, because file names would be wrong here. The scripts hide standard error.
    if let Err(error) = request.print_names().await {
        notify(format_error(&error).trim_end());
    }
    ExitCode::SUCCESS
}

impl Request {
    /// Returns `None` if the last word is not the name of a corpus or ruleset.
    fn parse(cli: Command, words: &[String]) -> Option<Self> {
        let (current, before) = words.split_last()?;
        let (lead, prefix) = match current.split_once('=') {
            Some((option, value)) if option.starts_with("--") => (format!("{option}="), value),
            _ if current.starts_with('-') => return None,
            _ => (String::new(), current.as_str()),
        };
        let mut line = vec!["dragnet".to_owned()];
        line.extend(join_split_words(before));
        line.push(format!("{lead}{PLACEHOLDER}"));
        // The line is incomplete, so required arguments may be missing.
        let mut cli = cli.ignore_errors(true);
        let matches = cli.try_get_matches_from_mut(line).ok()?;
        let kind = kind_at_cursor(&cli, &matches)?;
        Some(Self { kind, global: Global::from_arg_matches(&matches).ok()?, lead, prefix: prefix.to_owned() })
    }

    async fn print_names(self) -> Result<()> {
        let Self { kind, global, lead, prefix } = self;
        // Other commands may get a certificate through kubectl, which is too slow here and may ask questions.
        let read = |dir: &Path| Credentials::read(dir).context("failed to load the client certificate");
        let credentials = global.identity.as_deref().map(read).transpose()?;
        let cluster = connect(global.cluster, global.tenant, credentials, None);
        let list = async {
            let keys: Vec<_> = match kind {
                Kind::Corpus => cluster.corpora().await?.into_iter().map(|corpus| corpus.key).collect(),
                Kind::Ruleset => cluster.rulesets().await?.into_iter().map(|ruleset| ruleset.key).collect(),
            };
            anyhow::Ok(keys)
        };
        let keys = timeout(TIMEOUT, list).await.context("the cluster did not respond in time")??;
        let mut out = Out::new(false);
        for name in keys.iter().map(|key| key_name(key.as_ref())) {
            // The shell inserts the text into the command line, and a valid name needs no quotes there.
            if name.starts_with(&prefix) && Name::new(name).is_ok() {
                out.line(format!("{lead}{name}"))?;
            }
        }
        out.flush()
    }
}

/// Restores words such as `host:7601` and `--tenant=red`, which bash splits around `:` and `=`.
fn join_split_words(words: &[String]) -> Vec<String> {
    let mut joined: Vec<String> = Vec::new();
    let mut continues_word = false;
    for word in words {
        let is_separator = word == ":" || word == "=";
        match joined.last_mut() {
            // An option may also take its value from the next word, which may be the one at the cursor.
            Some(last) if word == "=" && last.starts_with("--") => continue,
            Some(last) if is_separator || continues_word => last.push_str(word),
            _ => joined.push(word.clone()),
        }
        continues_word = is_separator;
    }
    joined
}

/// Returns the kind of name that the argument with the placeholder takes.
fn kind_at_cursor(mut command: &Command, mut matches: &ArgMatches) -> Option<Kind> {
    let mut path = Vec::new();
    while let Some((name, inner)) = matches.subcommand() {
        command = command.find_subcommand(name)?;
        matches = inner;
        path.push(name);
    }
    let has_placeholder = |arg: &&Arg| {
        let values = matches.try_get_raw(arg.get_id().as_str());
        values.is_ok_and(|values| values.into_iter().flatten().any(|value| value == PLACEHOLDER))
    };
    kind_of(&path, command.get_arguments().find(has_placeholder)?)
}

/// Returns the kind of name that an argument of the subcommand at `path` takes.
fn kind_of(path: &[&str], arg: &Arg) -> Option<Kind> {
    if let Some(long) = arg.get_long() {
        if path == ["rules", "push"] && long == "name" {
            return Some(Kind::Ruleset);
        }
        return OPTIONS.iter().find(|(option, _)| *option == long).map(|(_, kind)| *kind);
    }
    match (arg.get_value_names()?.first()?.as_str(), path) {
        // These take a new name, or that of a query.
        ("NAME", [_, "add"] | ["rules", "query", ..]) => None,
        ("CORPUS", _) | ("NAME", ["corpus", ..]) => Some(Kind::Corpus),
        ("RULESET" | "RULESETS", _) | ("NAME", ["rules" | "feeds" | "receipt", ..]) => Some(Kind::Ruleset),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::Args;

    fn parse(line: &str) -> Option<Request> {
        Request::parse(Args::command(), &line.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn arguments_that_take_names_are_recognized() {
        let corpora = ["corpus show ", "corpora delete f", "verdict ", "findings --corpus ", "search --corpus=f"];
        let rulesets =
            ["receipt ", "rules disable w", "hunt watch web ", "rules push dir --name ", "findings --ruleset = "];
        let others =
            ["", "corpus ", "corpus add ", "corpus show a ", "corpus show --j", "rules push ", "rules query show "];
        for (lines, kind) in [(&corpora[..], Some(Kind::Corpus)), (&rulesets, Some(Kind::Ruleset)), (&others, None)] {
            for line in lines {
                assert_eq!(parse(line).map(|request| request.kind), kind, "{line:?}");
            }
        }
    }

    #[test]
    fn global_options_on_the_line_select_the_cluster() {
        let request = parse("--cluster a : 1,b : 2 rules disable --tenant = red we").unwrap();
        assert_eq!(request.global.cluster, ["a:1", "b:2"]);
        assert_eq!(request.global.tenant.unwrap().to_string(), "red");
        assert_eq!(request.prefix, "we");
    }
}

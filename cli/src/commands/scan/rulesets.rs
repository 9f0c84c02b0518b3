//! Loads the rulesets of a local scan, and traces each hit back to its ruleset.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
};

use anyhow::{Context as _, Result, ensure};
use authoring::Compiled;
use rules::{EncodedUnits, Owners};
use scanner::wire::Hit;
use types::{Digest, DisabledRules, MAX_RULESET_BYTES, Name, RulesetArtifact, Severity};

use super::warnings;
use crate::{
    commands::{
        feeds::{local::UsedRevision, public},
        rules::{FEED_PREFIX, Options, RuleInput, combine_for_scanners, compile_input, default_name, warn_unused},
    },
    examples,
    render::{bytes, one_line, shell_quote},
    report::notify,
};

/// The rules of one `--rules`.
pub(super) struct Ruleset {
    /// A name that no other ruleset of the scan has.
    pub(super) name: String,
    /// The severity of the rules that state none.
    pub(super) default_severity: Option<Severity>,
    input: RuleInput,
    owners: Owners,
}

/// The rulesets of a scan, in the order of the command line.
pub(super) struct Rulesets {
    rulesets: Vec<Ruleset>,
    pub(super) units: EncodedUnits,
    /// Whether any rule can have findings.
    pub(super) has_rules: bool,
    /// The names of the dataset variables that the rules use.
    pub(super) dataset_variables: Vec<String>,
    pub(super) feeds: Vec<UsedRevision>,
}

/// Parses the values of `--rules`, and removes those that repeat an earlier one.
pub(super) fn parse_inputs(arguments: &[PathBuf]) -> Result<Vec<RuleInput>> {
    let (mut inputs, mut seen) = (Vec::new(), Vec::new());
    for argument in arguments {
        let input = RuleInput::parse(argument)?;
        let identity = match &input {
            RuleInput::Path(path) => RuleInput::Path(fs::canonicalize(path).unwrap_or_else(|_| path.clone())),
            RuleInput::Feed(_) => input.clone(),
        };
        if !seen.contains(&identity) {
            seen.push(identity);
            inputs.push(input);
        }
    }
    Ok(inputs)
}

impl Rulesets {
    /// Compiles each input as a ruleset of its own, or the example rules if there is no input. Prints their warnings.
    pub(super) fn load(inputs: &[RuleInput], options: &Options, json: bool) -> Result<Self> {
        if !inputs.is_empty() {
            return Self::compile(inputs, unique_names(inputs), options, json);
        }
        let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
        examples::write_rules(dir.path())?;
        notify("no --rules given: using the bundled example rules, which detect common traits but not all malware");
        notify(format!("for public rules, pass --rules with one of {}", public::names(FEED_PREFIX)));
        Self::compile(&[RuleInput::Path(dir.path().to_owned())], vec!["examples".to_owned()], options, json)
    }

    fn compile(inputs: &[RuleInput], names: Vec<String>, options: &Options, json: bool) -> Result<Self> {
        let (mut rulesets, mut artifacts, mut feeds) = (Vec::new(), Vec::new(), Vec::new());
        let (mut only_units, mut unused_by_all) = (None, None::<Vec<String>>);
        for (input, name) in inputs.iter().zip(names) {
            let mut loaded = compile_input(input, options, json, |analyzer, artifact| {
                if inputs.len() == 1 { Some(EncodedUnits::from_artifact(analyzer, artifact)) } else { None }
            })?;
            feeds.extend(loaded.revision.take());
            let Compiled { artifact, program, unused, .. } = warnings::report(loaded, input, options, json)?;
            only_units = program;
            match &mut unused_by_all {
                Some(names) => names.retain(|name| unused.contains(name)),
                None => unused_by_all = Some(unused),
            }
            let default_severity = match input {
                RuleInput::Path(_) => None,
                RuleInput::Feed(feed) => Some(feed.default_severity),
            };
            rulesets.push(Ruleset {
                name,
                default_severity,
                input: input.clone(),
                owners: rules::all_owners(&artifact),
            });
            artifacts.push(artifact);
        }
        warn_unused(&unused_by_all.unwrap_or_default());
        let has_rules = artifacts.iter().any(|artifact| rules::has_enabled_rules(artifact, &DisabledRules::default()));
        let units = match only_units {
            Some(units) => units,
            None => combine(&rulesets, &artifacts, options)?,
        };
        let used: BTreeSet<_> =
            artifacts.iter().flat_map(|artifact| rules::dataset_variables(&artifact.sources)).collect();
        let dataset_variables = used.iter().map(ToString::to_string).collect();
        Ok(Self { rulesets, units, has_rules, dataset_variables, feeds })
    }

    /// Returns the ruleset and the unit that report `hit`, and restores the namespace that it has in that ruleset.
    /// Returns `None` if the rule ran only as a dependency.
    pub(super) fn resolve(&self, hit: &mut Hit) -> Option<(&Ruleset, Digest)> {
        let ruleset = if let [only] = &self.rulesets[..] {
            only
        } else {
            let (name, namespace) = hit.namespace.split_once('/')?;
            let ruleset = self.rulesets.iter().find(|ruleset| ruleset.name == name)?;
            hit.namespace = namespace.to_owned();
            ruleset
        };
        Some((ruleset, ruleset.owners.get(&hit.namespace, &hit.rule)?))
    }

    /// Returns the commands that deploy the rulesets to a cluster.
    pub(super) fn deploy_commands(&self, options: &Options) -> String {
        let command = |Ruleset { name, input, .. }: &Ruleset| match input {
            RuleInput::Feed(feed) => {
                // `feeds add` lacks the options for local files.
                let mut accepted = options.clone();
                accepted.follow_links = false;
                accepted.no_cache = false;
                format!("dragnet feeds add {}{}", feed.name, accepted.to_shell_args())
            }
            RuleInput::Path(path) => {
                let word = path.to_str().and_then(shell_quote).unwrap_or_else(|| "RULES".to_owned());
                let rename = if *name == natural_name(input) { String::new() } else { format!(" --name {name}") };
                format!("dragnet rules push {word}{rename}{}", options.to_shell_args())
            }
        };
        self.rulesets.iter().map(command).collect::<Vec<_>>().join(" && ")
    }
}

fn combine(rulesets: &[Ruleset], artifacts: &[RulesetArtifact], options: &Options) -> Result<EncodedUnits> {
    let total: usize = artifacts.iter().map(RulesetArtifact::source_bytes).sum();
    let limit = bytes(MAX_RULESET_BYTES as u64);
    ensure!(total <= MAX_RULESET_BYTES, "the rules exceed the limit of {limit} in total; use them in separate scans");
    let by_name: BTreeMap<_, _> = rulesets.iter().map(|ruleset| ruleset.name.as_str()).zip(artifacts).collect();
    Ok(combine_for_scanners(&by_name, options))
}

/// Returns the name that a ruleset has when it is the only one.
fn natural_name(input: &RuleInput) -> String {
    match input {
        RuleInput::Path(path) => default_name(path).map_or_else(|_| "rules".to_owned(), |name| name.to_string()),
        RuleInput::Feed(feed) => feed.name.to_owned(),
    }
}

/// Names the rulesets. A feed always has its own name. A path whose name is taken gets a number, and a note says so.
fn unique_names(inputs: &[RuleInput]) -> Vec<String> {
    let is_feed = |input: &RuleInput| matches!(input, RuleInput::Feed(_));
    let natural_names: BTreeSet<_> = inputs.iter().map(natural_name).collect();
    let mut taken: BTreeSet<_> = inputs.iter().filter(|input| is_feed(input)).map(natural_name).collect();
    let mut names = Vec::new();
    for input in inputs {
        let natural = natural_name(input);
        let mut name = natural.clone();
        if !is_feed(input) && taken.contains(&name) {
            let mut number = 1;
            while taken.contains(&name) || natural_names.contains(&name) {
                number += 1;
                let suffix = format!("-{number}");
                name = format!("{}{suffix}", &natural[..natural.len().min(Name::MAX_LEN - suffix.len())]);
            }
            let path = one_line(&input.to_argument().to_string_lossy());
            notify(format!("note: another ruleset is named {natural}, so findings show {path} as {name}"));
        }
        taken.insert(name.clone());
        names.push(name);
    }
    names
}

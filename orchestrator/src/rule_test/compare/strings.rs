//! Finds out which of a rule's strings a lost file still has.
//!
//! Engines report the strings of matching rules only, and may stop searching once a condition is decided. Each string
//! therefore becomes a rule of its own, called a probe.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    time::Duration,
};

use protocol::v1::{self, DraftChange, DraftResult};
use rules::RuleOutline;
use tokio::time::Instant;
use tracing::warn;
use types::{Digest, FileTypeConstraint, RulesetArtifact, RulesetSource, UnitSource};

use super::{plan::Plan, report::Listed};
use crate::{
    low_priority::run_blocking,
    rule_test::files::{FileScanner, Job, Reading, Scanned, Scans},
};

const TIME_LIMIT: Duration = Duration::from_secs(10);
/// Limits that keep the response below 500,000 identifiers, and the compilation short.
const MAX_FILES: usize = 1_000;
const MAX_STRINGS_PER_RULE: usize = 500;
const MAX_STRINGS: usize = 10_000;

/// The probes of some rules.
#[derive(Default)]
struct Probes {
    text: String,
    /// The identifiers of each rule's strings.
    strings: BTreeMap<usize, Vec<String>>,
    count: usize,
}

/// Adds the strings to the first lost findings and missed samples in `listed`. A failure only leaves them out.
pub(super) async fn explain(scanner: &mut FileScanner<'_>, plan: &Plan, listed: &mut [Listed]) {
    let Some(excerpt) = &plan.excerpt else { return };
    let mut losses = Vec::new();
    for entry in listed {
        let is_loss = matches!(entry.file.result(), DraftResult::Lost | DraftResult::SampleMissed);
        if is_loss && plan.rules[entry.rule].change != DraftChange::Removed && losses.len() < MAX_FILES {
            losses.push(entry);
        }
    }
    let probes = run_blocking(|| Probes::new(plan, excerpt, losses.iter().map(|entry| entry.rule).collect()));
    losses.retain(|entry| probes.strings.get(&entry.rule).is_some_and(|strings| !strings.is_empty()));
    let Ok(job) = Job::new(&probes.artifact(excerpt), Instant::now() + TIME_LIMIT) else { return };
    let mut scans = Scans::default();
    let files: Vec<_> = losses.iter().filter_map(|entry| entry.scanned).collect();
    if let Err(status) = scanner.scan(&job, files, &mut scans).await {
        warn!(error = status.message(), "failed to find the matching strings of lost files");
    }
    for entry in losses {
        if let Some(Reading::Scanned(scanned)) = entry.scanned.map(|file| scans.reading(file, &entry.place)) {
            entry.file.strings = probes.strings_in(scanned, entry);
        }
    }
}

impl Probes {
    /// Builds the probes of the `wanted` rules, as far as the limits allow.
    fn new(plan: &Plan, excerpt: &RulesetArtifact, wanted: BTreeSet<usize>) -> Self {
        let mut by_namespace = BTreeMap::<&str, BTreeMap<&str, usize>>::new();
        for position in wanted {
            let id = &plan.rules[position].id;
            by_namespace.entry(&id.namespace).or_default().insert(&id.name, position);
        }
        let mut probes = Self::default();
        for source in &excerpt.sources {
            let Some(positions) = by_namespace.get(source.namespace.as_str()) else { continue };
            for rule in rules::outline(&source.text) {
                let strings = rule.patterns.len();
                if let Some(position) = positions.get(rule.name.as_str())
                    && strings <= MAX_STRINGS_PER_RULE
                    && probes.count + strings <= MAX_STRINGS
                {
                    probes.add(*position, &source.text, &rule);
                }
            }
        }
        probes
    }

    fn add(&mut self, position: usize, text: &str, rule: &RuleOutline) {
        let mut identifiers = Vec::new();
        for (number, pattern) in rule.patterns.iter().enumerate() {
            // The text after the last string already ends with the keyword.
            let (end, keyword) = match rule.patterns.get(number + 1) {
                Some(next) => (next.name.start, "condition:"),
                None => (rule.condition.start, ""),
            };
            let definition = text.get(pattern.value.start..end).unwrap_or_default();
            let name = probe_name(position, number);
            let _ = writeln!(self.text, "rule {name} {{ strings: $s = {definition}\n{keyword} $s }}"); // cannot fail
            identifiers.push(match text.get(pattern.name.clone()).unwrap_or_default() {
                "$" => format!("$#{}", number + 1),
                identifier => identifier.to_owned(),
            });
        }
        self.count += identifiers.len();
        self.strings.insert(position, identifiers);
    }

    /// Returns the probes as a ruleset. It has one placeholder unit, because the worker splits it in its sandbox.
    fn artifact(&self, excerpt: &RulesetArtifact) -> RulesetArtifact {
        let unit = UnitSource {
            digest: Digest::of(self.text.as_bytes()),
            source: 0,
            rules: vec!["probes".to_owned()],
            ranges: Vec::new(),
            file_types: FileTypeConstraint::Any,
        };
        let source = RulesetSource { namespace: "probes".to_owned(), text: self.text.clone() };
        RulesetArtifact::new(excerpt.engine, vec![source], vec![unit])
    }

    /// Returns `None` if a probe may have missed its string.
    fn strings_in(&self, scanned: &Scanned, entry: &Listed) -> Option<v1::DraftStrings> {
        let prefix = probe_prefix(entry.rule);
        if scanned.doubt_at(|_, probe| probe.starts_with(&prefix)).is_some() {
            return None;
        }
        let matched: BTreeSet<&str> = if entry.file.result() == DraftResult::SampleMissed {
            scanned.hits_within(&entry.place).map(|hit| hit.rule.as_str()).collect()
        } else {
            scanned.hits_at(&entry.place).map(|hit| hit.rule.as_str()).collect()
        };
        let mut strings = v1::DraftStrings::default();
        for (number, identifier) in self.strings.get(&entry.rule)?.iter().enumerate() {
            let is_matching = matched.contains(probe_name(entry.rule, number).as_str());
            let list = if is_matching { &mut strings.matching } else { &mut strings.missing };
            list.push(identifier.clone());
        }
        Some(strings)
    }
}

fn probe_prefix(rule: usize) -> String {
    format!("probe_{rule}_")
}

fn probe_name(rule: usize, string: usize) -> String {
    format!("{}{string}", probe_prefix(rule))
}

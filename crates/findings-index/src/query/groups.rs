//! Groups findings by rule or by file.

use std::{cmp::Reverse, collections::HashSet};

use types::Severity;

use super::{Cursor, Filter, Hit, Page, StateCounts, filter::Conditions, page::PageBuilder, scan::Scan};
use crate::{HashMap, Result, Snapshot, Triage, hosts::UNMATCHED, run::PARTITIONS};

/// Maximum number of rule names in a group.
const MAX_RULES: usize = 5;

/// The attribute that the findings of a group share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupBy {
    /// The ruleset and the name of the rule.
    Rule,
    /// The hash of the stored file.
    File,
}

/// A group of findings that match a filter and share the same rule or file.
#[derive(Clone, Debug)]
pub struct Group {
    pub latest: Hit,
    pub states: StateCounts,
    /// The highest severity level of the findings, after overrides.
    pub severity: Option<Severity>,
    /// Up to 5 distinct rule names, ordered by descending severity and then by name.
    pub rules: Vec<String>,
    /// Whether `rules` omits some names.
    pub has_more_rules: bool,
    /// Number of distinct hosts among the findings.
    pub hosts: u64,
}

/// A rule in the order of [`Group::rules`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RankedRule {
    severity: Reverse<Option<Severity>>,
    /// Index into the sorted rule names.
    name: u32,
}

impl RankedRule {
    /// An unused slot, which sorts after every rule.
    const NONE: Self = Self { severity: Reverse(None), name: u32::MAX };
}

/// A group while its findings are collected.
#[derive(Clone, Copy)]
struct Tally {
    latest: Hit,
    states: StateCounts,
    /// The first rules with distinct names, sorted. The extra slot shows whether there are more.
    rules: [RankedRule; MAX_RULES + 1],
    hosts: u64,
}

/// The pairs of a group's number and a host that have been counted.
type SeenHosts = HashSet<(usize, u32), foldhash::fast::RandomState>;

impl Tally {
    #[inline]
    fn new(latest: &Hit) -> Self {
        Self { latest: *latest, states: StateCounts::default(), rules: [RankedRule::NONE; MAX_RULES + 1], hosts: 0 }
    }

    #[inline]
    fn add(&mut self, hit: &Hit, rule: RankedRule, (number, seen): (usize, &mut SeenHosts)) {
        self.hosts += u64::from(hit.host > UNMATCHED && seen.insert((number, hit.host)));
        self.states.add(hit.state);
        if hit.cursor > self.latest.cursor {
            self.latest = *hit;
        }
        let slot = self.rules.iter().position(|it| it.name == rule.name || *it == RankedRule::NONE);
        let slot = slot.unwrap_or(MAX_RULES);
        if rule < self.rules[slot] {
            self.rules[slot] = rule;
            self.rules[..=slot].sort_unstable();
        }
    }

    #[inline]
    fn severity(&self) -> Option<Severity> {
        self.rules[0].severity.0
    }

    fn finish(&self, names: &[&str]) -> Group {
        let rules = self.rules[..MAX_RULES].iter().filter_map(|rule| names.get(rule.name as usize));
        Group {
            latest: self.latest,
            states: self.states,
            severity: self.severity(),
            rules: rules.map(|&name| name.to_owned()).collect(),
            has_more_rules: self.rules[MAX_RULES] != RankedRule::NONE,
            hosts: self.hosts,
        }
    }
}

/// The inputs of one query for groups.
struct Grouping<'a> {
    snapshot: &'a Snapshot,
    conditions: &'a Conditions<'a>,
    /// Indexed like the snapshot's rules.
    rules: Vec<RankedRule>,
}

impl Snapshot {
    /// Returns up to `limit` groups that come after `cursor`, ordered by their newest finding. If the filter sorts by
    /// severity, groups are first ordered by their highest severity.
    pub fn groups(
        &self,
        by: GroupBy,
        filter: &Filter,
        triage: &Triage,
        cursor: Option<Cursor>,
        limit: usize,
    ) -> Result<Page<Group>> {
        let conditions = Conditions::new(self, filter, triage);
        let mut names: Vec<&str> = self.rules.iter().map(|rule| rule.name.as_str()).collect();
        names.sort_unstable();
        names.dedup();
        let rules = self.rules.iter().zip(&conditions.levels).map(|(rule, level)| {
            let name = names.partition_point(|name| *name < rule.name.as_str());
            RankedRule { severity: Reverse(*level), name: u32::try_from(name).unwrap_or(u32::MAX) }
        });
        let grouping = Grouping { snapshot: self, conditions: &conditions, rules: rules.collect() };

        let scan = Scan::new(self, filter, triage)?.with_states().with_hosts()?;
        let mut page = PageBuilder::new(cursor, limit);
        let offer = |group: &Tally| page.offer(group.latest.cursor.sorted(filter.sort, group.severity()), group);
        match by {
            GroupBy::Rule => grouping.by_rule(scan, offer)?,
            GroupBy::File => grouping.by_file(scan.with_hashes(), offer)?,
        }
        let Page { items, next, total } = page.finish();
        Ok(Page { items: items.iter().map(|group| group.finish(&names)).collect(), next, total })
    }
}

impl Grouping<'_> {
    fn by_rule(&self, scan: Scan<'_>, visit: impl FnMut(&Tally)) -> Result<()> {
        // Rules with the same ruleset and name share one group, which is stored under the first such rule's number.
        let mut first = HashMap::default();
        let rules = self.snapshot.rules.iter().enumerate();
        let numbers: Vec<usize> =
            rules.map(|(number, rule)| *first.entry((&rule.ruleset, &rule.name)).or_insert(number)).collect();
        let mut groups: Vec<Option<Tally>> = vec![None; numbers.len()];
        let mut seen = SeenHosts::default();
        scan.all(|hit| {
            if self.conditions.matches(hit) {
                let number = numbers[hit.rule];
                groups[number].get_or_insert_with(|| Tally::new(hit)).add(
                    hit,
                    self.rules[hit.rule],
                    (number, &mut seen),
                );
            }
        })?;
        groups.iter().flatten().for_each(visit);
        Ok(())
    }

    fn by_file(&self, mut scan: Scan<'_>, mut visit: impl FnMut(&Tally)) -> Result<()> {
        // `numbers` maps the first 16 bytes of a hash to an index into `groups`. Such small entries let the map fit in
        // a CPU cache.
        let (mut numbers, mut groups) = (HashMap::default(), Vec::<Tally>::new());
        let mut seen = SeenHosts::default();
        for partition in 0..PARTITIONS {
            // The rows of a file are adjacent in each run, so only the first one needs a lookup.
            let mut previous: Option<([u8; 16], usize)> = None;
            scan.partition(partition, |hit, hash| {
                if let Some(hash) = hash.and_then(|hash| hash.first_chunk::<16>())
                    && self.conditions.matches(hit)
                {
                    let number = match previous {
                        Some((previous_hash, number)) if previous_hash == *hash => number,
                        _ => *numbers.entry(*hash).or_insert_with(|| {
                            groups.push(Tally::new(hit));
                            groups.len() - 1
                        }),
                    };
                    previous = Some((*hash, number));
                    groups[number].add(hit, self.rules[hit.rule], (number, &mut seen));
                }
            })?;
            groups.iter().for_each(&mut visit);
            groups.clear();
            numbers.clear();
            seen.clear();
        }
        Ok(())
    }
}

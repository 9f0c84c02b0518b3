//! Groups findings by rule or by file.

use super::{Cursor, Filter, Hit, Page, StateCounts, filter::Conditions, page::PageBuilder, scan::Scan};
use crate::{HashMap, Result, Snapshot, Triage, run::PARTITIONS};

/// The attribute that the findings of a group share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupBy {
    /// The ruleset and the name of the rule.
    Rule,
    /// The hash of the stored file.
    File,
}

/// A group of findings that match a filter and share the same rule or file.
#[derive(Clone, Copy, Debug)]
pub struct Group {
    pub latest: Hit,
    pub states: StateCounts,
}

impl Group {
    #[inline]
    fn new(latest: &Hit) -> Self {
        Self { latest: *latest, states: StateCounts::default() }
    }

    #[inline]
    fn add(&mut self, hit: &Hit) {
        self.states.add(hit.state);
        if hit.cursor > self.latest.cursor {
            self.latest = *hit;
        }
    }
}

impl Snapshot {
    /// Returns up to `limit` groups that come after `cursor`, ordered by their newest finding.
    pub fn groups(
        &self,
        by: GroupBy,
        filter: &Filter,
        triage: &Triage,
        cursor: Option<Cursor>,
        limit: usize,
    ) -> Result<Page<Group>> {
        let mut page = PageBuilder::new(cursor, limit);
        let offer = |group: &Group| page.offer(group.latest.cursor, group);
        match by {
            GroupBy::Rule => self.group_by_rule(filter, triage, offer)?,
            GroupBy::File => self.group_by_file(filter, triage, offer)?,
        }
        Ok(page.finish())
    }

    fn group_by_rule(&self, filter: &Filter, triage: &Triage, visit: impl FnMut(&Group)) -> Result<()> {
        // Rules with the same ruleset and name share one group, which is stored under the first such rule's number.
        let mut first = HashMap::default();
        let rules = self.rules.iter().enumerate();
        let numbers: Vec<usize> =
            rules.map(|(number, rule)| *first.entry((&rule.ruleset, &rule.name)).or_insert(number)).collect();
        let conditions = Conditions::new(self, filter);
        let mut groups = vec![None; self.rules.len()];
        Scan::new(self, filter).with_states(triage).all(|hit| {
            if conditions.matches(hit) {
                groups[numbers[hit.rule]].get_or_insert_with(|| Group::new(hit)).add(hit);
            }
        })?;
        groups.iter().flatten().for_each(visit);
        Ok(())
    }

    fn group_by_file(&self, filter: &Filter, triage: &Triage, mut visit: impl FnMut(&Group)) -> Result<()> {
        let conditions = Conditions::new(self, filter);
        let mut scan = Scan::new(self, filter).with_states(triage).with_hashes();
        // `numbers` maps the first 16 bytes of a hash to an index into `groups`. Such small entries let the map fit in
        // a CPU cache.
        let (mut numbers, mut groups) = (HashMap::default(), Vec::<Group>::new());
        for partition in 0..PARTITIONS {
            // The rows of a file are adjacent in each run, so only the first one needs a lookup.
            let mut previous: Option<([u8; 16], usize)> = None;
            scan.partition(partition, |hit, hash| {
                if let Some(hash) = hash.and_then(|hash| hash.first_chunk::<16>()).filter(|_| conditions.matches(hit)) {
                    let number = match previous {
                        Some((previous_hash, number)) if previous_hash == *hash => number,
                        _ => *numbers.entry(*hash).or_insert_with(|| {
                            groups.push(Group::new(hit));
                            groups.len() - 1
                        }),
                    };
                    previous = Some((*hash, number));
                    groups[number].add(hit);
                }
            })?;
            groups.iter().for_each(&mut visit);
            groups.clear();
            numbers.clear();
        }
        Ok(())
    }
}

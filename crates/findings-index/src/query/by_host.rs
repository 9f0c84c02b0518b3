//! Counts the findings of each host in one scan.

use std::collections::BTreeMap;

use client::{hosts::HostFindings, triage::TriageState};
use types::Timestamp;

use super::{Filter, filter::Conditions, scan::Scan};
use crate::{Result, Snapshot, Triage, hosts::UNMATCHED};

impl Snapshot {
    /// Counts the findings in the corpora that have a host pattern, including those in gone files. The name is empty
    /// for the findings without a host.
    pub fn by_host(&self, triage: &Triage) -> Result<BTreeMap<String, HostFindings>> {
        let filter = Filter { states: TriageState::ALL.to_vec(), gone: true, inbox: true, ..Filter::default() };
        let levels = Conditions::new(self, &filter, triage).levels;
        let scan = Scan::new(self, &filter, triage)?.with_suppressions()?.with_hosts()?;
        let names = scan.host_names();
        let mut counts = vec![HostFindings::default(); names.len()];
        scan.all(|hit| {
            let first_found = (hit.cursor.time > 0).then_some(Timestamp(hit.cursor.time));
            counts[hit.host as usize].add(hit.state.is_open() && !hit.is_suppressed, levels[hit.rule], first_found);
        })?;
        let hosts = names.iter().cloned().zip(counts).skip(UNMATCHED as usize);
        Ok(hosts.filter(|(_, findings)| findings.total > 0).collect())
    }
}

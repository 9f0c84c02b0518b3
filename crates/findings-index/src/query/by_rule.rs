//! Counts the findings of each rule.

use super::{Filter, StateCounts, filter::Conditions, scan::Scan};
use crate::{Result, Rule, Snapshot, Triage};

impl Snapshot {
    /// Counts the findings that match `filter` by rule and state, in one scan. Rules without such findings are omitted.
    /// A rule is listed once for each set of attributes that its findings have.
    pub fn by_rule(&self, filter: &Filter, triage: &Triage) -> Result<Vec<(&Rule, StateCounts)>> {
        let conditions = Conditions::new(self, filter, triage);
        let mut counts = vec![StateCounts::default(); self.rules.len()];
        Scan::new(self, filter, triage)?.with_states().all(|hit| {
            if conditions.matches(hit) {
                counts[hit.rule].add(hit.state);
            }
        })?;
        let rules = self.rules.iter().map(|rule| &**rule).zip(counts);
        Ok(rules.filter(|(_, counts)| counts.total() > 0).collect())
    }
}

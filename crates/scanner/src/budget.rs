//! A memory budget that no single rule can use up.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

/// A rule may hold this many times as much as is still free.
const HELD_TO_FREE: usize = 3;

/// A number of bytes that the findings of all rules share.
///
/// One rule can take about 3/4 of the budget, a second one 3/4 of the rest, and so on. This is the dynamic threshold of
/// shared-memory switches (Choudhury and Hahne, 1998).
#[derive(Debug)]
pub struct SharedBudget {
    free: usize,
    /// The bytes that each rule holds, by the hash of its namespace and name.
    held: HashMap<u64, usize>,
}

impl SharedBudget {
    pub fn new(bytes: usize) -> Self {
        Self { free: bytes, held: HashMap::new() }
    }

    /// Takes `bytes` for a rule. Takes nothing and returns `false` if they do not fit or the rule has had its share.
    pub fn take(&mut self, namespace: &str, rule: &str, bytes: usize) -> bool {
        let held = self.held.get(&key(namespace, rule)).copied().unwrap_or(0);
        let fits = bytes == 0 || (bytes <= self.free && held <= HELD_TO_FREE * self.free);
        if fits {
            self.charge(namespace, rule, bytes);
        }
        fits
    }

    /// Takes `bytes` for a rule, even if they do not fit.
    pub fn charge(&mut self, namespace: &str, rule: &str, bytes: usize) {
        self.free = self.free.saturating_sub(bytes);
        *self.held.entry(key(namespace, rule)).or_default() += bytes;
    }
}

fn key(namespace: &str, rule: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    (namespace, rule).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_leaves_room_for_the_next() {
        let mut budget = SharedBudget::new(1000);
        let taken = ["a", "b", "a", "c"].map(|rule| (0..1000).filter(|_| budget.take("n", rule, 1)).count());
        assert_eq!(taken, [751, 187, 0, 47]);
        assert!(!budget.take("n", "d", 16) && budget.take("n", "d", 15));
    }
}

//! Carries the parsed rules of one ruleset version to the sandboxed process that splits the next.
//!
//! A server keeps a memo as opaque bytes, and gets it only from its own sandboxed processes.

use std::{
    collections::{HashMap, VecDeque},
    mem,
    sync::Mutex,
};

use rules::Analyzer;
use serde::{Deserialize, Serialize};
use types::{Digest, Lock as _, RulesetKey};

use crate::compiler::Spare;

/// Maximum size of one memo. A rule takes about 120 bytes, and rules that do not fit are parsed every time.
const MAX_MEMO_BYTES: usize = 8 << 20;
/// Maximum total size and number of a server's memos.
const MAX_BYTES: usize = 32 << 20;
const MAX_MEMOS: usize = 1024;
const KEY_BYTES: usize = 32;
const LENGTH_BYTES: usize = 4;

/// Entries of a [`rules::Cache`]. Each has a key, the length of its value in little endian, and the value.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Memo(#[serde(with = "rules::as_bytes")] Vec<u8>);

impl Memo {
    /// Runs `work` with these entries. Also returns the entries that it used or added.
    pub fn run<T>(&self, work: impl FnOnce(&Analyzer<'_>) -> T) -> (T, Self) {
        let cache =
            Cache { known: self.entries().collect(), used: Mutex::new(Self(Vec::with_capacity(self.0.len() * 2))) };
        let result = work(&Analyzer::with_cache(&cache));
        let used = mem::take(&mut *cache.used.locked());
        (result, used)
    }

    fn entries(&self) -> impl Iterator<Item = (Digest, &[u8])> {
        let mut rest = self.0.as_slice();
        std::iter::from_fn(move || {
            let (key, after) = rest.split_first_chunk::<KEY_BYTES>()?;
            let (length, after) = after.split_first_chunk::<LENGTH_BYTES>()?;
            let (value, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            rest = after;
            Some((Digest::from_bytes(*key), value))
        })
    }

    fn push(&mut self, key: &Digest, value: &[u8]) {
        if self.0.len() + KEY_BYTES + LENGTH_BYTES + value.len() <= MAX_MEMO_BYTES
            && let Ok(length) = u32::try_from(value.len())
        {
            self.0.extend_from_slice(key.as_bytes());
            self.0.extend_from_slice(&length.to_le_bytes());
            self.0.extend_from_slice(value);
        }
    }
}

struct Cache<'m> {
    known: HashMap<Digest, &'m [u8]>,
    used: Mutex<Memo>,
}

impl rules::Cache for Cache<'_> {
    fn get(&self, key: &Digest) -> Option<&[u8]> {
        let value = *self.known.get(key)?;
        self.used.locked().push(key, value);
        Some(value)
    }

    fn insert(&self, key: Digest, value: Vec<u8>) {
        self.used.locked().push(&key, &value);
    }
}

/// The parsed rules of each ruleset's last split, up to 32 MiB in all. Rulesets, and so tenants, share nothing.
///
/// Once used, it also keeps a process ready for the next call.
#[derive(Debug, Default)]
pub struct SplitCache {
    /// Oldest first.
    memos: Mutex<VecDeque<(RulesetKey, Memo)>>,
    pub(super) spare: Spare,
}

impl SplitCache {
    pub(super) fn get(&self, ruleset: &RulesetKey) -> Memo {
        self.memos.locked().iter().find(|(key, _)| key == ruleset).map(|(_, memo)| memo.clone()).unwrap_or_default()
    }

    pub(super) fn insert(&self, ruleset: &RulesetKey, memo: Memo) {
        let mut memos = self.memos.locked();
        memos.retain(|(key, _)| key != ruleset);
        if memo.0.len() <= MAX_MEMO_BYTES {
            memos.push_back((ruleset.clone(), memo));
        }
        while memos.len() > MAX_MEMOS || memos.iter().map(|(_, memo)| memo.0.len()).sum::<usize>() > MAX_BYTES {
            memos.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use types::{RulesetArtifact, RulesetSource};

    use super::*;

    fn artifact(text: &str) -> RulesetArtifact {
        rules::split(vec![RulesetSource { namespace: "n".to_owned(), text: text.to_owned() }])
    }

    fn split(memo: &Memo, text: &str) -> (RulesetArtifact, Memo) {
        memo.run(|analyzer| rules::recompute_units_with(analyzer, artifact(text)))
    }

    #[test]
    fn memo_holds_the_last_version_and_changes_no_result() {
        let mut memo = Memo::default();
        // A rule with dependencies has a second entry, for its file types.
        for (text, entries) in [
            ("rule a { condition: true }", 1),
            ("rule a { condition: true } rule b { condition: a }", 3),
            ("rule a { condition: uint16(0) == 0x5a4d } rule b { condition: a }", 3),
            ("rule b { condition: a }", 1),
        ] {
            let (result, next) = split(&memo, text);
            assert_eq!((result, next.entries().count()), (artifact(text), entries), "{text}");
            memo = next;
        }
    }

    #[test]
    fn known_rule_is_not_parsed_again() {
        let texts = ["rule a { condition: true }", "rule b { condition: true }"];
        let [a, b] = texts.map(|text| split(&Memo::default(), text).1);
        let mut swapped = Memo::default();
        swapped.push(&a.entries().next().unwrap().0, b.entries().next().unwrap().1);
        assert_eq!(split(&swapped, texts[0]).0.units[0].rules, ["b"]);
    }

    #[test]
    fn cache_is_bounded_and_separates_tenants() {
        let key = |tenant: &str| RulesetKey { tenant: tenant.parse().unwrap(), name: "rules".parse().unwrap() };
        let (cache, tenants) = (SplitCache::default(), ["a", "b", "c", "d", "e", "large"]);
        for tenant in tenants {
            cache.insert(&key(tenant), Memo(vec![0; MAX_MEMO_BYTES + usize::from(tenant == "large")]));
        }
        assert_eq!(tenants.map(|tenant| cache.get(&key(tenant)).0.len() >> 20), [0, 8, 8, 8, 8, 0]);
    }
}

//! Finds the ruleset versions in which every rule is disabled or private. Their scans say nothing about a file.

use std::sync::{Arc, LazyLock};

use objects::Object;
use scheduling::Version;
use store::{Store, keys};
use tokio::sync::OnceCell;
use types::{DisabledRules, WeightedCache};

use crate::{READ_TIMEOUT, ReadError};

const ENTRY_BYTES: usize = 128;

/// The answers for at least 32,768 versions. They depend only on their keys, so all callers share them.
static ANSWERS: LazyLock<WeightedCache<Arc<OnceCell<bool>>, { 4 << 20 }>> = LazyLock::new(WeightedCache::default);

/// Returns whether a version has a rule that is neither private nor `disabled`. Reads its sources once.
pub async fn has_enabled_rules(store: &Store, version: &Version, disabled: DisabledRules) -> Result<bool, ReadError> {
    // If the sources are lost, only the number of rules is known.
    let estimate = disabled.len() < version.units_new.saturating_add(version.units_carried) as usize;
    let answer = ANSWERS.get_or_insert(disabled.digest_with(version.digest), Arc::default(), ENTRY_BYTES);
    let artifact = Object::new(keys::ruleset(&version.digest), |bytes| serde_json::from_slice(&bytes));
    let has_rules = artifact.map(move |artifact| rules::has_enabled_rules(&artifact, &disabled));
    let read = || async { has_rules.read_within(store, READ_TIMEOUT).await.map_err(Some)?.map_err(|_| None) };
    answer.get_or_try_init(read).await.copied().or_else(|error| error.map_or(Ok(estimate), Err))
}

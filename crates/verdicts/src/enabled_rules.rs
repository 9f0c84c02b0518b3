//! Finds the results of ruleset versions in which every rule is disabled or private. They say nothing about a file.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use scheduling::GatingHunt;
use store::{Store, keys};
use tokio::sync::OnceCell;
use types::{Digest, DisabledRules, RulesetArtifact, RulesetKey, RulesetVersion, SegmentOrdinal};

use crate::{ReadError, objects};

/// Maximum number of cached answers, at about 200 bytes each.
const MAX_VERSIONS: usize = 4096;

type VersionKey = (RulesetKey, RulesetVersion, Digest);

/// A cache of whether each version has an enabled rule. Only its sources have the names of its rules.
#[derive(Default)]
pub(crate) struct EnabledRules(Mutex<BTreeMap<VersionKey, Arc<OnceCell<bool>>>>);

impl EnabledRules {
    /// Returns whether the segment has a result for which no public rule ran.
    pub(crate) async fn none_ran(
        &self,
        store: &Store,
        hunt: &GatingHunt,
        segment: SegmentOrdinal,
    ) -> Result<bool, ReadError> {
        let Some(ruleset) = &hunt.stored else { return Ok(false) };
        let Some(version) = hunt.version_of(segment).and_then(|it| ruleset.version(it)) else { return Ok(false) };
        let read = || async {
            let disabled = ruleset.disabled_rules(version.number);
            // If the sources are lost, only the number of rules is known.
            let estimate = disabled.len() >= version.units_new.saturating_add(version.units_carried) as usize;
            let decode = move |bytes: Bytes| Some(are_all_disabled(&serde_json::from_slice(&bytes).ok()?, &disabled));
            Ok(objects::read(store, keys::ruleset(&version.digest), decode).await?.unwrap_or(estimate))
        };
        self.entry((hunt.ruleset.clone(), version.number, version.digest)).get_or_try_init(read).await.copied()
    }

    fn entry(&self, key: VersionKey) -> Arc<OnceCell<bool>> {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if entries.len() >= MAX_VERSIONS {
            entries.clear();
        }
        Arc::clone(entries.entry(key).or_default())
    }
}

fn are_all_disabled(artifact: &RulesetArtifact, disabled: &DisabledRules) -> bool {
    let mut sources = artifact.sources.iter();
    sources.all(|source| rules::headers(&source.text).all(|rule| disabled.contains(&source.namespace, &rule.name)))
}

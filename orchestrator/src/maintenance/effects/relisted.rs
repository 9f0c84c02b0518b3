//! Keeps the expiry of a file's old entry from ending findings that its new entry has too.
//!
//! Normally a scan marks the old entry as carried. It cannot if the entry went without a recorded reason, as after the
//! loss of a manifest. Only then are the hunt's other findings read.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use futures::{FutureExt as _, StreamExt as _, stream};
use scheduling::{Pin, ReplacementCause, State};
use store::Store;
use types::{CorpusKey, Name, RulesetKey, Tenant};

use super::{
    CONCURRENT_COMPARISONS,
    compare::{Comparison, outlines, visit},
    read,
};
use crate::{jobs::Failure, maintenance::pins};

/// Discards the ended findings that are still among the results. Reads each affected hunt once.
pub(super) async fn discard(
    store: &Store,
    state: &State,
    tenant: &Tenant,
    comparisons: &mut [Comparison],
) -> Result<(), Failure> {
    let mut hunts: BTreeMap<(Name, Name), Vec<&mut Comparison>> = BTreeMap::new();
    for comparison in comparisons.iter_mut().filter(|comparison| !comparison.ended.is_empty()) {
        if let ReplacementCause::Expiry { may_be_relisted: true, .. } = comparison.replacement.cause
            && let Some(object) = &comparison.replacement.before
        {
            let hunt = (object.ruleset.clone(), object.corpus.clone());
            hunts.entry(hunt).or_default().push(comparison);
        }
    }
    for ((ruleset, corpus), comparisons) in hunts {
        let ended = comparisons.iter().flat_map(|comparison| comparison.ended.iter().flatten());
        let wanted: HashSet<u128> = ended.map(|finding| finding.id).collect();
        let present = find(store, tenant, current_objects(state, tenant, ruleset, corpus), wanted).await?;
        for finding in comparisons.into_iter().flat_map(|comparison| &mut comparison.ended) {
            finding.take_if(|finding| present.contains(&finding.id));
        }
    }
    Ok(())
}

fn current_objects(state: &State, tenant: &Tenant, ruleset: Name, corpus: Name) -> Vec<Pin> {
    let corpus_id = state.corpus_id(&CorpusKey { tenant: tenant.clone(), name: corpus.clone() });
    let ruleset_id = state.ruleset_id(&RulesetKey { tenant: tenant.clone(), name: ruleset.clone() });
    let coverage = corpus_id.zip(ruleset_id).and_then(|(corpus, ruleset)| state.coverage(corpus, ruleset));
    let objects = coverage.into_iter().flat_map(|coverage| coverage.findings()).map(|(segment, found)| Pin {
        corpus: corpus.clone(),
        segment,
        ruleset: ruleset.clone(),
        version: found.version,
        lease: found.lease,
    });
    objects.collect()
}

/// Returns those of `wanted` that `objects` have.
async fn find(
    store: &Store,
    tenant: &Tenant,
    objects: Vec<Pin>,
    wanted: HashSet<u128>,
) -> Result<HashSet<u128>, Failure> {
    let (wanted, mut reads) = (Arc::new(wanted), Vec::new());
    for object in objects {
        let (key, wanted) = (pins::key(tenant, &object), Arc::clone(&wanted));
        let select = move |bytes| {
            let mut found = Vec::new();
            visit(bytes, &object, &mut |id, _| found.extend(wanted.get(&id).copied()))?;
            Ok(found)
        };
        reads.push(read(store, outlines::<Vec<u128>>(key, select)).boxed());
    }
    let (mut reads, mut present) = (stream::iter(reads).buffer_unordered(CONCURRENT_COMPARISONS), HashSet::new());
    while let Some(found) = reads.next().await {
        present.extend(found?.into_iter().flatten());
    }
    Ok(present)
}

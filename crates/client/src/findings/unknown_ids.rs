//! Checks that IDs name findings. An ID reveals nothing about its finding, so this is a search with a limited cost.

use std::{collections::HashSet, time::Duration};

use findings::{Chains, Finding, FindingId};
use futures::future::BoxFuture;
use tokio::time::timeout;

use super::{Filter, ObjectReader, Pass, pass::request};
use crate::{Cluster, Error, Result, next_message, text::count};

/// The most that a search reads: about 32 batches of requests, and under 1 s of decoding.
const MAX_OBJECTS: usize = 1_000;
const MAX_FINDINGS: u64 = 100_000;
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of IDs in a warning.
const MAX_NAMED: usize = 10;

/// Returns those of `ids` that name no current finding, neither of a gone file nor a kept one. Fails if that cannot be
/// told within the limits. An ID of an alert or of an earlier version names the finding that it leads to.
pub fn unknown_ids<'a>(cluster: &'a Cluster, ids: &[FindingId]) -> BoxFuture<'a, Result<HashSet<FindingId>>> {
    let search = Box::pin(search(cluster, ids.iter().copied().collect()));
    Box::pin(async move { timeout(TIMEOUT, search).await.map_err(|_| Error::Timeout(TIMEOUT))? })
}

async fn search(cluster: &Cluster, mut ids: HashSet<FindingId>) -> Result<HashSet<FindingId>> {
    let (tenant, filter) = (cluster.tenant().to_string(), Filter { gone: true, kept: true, ..Filter::default() });
    let mut listing = cluster.list_findings(request(tenant.clone(), &filter)).await?;
    let (mut objects, mut findings) = (Vec::new(), 0);
    while let Some(object) = next_message(&mut listing).await? {
        findings += u64::from(object.findings);
        objects.push(object);
        if objects.len() > MAX_OBJECTS || findings > MAX_FINDINGS {
            return Err(Error::Conflict("there are too many findings; `dragnet findings --id` searches all".into()));
        }
    }
    let (mut pass, mut reader) = (Pass::over(objects, tenant, &filter)?, ObjectReader::new(cluster));
    let mut listed = HashSet::new();
    while !ids.is_empty()
        && let Some(batch) = pass.next(&mut reader).await?
    {
        for id in batch.findings.iter().map(Finding::id) {
            ids.remove(&id);
            listed.insert(id);
        }
    }
    if !ids.is_empty() {
        let mut chains = Chains::default();
        chains.apply(true, cluster.triage_changes("").await?.chains);
        ids.retain(|id| !listed.contains(&chains.resolve(*id)) && !listed.contains(&chains.head(*id)));
    }
    if !ids.is_empty() {
        pass.finish(false).skipped.check()?;
    }
    Ok(ids)
}

/// Returns the warning for IDs that name no current finding, if there are any.
pub fn unknown_ids_warning(ids: &HashSet<FindingId>) -> Option<String> {
    let mut ids = Vec::from_iter(ids);
    ids.sort_unstable();
    let mut named: Vec<_> = ids.iter().take(MAX_NAMED).map(ToString::to_string).collect();
    named.extend((ids.len() > MAX_NAMED).then(|| format!("and {} more", count((ids.len() - MAX_NAMED) as u64))));
    let hint = "the ID or tenant is wrong, or a rule change, retention or the removal of a corpus ended it";
    (!ids.is_empty()).then(|| format!("there is no finding {} in the current results; {hint}", named.join(", ")))
}

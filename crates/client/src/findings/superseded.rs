//! Checks many finding IDs at once against the results that have been replaced.

use std::collections::HashSet;

use findings::{Finding, FindingId};
use futures::{TryStreamExt as _, future::BoxFuture, stream};
use protocol::v1;

use super::is_lost_object;
use crate::{Cluster, Error, Result, next_message};

/// Number of objects that are fetched at once.
const CONCURRENT_READS: usize = 8;

/// Removes from `ids` each finding that is in a replaced result.
///
/// Like [`find_in_history`](super::find_in_history), this sees only the objects that garbage collection has left.
pub fn remove_found_in_history<'a>(cluster: &'a Cluster, ids: &'a mut HashSet<FindingId>) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let tenant = cluster.tenant().to_string();
        let request = v1::ListFindingsRequest { tenant, replaced: true, ..Default::default() };
        let objects = cluster.list_findings(request).await?;
        let objects = stream::try_unfold(objects, |mut objects| async move {
            Ok::<_, Error>(next_message(&mut objects).await?.map(|object| (object, objects)))
        });
        let mut reads =
            Box::pin(objects.map_ok(|object| read_ids(cluster, object)).try_buffer_unordered(CONCURRENT_READS));
        while !ids.is_empty()
            && let Some(found) = reads.try_next().await?
        {
            for id in found {
                ids.remove(&id);
            }
        }
        Ok(())
    })
}

async fn read_ids(cluster: &Cluster, object: v1::FindingsObject) -> Result<Vec<FindingId>> {
    let bytes = match cluster.read_findings(&object).await {
        Err(error) if is_lost_object(&error) => return Ok(Vec::new()),
        bytes => bytes?,
    };
    // Nothing repairs a replaced object, so a damaged one counts as deleted.
    Ok(findings::decode(bytes.into()).unwrap_or_default().iter().map(Finding::id).collect())
}

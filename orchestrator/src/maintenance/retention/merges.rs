//! Finds the objects that compaction replaced and that no backup needs.
//!
//! Each merge stores a list of the objects that it replaces, and each backup stores a mark. A backup needs a source
//! segment if it was taken between the segment's creation and the merge. All times come from the storage's clock.
//! A replaced record of a report is listed like a source segment.

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use store::{ObjectInfo, Store, keys};

/// Time for which replaced objects stay readable, for exports that started before the merge.
const GRACE_MS: u64 = 3_600_000;
/// Upper bound on the time from a merge's list to its commit, plus the time from a backup's state to its mark.
const SLACK_MS: u64 = 120_000;
const MAX_CONCURRENT_REQUESTS: usize = 64;

/// The merges whose grace period has ended.
#[derive(Debug, Default)]
pub(super) struct DueMerges {
    /// Each merge's list, with the existing objects in it that no backup needs.
    pub(super) lists: Vec<(ObjectInfo, Vec<ObjectInfo>)>,
    /// The backup marks that no later merge needs.
    pub(super) obsolete_marks: Vec<ObjectInfo>,
}

/// Stores a first backup mark, unless there is one. It stands for the backups of earlier releases, which stored no
/// marks, so no older object is ever deleted here.
pub(super) async fn ensure_first_mark(store: &Store, cluster: &str) -> Result<(), store::Error> {
    if store.list_with_times(keys::BACKUP_MARKS).try_next().await?.is_none() {
        store.put(&keys::backup_mark(cluster, 0), Vec::new().into()).await?;
    }
    Ok(())
}

/// Reads the lists of replaced objects. `is_object` selects the keys that Dragnet could have written.
pub(super) async fn find_due(
    store: &Store,
    now_ms: u64,
    is_object: fn(&str) -> bool,
) -> Result<DueMerges, store::Error> {
    let mut lists: Vec<ObjectInfo> = store.list_with_times(keys::REPLACED).try_collect().await?;
    let mut marks: Vec<ObjectInfo> = store.list_with_times(keys::BACKUP_MARKS).try_collect().await?;
    lists.sort_by_key(|list| list.written_at_ms);
    marks.sort_by_key(|mark| mark.written_at_ms);
    let Some(first_mark) = marks.first().map(|mark| mark.written_at_ms) else { return Ok(DueMerges::default()) };

    // A source whose merge failed appears in a later list too, and only that one tells when it was replaced.
    let mut sources = BTreeMap::new();
    let keys: Vec<_> = lists.iter().map(|list| list.key.clone()).collect();
    let texts = stream::iter(keys).map(async |key: String| store.get_optional(&key).await);
    let mut texts = texts.buffered(MAX_CONCURRENT_REQUESTS).enumerate();
    while let Some((position, text)) = texts.next().await {
        let text = text?.unwrap_or_default();
        for line in String::from_utf8_lossy(&text).lines() {
            let keys: Vec<_> = line.split(' ').filter(|key| is_object(key)).map(str::to_owned).collect();
            sources.extend(keys.first().cloned().map(|manifest| (manifest, (position, keys))));
        }
    }
    let oldest = lists.first().map_or(now_ms, |list| list.written_at_ms).min(now_ms.saturating_sub(GRACE_MS));
    lists.retain(|list| list.written_at_ms.saturating_add(GRACE_MS) <= now_ms);
    let mut lists: Vec<_> = lists.into_iter().map(|list| (list, Vec::new())).collect();
    sources.retain(|_, (position, _)| *position < lists.len());
    let keys = sources.values().flat_map(|(_, keys)| keys).cloned().collect();
    let mut found = stat_all(store, keys).await?.into_iter();
    for (position, keys) in sources.into_values() {
        let (list, unneeded) = &mut lists[position];
        let objects: Vec<_> = found.by_ref().take(keys.len()).flatten().collect();
        let created = objects.iter().map(|object| object.written_at_ms).min().unwrap_or(0);
        let lifetime = created..=list.written_at_ms.saturating_add(SLACK_MS);
        if created > first_mark && !marks.iter().any(|mark| lifetime.contains(&mark.written_at_ms)) {
            // An object that was rewritten after the merge has been pinned, so a later backup may refer to it.
            unneeded.extend(objects.into_iter().filter(|object| object.written_at_ms <= list.written_at_ms));
        }
    }
    // Of the marks that precede all lists, the last one protects every segment that the others do.
    marks.truncate(marks.partition_point(|mark| mark.written_at_ms < oldest).saturating_sub(1));
    Ok(DueMerges { lists, obsolete_marks: marks.into_iter().skip(1).collect() })
}

async fn stat_all(store: &Store, keys: Vec<String>) -> Result<Vec<Option<ObjectInfo>>, store::Error> {
    let found = stream::iter(keys).map(async |key: String| store.stat(&key).await).buffered(MAX_CONCURRENT_REQUESTS);
    found.try_collect().await
}

#[cfg(test)]
mod tests {
    use std::{
        fs::File,
        time::{Duration, UNIX_EPOCH},
    };

    use super::*;

    #[tokio::test]
    async fn replaced_objects_are_due_after_the_grace_period_unless_a_backup_needs_them() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        let minute = |minutes: u64| minutes * 60_000;
        for (key, text, at) in [
            ("upgraded", "", 1),
            ("backup-marks/first", "", 10),
            ("backup-marks/obsolete", "", 12),
            ("backed-up", "", 15),
            ("backup-marks/old", "", 20),
            ("brief", "", 25),
            ("brief-findings", "", 26),
            ("retried", "", 27),
            ("replaced/a", "upgraded\nbacked-up\nbrief lost brief-findings pinned\nretried\n", 30),
            ("pinned", "", 35),
            ("backup-marks/new", "", 40),
            ("recent", "", 45),
            ("replaced/b", "retried\nrecent\n", 50),
        ] {
            store.put(key, text.into()).await.unwrap();
            let file = File::options().write(true).open(dir.path().join(key)).unwrap();
            file.set_modified(UNIX_EPOCH + Duration::from_millis(minute(at))).unwrap();
        }
        let due = async |at: u64| {
            let DueMerges { lists, obsolete_marks } = find_due(&store, minute(at), |_| true).await.unwrap();
            let objects = lists.into_iter().flat_map(|(list, objects)| objects.into_iter().chain([list]));
            objects.chain(obsolete_marks).map(|object| object.key).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(due(89).await, "backup-marks/obsolete");
        assert_eq!(due(90).await, "brief brief-findings replaced/a backup-marks/obsolete");
        assert_eq!(due(110).await, "brief brief-findings replaced/a recent replaced/b backup-marks/obsolete");
    }
}

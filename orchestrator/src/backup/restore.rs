//! Bootstraps a new cluster from a backup.

use std::{collections::BTreeMap, fs, io, path::Path};

use openraft::{BasicNode, Membership, storage::RaftLogStorage, vote::RaftLeaderId};
use scheduling::{AccessCommand, AuditAction, CellCommand, Command, Event, Stamp, State};
use store::{Store, keys};
use types::{Digest, Timestamp};

use super::{Backup, BackupLocation, Error, file, hold::hold_foreign_tenants};
use crate::{
    cluster::{
        authors,
        identity::{self, Identity, Origin},
    },
    raft::{LogId, SnapshotMeta, StoredMembership, Vote, clock, log_store::LogStore, snapshot},
    storage::{
        revocations::{self, Revocations},
        successor,
    },
};

/// Alignment of the first Raft log index after a restore.
///
/// Lease and session IDs are log indexes, and the lost cluster may have issued more IDs after the backup. Stored
/// objects and workers may still refer to those IDs. To avoid reusing them, the restored log skips ahead to a multiple
/// of this value.
const INDEX_STEP: u64 = 1 << 32;

/// Returns the first log index of a cluster restored from a backup at `index`. Log indexes serve as lease and session
/// IDs, so a hash of the cluster's name offsets the result to keep clusters restored from the same source apart.
fn first_index(index: u64, cluster_id: &str) -> u64 {
    let [high, low, ..] = *Digest::of(cluster_id.as_bytes()).as_bytes();
    (index / INDEX_STEP + 1 + u64::from(u16::from_be_bytes([high, low]))) * INDEX_STEP
}

/// Given any log index since the cluster was restored, returns the index at which the restored log began. Returns 0 if
/// the cluster was never restored.
pub(crate) fn first_index_since_restore(index: u64) -> u64 {
    index - index % INDEX_STEP
}

/// Options for a restore.
pub(crate) struct RestoreOptions<'a> {
    /// URL of a backup location or of a single backup.
    pub(crate) url: &'a str,
    /// Only backups of the cluster with this name are considered. If empty, backups of all clusters are considered.
    pub(crate) from_cluster_id: &'a str,
    /// Name of the new cluster. If empty, a random name is generated.
    pub(crate) cluster_id: &'a str,
    /// URL of the new cluster's object storage, which holds the records of revocations.
    pub(crate) storage_url: &'a str,
    /// The new cluster's `--home-tenant`. If empty, no tenant is put on hold.
    pub(crate) home_tenant: &'a str,
}

/// Writes the first member's log, snapshot and identity to `dir`. The identity is written last, so an interrupted
/// restore starts over on the next attempt.
pub(crate) async fn restore(
    dir: &Path,
    advertise: &str,
    options: RestoreOptions<'_>,
) -> Result<(Identity, Backup), Error> {
    let cluster_id = identity::cluster_id_or_random(options.cluster_id)?;
    let (backup, bytes) = fetch(&options).await?;
    let url = backup.url.clone();
    let read = tokio::task::spawn_blocking(move || file::unpack(&bytes)).await;
    let read = read.unwrap_or_else(|panicked| Err(panicked.to_string()));
    let (header, mut state) = read.map_err(|reason| Error::Damaged { url, reason })?;
    if header.cluster_id == cluster_id {
        return Err(Error::SameCluster { cluster_id });
    }
    let index = first_index(header.index, &cluster_id);
    let (revocations, archived_until) = Box::pin(read_revocations(options.storage_url, &header, &state)).await?;
    let revoked = repeat_revocations(&mut state, index, &header, &revocations);
    if !header.records_revocations {
        warn_of_unarchived_revocations(archived_until.unwrap_or_else(|| state.now()));
    }
    let (mut state, node_id) = reset_for_new_cluster(state, index);
    hold_foreign_tenants(&mut state, index, header.home_tenant.as_deref(), options.home_tenant);
    // Record the restore only if the backup has an audit archive, so that a backup from an older release keeps its log
    // format.
    if state.audit_archive().is_some() {
        let change = format!(
            "restored from a backup at log index {}; later records of the lost cluster are missing unless it had \
             archived them; revocations repeated: {revoked}; backup {}",
            header.index, backup.url
        );
        let action = AuditAction::automatic("Cluster/Restore").about_cluster(&*header.cluster_id).with_change(change);
        state.record(Stamp { index, at: state.now(), first_slot: 0 }, action, &[]);
    }
    let identity = Identity::new(cluster_id, node_id, Origin::Restored);
    let disk = |source| Error::Disk { dir: dir.to_owned(), source };
    write(dir, advertise, &identity, (header.term, index), &state).await.map_err(disk)?;
    identity.save(dir)?;
    // This comes last, so that a restore that fails stops no cluster.
    if !options.home_tenant.is_empty()
        && let Err(error) = Box::pin(successor::record(options.storage_url, &identity.cluster_id, advertise)).await
    {
        tracing::warn!(%error, "failed to mark the previous cluster as replaced; make sure that it stays stopped");
    }
    tracing::info!(
        url = backup.url,
        backed_up = header.cluster_id,
        cluster_id = identity.cluster_id,
        node_id,
        index,
        "restored as a new cluster"
    );
    Ok((identity, backup))
}

async fn fetch(options: &RestoreOptions<'_>) -> Result<(Backup, bytes::Bytes), Error> {
    let missing = || Error::Missing { url: options.url.to_owned() };
    let (location, wanted) = if BackupLocation::is_backup_url(options.url) {
        let (location, name) = BackupLocation::split_backup_url(options.url)?;
        (location, Some(name))
    } else {
        (BackupLocation::open(options.url)?, None)
    };
    let mut backups = location.list().await?.into_iter();
    let is_match = |backup: &Backup| match &wanted {
        Some(name) => backup.name() == name,
        None => options.from_cluster_id.is_empty() || backup.cluster_id == options.from_cluster_id,
    };
    let backup = backups.find(is_match).ok_or_else(missing)?;
    let bytes = location.get(backup.name()).await?;
    Ok((backup, bytes))
}

/// Returns the recorded revocations, and the time of the last audit record that was archived after the backup.
async fn read_revocations(
    url: &str,
    header: &file::Header,
    state: &State,
) -> Result<(Revocations, Option<Timestamp>), Error> {
    // Without the marker, an unmounted volume would look like a storage without revocations. Clusters of earlier
    // releases may have no marker.
    let marker = if header.records_revocations { keys::marker(&header.cluster_id) } else { String::new() };
    let read = async {
        let store = Store::open_existing(url)?.requiring_marker(&marker);
        store.check_marker().await?;
        let mut revocations = Revocations::read(&store).await?;
        let archived_until = revocations.add_audited(&store, state, &header.cluster_id, header.index).await?;
        Ok::<_, revocations::Error>((revocations, archived_until))
    };
    read.await.map_err(|source| match source {
        revocations::Error::Storage(store::Error::MarkerMissing { url, marker }) => Error::WrongStorage { url, marker },
        source => Error::Revocations { url: url.to_owned(), source },
    })
}

/// Warns that an older release recorded revocations only in the audit log, which it archived within 30 s.
fn warn_of_unarchived_revocations(known_until: Timestamp) {
    let time = i64::try_from(known_until.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    tracing::warn!(
        known_until = %time.unwrap_or_default(),
        "the backup is from a release that recorded revocations only in the audit log; repeat those made after \
         known_until, and check `dragnet token list` and `dragnet approval list`"
    );
}

/// Merges the stored access ledgers, and revokes the API tokens, approved locations and releases that were revoked
/// after the backup. Returns their number.
fn repeat_revocations(state: &mut State, index: u64, header: &file::Header, revocations: &Revocations) -> usize {
    let stamp = Stamp { index, at: state.now(), first_slot: 0 };
    let origin = Some((header.cluster_id.as_str(), header.index));
    let facts = revocations.facts(origin);
    // Without facts, a backup from an older release keeps its log format.
    if !facts.is_empty() {
        state.apply(stamp, Command::Access(AccessCommand::Merge { facts }));
    }
    // A corpus without a recorded author would approve its location again once the author is inferred.
    let mut with_authors = state.clone();
    if let Some(command) = authors::plan(state) {
        with_authors.apply(stamp, command);
    }
    let mut commands = revocations.missing_from(&with_authors, origin, &with_authors, clock::wall());
    commands.extend(revocations.withdrawals(state, origin));
    if commands.iter().any(|command| matches!(command, Command::Approvals(_))) {
        *state = with_authors;
    }
    let count = commands.len() + revocations.withdraw_in_deleted(state, origin);
    for command in commands {
        state.apply_to_restored(stamp, command);
    }
    count
}

/// Prepares a restored state for the new cluster. Ends all sessions and their leases, and allocates a node ID that was
/// unused at the time of the backup. Corpora with events are listed again, hash indexes are rebuilt, and blocked
/// files are tagged again.
///
/// If the cluster is a cell, also suspends all tenants, which may have moved to other cells since the backup.
fn reset_for_new_cluster(mut state: State, index: u64) -> (State, u64) {
    let stamp = Stamp { index, at: state.now(), first_slot: 0 };
    state.apply(stamp, Command::Cell(CellCommand::SuspendTenants)); // rejected without effect outside a site
    let sessions = state.sessions().map(|(id, _)| id).collect();
    state.apply(stamp, Command::EndSessions { sessions });
    state.invalidate_listings();
    state.retag_blocked_files(stamp);
    discard_hash_indexes(&mut state, stamp);
    let allocated = state.apply(stamp, Command::AllocateNode);
    let node = allocated.iter().find_map(|event| match event {
        Event::NodeAllocated { node } => Some(node.0),
        _ => None,
    });
    (state, node.expect("allocating a node ID cannot fail"))
}

/// Discards the hash indexes, which lack the hashes that jobs have stored since the backup.
fn discard_hash_indexes(state: &mut State, stamp: Stamp) {
    let runs = state.corpora().map(|(id, corpus)| (id, Vec::from_iter(corpus.hash_index.runs().keys().copied())));
    for (corpus, ids) in runs.filter(|(_, ids)| !ids.is_empty()).collect::<Vec<_>>() {
        let command = scheduling::HashIndexCommand::Discard { ids };
        state.apply_to_restored(stamp, Command::HashIndex { corpus, command });
    }
}

async fn write(
    dir: &Path,
    advertise: &str,
    identity: &Identity,
    (term, index): (u64, u64),
    state: &State,
) -> io::Result<()> {
    match fs::remove_dir_all(identity::log_dir(dir)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let snapshots = snapshot::SnapshotDir::open(identity::snapshot_dir(dir))?;
    snapshots.clear()?;
    let node_id = identity.node_id;
    let leader_id = openraft::alias::LeaderIdOf::<crate::raft::TypeConfig>::new(term, node_id);
    let last = LogId::new(leader_id, index);
    let nodes = BTreeMap::from([(node_id, BasicNode::new(advertise))]);
    let membership = Membership::new(vec![[node_id].into()], nodes).map_err(io::Error::other)?;
    let last_membership = StoredMembership::new(Some(last), membership);
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
    snapshots.save(&meta, &snapshot::pack(state)?)?;
    // The first election must have a later term than the snapshot's last entry.
    let mut log = LogStore::open(&identity::log_dir(dir))?;
    log.save_vote(&Vote::new(term, node_id)).await?;
    log.purge(last).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restored_cluster_rebuilds_its_hash_indexes() {
        use scheduling::{HashIndexCommand, IndexedSegment, Lacking};

        use crate::testing::fixtures::{commit, state_with};

        let (mut state, corpus, segment) = (state_with(&[("red", 1)]), types::CorpusId(1), types::SegmentOrdinal(0));
        let record = IndexedSegment { pack: 1, start: 0, rows: 1, counts: Vec::new(), lacking: Lacking::Nothing };
        let begin = HashIndexCommand::BeginBuild { id: 1, segments: vec![segment] };
        let finish = HashIndexCommand::FinishBuild { id: 1, buckets: 1, segments: vec![(segment, record)] };
        for (index, command) in [(100, begin), (101, finish)] {
            commit(&mut state, index, Command::HashIndex { corpus, command });
        }
        let uncovered = |state: &State| state.corpus(corpus).unwrap().uncovered().len();
        assert_eq!((uncovered(&state), uncovered(&reset_for_new_cluster(state.clone(), 102).0)), (0, 1));
    }

    #[test]
    fn restored_cluster_tags_its_blocked_files_again() {
        use scheduling::{AlertCommand, SegmentVerdicts, VERDICTS_FORMAT, VerdictCommand};
        use types::{AlertFormat, CorpusId, DestinationKey, DestinationSpec, Sealed, SegmentOrdinal};

        use crate::testing::fixtures::{commit, state_with};

        let (mut state, corpus) = (state_with(&[("red", 2)]), CorpusId(1));
        let mut stored = state.corpus(corpus).unwrap().clone();
        let key = DestinationKey { tenant: stored.key.tenant.clone(), name: stored.key.name.clone() };
        stored.spec.gating_rulesets.extend([key.name.clone()]);
        let mut spec =
            Box::new(DestinationSpec::new(AlertFormat::S3Tags, "https://a.test".to_owned(), Sealed::new([1])));
        spec.filter.corpora.push(key.name.clone());
        let matched = SegmentVerdicts { matched: (0..1).collect(), ..SegmentVerdicts::default() };
        let segments = vec![(SegmentOrdinal(0), SegmentVerdicts::default()), (SegmentOrdinal(1), matched)];
        let commands = [
            Command::PutCorpus { key: stored.key, spec: stored.spec },
            Command::Verdicts { corpus, command: VerdictCommand::Decide { after: 0, segments } },
            Command::Alerts(AlertCommand::Put {
                key: key.clone(),
                spec,
                by: "ada".to_owned(),
                approve: true,
                since: None,
            }),
        ];
        for (index, command) in (100..).zip(commands) {
            commit(&mut state, index, command);
        }
        let (state, _) = reset_for_new_cluster(state, 200);
        let queued = state.verdict_queues(&key).flat_map(|(_, queue)| queue.iter());
        let queued: Vec<_> = queued.map(|(segment, it)| (segment.0, it.sequence)).collect();
        assert_eq!((queued, state.format()), (vec![(1, 200)], VERDICTS_FORMAT));
    }

    #[tokio::test]
    async fn restore_keeps_backups_in_the_snapshot_directory() {
        const NAME: &str = "20261226T042440Z-569c348f4f805501-46.backup";
        let dir = tempfile::tempdir().unwrap();
        let snapshots = identity::snapshot_dir(dir.path());
        fs::create_dir(&snapshots).unwrap();
        let fixture = testkit::package_path("testdata/61ba717").join(NAME);
        fs::copy(fixture, snapshots.join(NAME)).unwrap();
        fs::write(snapshots.join("9.snapshot"), "from an interrupted restore").unwrap();
        let url = format!("file://{}", snapshots.display());
        let storage_url = &format!("file://{}", dir.path().display());
        let options = RestoreOptions { url: &url, from_cluster_id: "", cluster_id: "", storage_url, home_tenant: "" };
        restore(dir.path(), "127.0.0.1:1", options).await.unwrap();
        assert_eq!([NAME, "9.snapshot"].map(|name| snapshots.join(name).exists()), [true, false]);
    }

    #[test]
    fn clusters_restored_from_one_backup_use_distinct_ids() {
        let (green, red) = (first_index(7, "green"), first_index(7, "red"));
        assert!(green > INDEX_STEP && red > INDEX_STEP && green.abs_diff(red) >= INDEX_STEP, "{green} {red}");
        assert!(first_index(green + 9, "blue") > green + INDEX_STEP - 1, "a second restore also uses new IDs");
    }
}

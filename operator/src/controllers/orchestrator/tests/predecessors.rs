//! Tests of how a new cluster starts if earlier clusters have left data.

use crd::{RestoreStatus, reason};
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use protocol::v1::StoredCluster;
use serde_json::{Value, json};

use super::{
    super::{
        member_client::StoredBackup,
        plan::{Step, plan},
        predecessor,
        search::{Found, Search},
    },
    BACKUPS, Simulation,
};
use crate::runtime::orchestrators::member_address;

const FIRST: &str = "x-000000000a";
const SECOND: &str = "x-000000000b";
const MINUTE_MS: u64 = 60_000;

/// Returns a predecessor that stopped a day ago.
fn stopped(cluster_id: &str) -> StoredCluster {
    StoredCluster {
        cluster_id: cluster_id.to_owned(),
        address: member_address("n", "x", 1),
        in_storage: true,
        silent_ms: 1440 * MINUTE_MS,
        heartbeat_interval_ms: 30_000,
        took_backups: false,
        other_storage_url: String::new(),
    }
}

fn of_release_0_6(cluster_id: &str, silent_minutes: u64) -> StoredCluster {
    let (silent_ms, heartbeat_interval_ms) = (silent_minutes * MINUTE_MS, 60 * MINUTE_MS);
    StoredCluster { address: String::new(), silent_ms, heartbeat_interval_ms, ..stopped(cluster_id) }
}

/// Returns `cluster` as it appears if it uses another storage.
fn elsewhere(cluster: StoredCluster) -> StoredCluster {
    StoredCluster { in_storage: false, silent_ms: 0, other_storage_url: "s3://other/x".to_owned(), ..cluster }
}

fn backup(cluster_id: &str, number: u64) -> StoredBackup {
    let url = format!("{BACKUPS}/{number}.backup");
    StoredBackup { url, cluster_id: cluster_id.to_owned(), index: number, taken_at_ms: number }
}

fn found(clusters: &[StoredCluster], backups: &[StoredBackup]) -> Search {
    Search::Found(Found { backups: backups.to_vec(), clusters: Some(clusters.to_vec()) })
}

fn set_bootstrap(sim: &mut Simulation, bootstrap: Value) {
    sim.resource.spec.bootstrap = serde_json::from_value(bootstrap).unwrap();
}

/// Returns a new Orchestrator whose pod is about to start a cluster.
fn about_to_start(policy: &str, search: &Search) -> Simulation {
    let mut sim = Simulation::new(1);
    set_bootstrap(&mut sim, json!({ "policy": policy }));
    sim.search = Some(search.clone());
    sim.run_until("choose");
    sim
}

/// Summarizes the next step under the policies `Wait` and `RestoreOrEmpty`.
fn outcomes(search: &Search) -> [String; 2] {
    ["Wait", "RestoreOrEmpty"].map(|policy| match plan(&about_to_start(policy, search).observe()).step {
        Step::Bootstrap { warning: None, .. } => "empty".to_owned(),
        Step::Bootstrap { warning: Some(_), .. } => "empty with a warning".to_owned(),
        Step::Restore { url, .. } => url.replace(&format!("{BACKUPS}/"), "restore "),
        Step::Wait { reason, .. } => format!("wait {reason}"),
        Step::Stuck { reason, .. } => reason.to_owned(),
        step => panic!("{step:?}"),
    })
}

#[test]
fn policy_restores_the_newest_backup_of_any_predecessor() {
    let both = [stopped(FIRST), stopped(SECOND)];
    assert_eq!(outcomes(&found(&[], &[])), ["empty", "empty"]);
    let backups = [backup(SECOND, 3), backup(FIRST, 2), backup(FIRST, 1)];
    assert_eq!(outcomes(&found(&both, &backups)), ["PredecessorFound", "restore 3.backup"]);
    // The second cluster was lost right after its restore, and the first one before its first backup.
    assert_eq!(outcomes(&found(&both, &backups[1..])), ["PredecessorFound", "restore 2.backup"]);
    assert_eq!(outcomes(&found(&both[..1], &[])), ["PredecessorFound", "empty with a warning"]);
}

#[test]
fn missing_or_unreadable_data_never_counts_as_empty() {
    let backed_up = StoredCluster { took_backups: true, ..stopped(FIRST) };
    let lost_storage = StoredCluster { in_storage: false, ..stopped(FIRST) };
    let copied_storage = StoredCluster { in_storage: true, ..elsewhere(stopped(FIRST)) };
    let copied_storage = StoredCluster { silent_ms: 60 * MINUTE_MS, ..copied_storage };
    for (search, expected) in [
        (Search::StorageUnreadable("403 Forbidden (AccessDenied)".to_owned()), reason::STORAGE_REFUSED),
        (Search::StorageUnreadable("timed out".to_owned()), reason::STORAGE_UNREACHABLE),
        (Search::BackupsUnreadable("404 Not Found (NoSuchBucket)".to_owned()), reason::BACKUP_FAILED),
        (found(&[backed_up, stopped(SECOND)], &[]), reason::PREDECESSOR_FOUND),
        (found(&[lost_storage], &[backup(FIRST, 1)]), reason::PREDECESSOR_FOUND),
        (found(&[copied_storage], &[backup(FIRST, 1)]), reason::PREDECESSOR_FOUND),
        (found(&[elsewhere(stopped(FIRST))], &[backup(FIRST, 1)]), reason::PREDECESSOR_FOUND),
    ] {
        assert_eq!(outcomes(&search), [expected; 2], "{search:?}");
        let step = plan(&about_to_start("Empty", &search).observe()).step;
        assert!(matches!(step, Step::Bootstrap { warning: None, .. }), "{step:?}");
    }
}

#[test]
fn other_clusters_may_share_the_storage_and_the_backup_prefix() {
    let other_namespace = StoredCluster { address: member_address("m", "x", 0), silent_ms: 0, ..stopped(SECOND) };
    for other in [other_namespace, of_release_0_6("x-2-000000000b", 0), elsewhere(of_release_0_6(SECOND, 0))] {
        let theirs = backup(&other.cluster_id, 2);
        assert_eq!(outcomes(&found(std::slice::from_ref(&other), std::slice::from_ref(&theirs))), ["empty"; 2]);
        let shared = found(&[stopped(FIRST), other], &[theirs, backup(FIRST, 1)]);
        assert_eq!(outcomes(&shared)[1], "restore 1.backup", "{shared:?}");
    }
    // Another Kubernetes cluster has the same namespace and name, and its own storage.
    let shared = found(&[stopped(FIRST), elsewhere(stopped(SECOND))], &[backup(SECOND, 2), backup(FIRST, 1)]);
    assert_eq!(outcomes(&shared)[1], "restore 1.backup");
}

#[test]
fn policy_waits_until_every_predecessor_has_stopped() {
    let silent_for = |silent_ms| StoredCluster { silent_ms, ..stopped(SECOND) };
    for (second, expected) in [
        (silent_for(4 * MINUTE_MS - 1), "wait PredecessorRunning"),
        (silent_for(4 * MINUTE_MS), "restore 1.backup"),
        (of_release_0_6(SECOND, 69), "wait PredecessorRunning"),
        (of_release_0_6(SECOND, 70), "restore 1.backup"),
    ] {
        assert_eq!(outcomes(&found(&[stopped(FIRST), second], &[backup(FIRST, 1)])), ["PredecessorFound", expected]);
    }
    assert_eq!(outcomes(&found(&[silent_for(0)], &[]))[1], "wait PredecessorRunning", "it may yet take a backup");
}

#[test]
fn predecessor_that_keeps_running_is_reported() {
    let running = StoredCluster { silent_ms: 20_000, ..stopped(FIRST) };
    let mut sim = about_to_start("RestoreOrEmpty", &found(&[running], &[backup(FIRST, 1)]));
    sim.resource.metadata.creation_timestamp = Some(Time(sim.now));
    sim.reconcile();
    assert_eq!(sim.condition("Degraded").0, "False");
    sim.now += SignedDuration::from_mins(2);
    sim.run();
    assert_eq!(sim.condition("Degraded"), ("True".to_owned(), reason::PREDECESSOR_RUNNING.to_owned()));
    assert_eq!(sim.bootstraps, 0);
}

#[test]
fn member_of_an_older_release_restores_only_a_named_backup() {
    let listed = |backups: &[StoredBackup]| Search::Found(Found { backups: backups.to_vec(), clusters: None });
    assert_eq!(outcomes(&listed(&[backup("y-000000000a", 1)])), ["empty with a warning"; 2]);
    assert_eq!(outcomes(&listed(&[backup(FIRST, 1)])), ["PredecessorFound"; 2]);
    let Step::Stuck { message, .. } = about_to_start("RestoreOrEmpty", &listed(&[backup(FIRST, 1)])).run().step else {
        panic!("the cluster started")
    };
    assert!(message.contains("`bootstrap: {recovery: {url: 's3://bucket/backups/1.backup'}}`"), "{message}");
}

#[test]
fn waiting_cluster_names_the_backup_and_the_line_that_restores_it() {
    let mut sim = about_to_start("Wait", &found(&[stopped(FIRST)], &[backup(FIRST, 1)]));
    sim.resource.spec.bootstrap = None;
    let Step::Stuck { message, .. } = sim.run().step else { panic!("{:?}", sim.history) };
    let expected = "spec.bootstrap: the previous cluster x-000000000a left the backup s3://bucket/backups/1.backup. To \
                    restore it, set `bootstrap: {policy: RestoreOrEmpty}`. To start empty, set \
                    `bootstrap: {policy: Empty}`";
    assert_eq!(message, expected);
    assert_eq!(sim.condition("Ready"), ("False".to_owned(), reason::PREDECESSOR_FOUND.to_owned()));

    set_bootstrap(&mut sim, json!({ "policy": "RestoreOrEmpty" }));
    assert_eq!(sim.run().step, Step::Nothing);
    for bootstrap in [json!({ "policy": "Empty" }), json!({ "recovery": { "url": BACKUPS } }), Value::Null] {
        set_bootstrap(&mut sim, bootstrap);
        assert_eq!(sim.run().step, Step::Nothing);
    }
    assert_eq!(sim.history, ["set 1", "choose", "restore 0", "record"]);
}

#[test]
fn nothing_starts_without_a_search() {
    let mut sim = Simulation::new(3);
    sim.search = None;
    assert_eq!((sim.run().step, sim.bootstraps), (predecessor::searching(), 0));
}

#[test]
fn id_of_a_cluster_that_was_lost_before_it_was_recorded_is_not_reused() {
    let mut sim = about_to_start("RestoreOrEmpty", &found(&[], &[]));
    let lost = sim.status().cluster_id.clone().unwrap();
    sim.search = Some(found(&[stopped(&lost)], &[backup(&lost, 1)]));
    sim.run();
    assert_eq!(sim.history, ["set 1", "choose", "choose", "restore 0", "record"]);
    assert_ne!(sim.status().cluster_id, Some(lost));
}

#[test]
fn restore_reports_the_newer_backups_that_it_passes_over() {
    let mut sim = Simulation::settled(1);
    let foreign = StoredCluster { address: member_address("m", "x", 0), ..stopped("x-000000000c") };
    let backups = [backup(&foreign.cluster_id, 5), backup(SECOND, 4), backup(FIRST, 3), backup(FIRST, 2)];
    let clusters = Some(vec![stopped(FIRST), stopped(SECOND), foreign]);
    let listed_twice = Found { backups: [backups.clone(), backups.clone()].concat(), clusters };
    let describe = |chosen: usize| predecessor::describe_restore(&sim.resource, &backups[chosen], &listed_twice);
    assert_eq!(describe(1), RestoreStatus { backup: backups[1].url.clone(), ..RestoreStatus::default() });
    let restore = describe(3);
    assert_eq!((restore.newer_backups, restore.newest_backup.as_ref()), (2, Some(&backups[1].url)));

    sim.status().restore = Some(restore);
    set_bootstrap(&mut sim, json!({ "recovery": { "url": backups[3].url } }));
    sim.reconcile();
    assert_eq!(sim.condition("Ready"), ("True".to_owned(), reason::NEWER_BACKUPS_SKIPPED.to_owned()));
    assert_eq!(sim.condition("Degraded").0, "False");
    sim.resource.spec.bootstrap = None;
    sim.reconcile();
    assert_eq!(sim.condition("Ready").1, reason::AS_EXPECTED);
}

//! Tests that logs and backups of earlier releases still load with the same content. `testdata/` has a directory per
//! release commit, recorded with `testdata/record.sh`.

use std::{fs, path::Path};

use scheduling::{AuditRecord, State, model::Model};
use serde_json::{Value, json};
use types::Digest;

use crate::{
    cluster::identity,
    maintenance::{
        backup::{self, RestoreOptions},
        consistency_check::{ReplayStart, replay},
    },
    raft::{codec, log_store::LogStore, machine::Machine, snapshot::SnapshotDir},
};

/// Returns the fields of `dragnet receipt --json` that every release has.
fn receipts(state: &State) -> Vec<Value> {
    let receipt = |hunt: scheduling::HuntView| {
        json!({
            "tenant": hunt.ruleset.tenant.to_string(), "ruleset": hunt.ruleset.name.to_string(), "corpus": hunt.corpus.name.to_string(),
            "version": hunt.version.number.0, "digest": hunt.version.digest.to_string(),
            "stored_files": hunt.stored_files, "stored_bytes": hunt.stored_bytes, "pending_files": hunt.pending_files,
            "matched": hunt.outcomes.matched, "clean": hunt.outcomes.clean, "unreadable": hunt.outcomes.unreadable,
            "findings": hunt.findings, "timed_out": hunt.outcomes.timed_out, "gone": hunt.outcomes.gone,
            "scanned_bytes": hunt.scanned_bytes, "started_at_ms": hunt.started_at.0,
        })
    };
    state.hunts().filter(|hunt| hunt.state != scheduling::HuntState::Superseded).map(receipt).collect()
}

/// Asserts that the state's receipts are exactly the recorded ones.
fn assert_receipts(state: &State, recorded: &str) {
    let recorded: Vec<Value> = recorded.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let receipts = receipts(state);
    assert_eq!(receipts.len(), recorded.len());
    for receipt in receipts {
        let is_match =
            |recorded: &Value| receipt.as_object().unwrap().iter().all(|(field, value)| recorded[field] == *value);
        assert!(recorded.iter().any(is_match), "{receipt} is not in {recorded:?}");
    }
}

/// Checks the audit records and failed rules, where the fixture has them.
fn assert_audit_and_failed_rules(state: &State, release: &Path) {
    let Ok(audit) = fs::read_to_string(release.join("audit.ndjson")) else { return };
    let objects = |text: &str| text.lines().map(|line| serde_json::from_str(line).unwrap()).collect::<Vec<Value>>();
    let records = state.audit_after(0).map(|AuditRecord { index, at, action, refused }| {
        json!({
            "index": index, "at_ms": at.0, "caller": action.caller, "tenant": action.tenant, "call": action.call,
            "about": action.about, "digest": action.digest, "refused": refused,
        })
    });
    assert_eq!(records.collect::<Vec<_>>(), objects(&audit));

    let receipts = objects(&fs::read_to_string(release.join("receipts.ndjson")).unwrap());
    let expected: Vec<_> = receipts.iter().filter_map(|receipt| receipt.get("without_some_rules").cloned()).collect();
    let failed = state.hunts().filter(|hunt| !hunt.rule_failures.is_empty()).map(|hunt| {
        let rules: Vec<_> =
            hunt.rule_failures.rules.iter().map(|(rule, reason)| json!({ "rule": rule, "why": reason })).collect();
        json!({ "files": hunt.rule_failures.files, "rules": rules })
    });
    assert_eq!(failed.collect::<Vec<_>>(), expected);
}

fn file_with_extension(release: &Path, extension: &str) -> std::path::PathBuf {
    let files = fs::read_dir(release).unwrap().map(|file| file.unwrap().path());
    let mut files = files.filter(|file| file.extension().is_some_and(|other| other == extension));
    files.next().unwrap_or_else(|| panic!("{} has no .{extension}", release.display()))
}

fn releases() -> Vec<std::path::PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata");
    let releases = fs::read_dir(dir).unwrap().map(|release| release.unwrap().path()).filter(|path| path.is_dir());
    let releases: Vec<_> = releases.collect();
    assert!(!releases.is_empty());
    releases
}

#[test]
fn logs_of_all_releases_replay_to_the_recorded_receipts() {
    for release in releases() {
        let dir = tempfile::tempdir().unwrap();
        let log = file_with_extension(&release, "wal");
        fs::copy(&log, dir.path().join(log.file_name().unwrap())).unwrap();
        let log = LogStore::open(dir.path()).unwrap();
        let mut state = State::default();
        let (mut last, mut digests) = (0, Vec::new());
        for entry in log.read_batch(0, u64::MAX).unwrap() {
            last = entry.log_id.index;
            if let openraft::EntryPayload::Normal(entry) = entry.payload {
                entry.apply(last, &mut state, |_, _| {});
            }
            digests.push(format!("{last} {}\n", Digest::of(&codec::encode(&state).unwrap())));
        }
        // Members of two releases compare these digests during an upgrade.
        if let Ok(digest) = fs::read_to_string(release.join("digest.txt")) {
            assert!(digests.contains(&digest), "{} had another state at index {digest}", release.display());
        }
        assert_audit_and_failed_rules(&state, &release);
        assert_receipts(&state, &fs::read_to_string(release.join("receipts.ndjson")).unwrap());
        assert_eq!(Model::from_state(&state).differences(&state), Vec::<String>::new());

        let later = tokio::time::Instant::now() + std::time::Duration::from_secs(3600);
        let start = ReplayStart { next_index: 0, state: State::default() };
        let checked = replay(&log, start, (last, &state), later).unwrap();
        assert_eq!((checked.last_index, checked.examples), (Some(last), Vec::new()), "{}", release.display());
    }
}

#[tokio::test]
async fn backups_of_all_releases_restore() {
    for release in releases() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("file://{}", file_with_extension(&release, "backup").display());
        let options = RestoreOptions { url: &url, from_cluster_id: "", cluster_id: "green" };
        backup::restore(dir.path(), "127.0.0.1:1", options).await.unwrap();
        let snapshots = SnapshotDir::open(identity::snapshot_dir(dir.path())).unwrap();
        let (_, state) = Machine::open(snapshots).unwrap().view().freeze();
        assert_audit_and_failed_rules(&state, &release);
        assert_receipts(&state, &fs::read_to_string(release.join("receipts.ndjson")).unwrap());
    }
}

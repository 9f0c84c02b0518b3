//! Tests of the driver's behaviour when leadership changes.

use std::{sync::Arc, time::Duration};

use openraft::async_runtime::AsyncRuntime as _;
use scheduling::Command;

use super::{Config, state::LeaderState};
use crate::{
    raft::{
        Runtime, SnapshotMeta,
        machine::Machine,
        snapshot::{self, SnapshotDir},
    },
    testing::fixtures::{SESSION, state_with, term},
};

#[test]
fn leader_without_a_fresh_quorum_expires_no_session() {
    let dir = tempfile::tempdir().unwrap();
    let folder = SnapshotDir::open(dir.path().to_owned()).unwrap();
    folder.save(&SnapshotMeta::default(), &snapshot::pack(&state_with(&[])).unwrap()).unwrap();
    let view = Machine::open(folder).unwrap().view();
    let session_ttl = Duration::from_secs(10);
    let config = Config {
        ruleset_wait: Duration::ZERO,
        session_ttl,
        heartbeat: session_ttl / 5,
        storage_url: String::new(),
        backup_urls: Vec::new(),
        storage_marker: String::new(),
        advance_look_ups: None,
        is_disk_full: Arc::default(),
    };

    Runtime::new(1).block_on(async move {
        let mut leader_state = LeaderState::new(term(), &view, Arc::default(), Arc::default());
        Runtime::sleep(session_ttl * 2).await;
        leader_state.tick(&config, false);
        assert!(leader_state.next_proposal(&view).is_none());
        leader_state.tick(&config, true);
        let proposal = leader_state.next_proposal(&view).expect("the quorum is fresh");
        assert_eq!(proposal.entry.commands, [Command::EndSessions { sessions: vec![SESSION] }]);
    });
}

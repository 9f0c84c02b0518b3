//! Tests triage against real processes: cursors, history, limits, restores and moves.

use std::{collections::BTreeMap, fs};

use futures::TryStreamExt as _;
use protocol::v1::{
    self,
    TriageState::{self, InProgress, New, Resolved},
    triage_client::TriageClient,
};
use tonic::{Code, Status};

use crate::{
    cell::{Cell, Move, TENANT},
    cluster::{Cluster, eventually},
    forwarding::audit_records,
};

fn client(cluster: &Cluster) -> TriageClient<protocol::Channel> {
    TriageClient::new(cluster.dialer.channel(cluster.address(0)).unwrap())
}

async fn set(cluster: &Cluster, findings: impl IntoIterator<Item = u128>, state: TriageState) -> Result<(), Status> {
    // Little-endian numbers differ in their first byte, as hashes do.
    let findings = findings.into_iter().flat_map(u128::to_le_bytes).collect();
    let request =
        v1::SetTriageRequest { tenant: TENANT.to_owned(), findings, state: state.into(), ..Default::default() };
    client(cluster).set_triage(request).await.map(drop)
}

/// The client cannot depend on the state machine, so each defines which findings are started.
#[test]
fn client_and_cluster_agree_on_which_findings_are_started() {
    let states = [
        (scheduling::TriageState::New, client::triage::TriageState::New),
        (scheduling::TriageState::InProgress, client::triage::TriageState::InProgress),
        (scheduling::TriageState::Resolved, client::triage::TriageState::Resolved),
        (scheduling::TriageState::FalsePositive, client::triage::TriageState::FalsePositive),
    ];
    assert_eq!(states.map(|(_, state)| state), client::triage::TriageState::ALL);
    for (state, client_state) in states {
        for (note, assignee) in [("", ""), ("why", ""), ("", "ada"), ("why", "ada")] {
            let (note, assignee, user) = (note.to_owned(), assignee.to_owned(), "bob".to_owned());
            let stored = scheduling::Decision {
                state,
                note,
                user,
                at: types::Timestamp(1),
                assignee,
                is_exact: true,
                resolved_since: None,
            };
            let scheduling::Decision { state: _, note, user, at, assignee, is_exact, resolved_since: _ } =
                stored.clone();
            let read = client::triage::Decision { state: client_state, note, user, at, assignee, is_exact };
            assert_eq!(read.is_started(), stored.is_started(), "{stored:?}");
        }
    }
}

/// A client's copy of the triage.
#[derive(Default)]
struct Mirror {
    cursor: String,
    states: BTreeMap<u128, TriageState>,
}

impl Mirror {
    /// Applies the changes after the cursor. Returns whether the read was full, and the number of findings in it.
    async fn update(&mut self, cluster: &Cluster) -> (bool, usize) {
        let request = v1::ReadTriageRequest { tenant: TENANT.to_owned(), cursor: self.cursor.clone() };
        let stream = client(cluster).read_triage(request).await.unwrap().into_inner();
        let messages: Vec<_> = stream.try_collect().await.unwrap();
        assert_eq!(messages.iter().position(|message| message.is_last), Some(messages.len() - 1));
        let (is_full, mut count) = (messages[0].is_full, 0);
        self.cursor.clone_from(&messages[0].cursor);
        if is_full {
            self.states.clear();
        }
        for decision in messages.iter().flat_map(|message| &message.decisions) {
            let findings = decision.findings.as_chunks().0;
            self.states.extend(findings.iter().map(|id| (u128::from_le_bytes(*id), decision.state())));
            count += findings.len();
        }
        (is_full, count)
    }
}

#[tokio::test]
async fn cursor_is_incremental_until_a_restore_loses_decisions() {
    let mut cluster = Cluster::start(1).await;
    let mut copy = Mirror::default();
    set(&cluster, [1, 2], InProgress).await.unwrap();
    assert_eq!(copy.update(&cluster).await, (true, 2));
    let url = format!("file://{}/backups", cluster.dir.path().display());
    cluster.node(0).backup(v1::BackupRequest { url: url.clone(), keep: 0 }).await.unwrap();
    set(&cluster, [2], Resolved).await.unwrap();
    assert_eq!([copy.update(&cluster).await, copy.update(&cluster).await], [(false, 1), (false, 0)]);
    let record = audit_records(&cluster).await.pop().unwrap();
    let id = format!("02{}", "00".repeat(15));
    assert_eq!((record.tenant.as_str(), &record.about), (TENANT, &id));
    assert_eq!(record.change, format!("state resolved; findings {id}"));

    cluster.kill(0);
    fs::remove_dir_all(cluster.member_dir(0)).unwrap();
    cluster.spawn(0, &["--restore", &url]);
    eventually("the cluster is restored", async || cluster.status(0).await.filter(|status| status.ready)).await;
    set(&cluster, [3], Resolved).await.unwrap(); // reuses the revision of the lost decision

    assert_eq!(copy.update(&cluster).await, (true, 3));
    assert_eq!(copy.states, [(1, InProgress), (2, InProgress), (3, Resolved)].into());
}

#[tokio::test]
async fn update_keeps_the_other_fields_and_the_earlier_notes() {
    let cluster = Cluster::start(1).await;
    let (tenant, id) = (|| TENANT.to_owned(), || vec![7; 16]);
    let nothing = || v1::UpdateTriageRequest { tenant: tenant(), findings: id(), ..Default::default() };
    let update = async |request: v1::UpdateTriageRequest| client(&cluster).update_triage(request).await.map(drop);
    let history = async |finding: Vec<u8>| {
        let response =
            client(&cluster).get_triage_history(v1::GetTriageHistoryRequest { tenant: tenant(), finding }).await;
        let summary = |it: v1::TriageDecision| format!("{:?} {:?} {:?}", it.state(), it.note, it.assignee);
        response.map(|response| response.into_inner().decisions.into_iter().map(summary).collect::<Vec<_>>())
    };
    assert!(history(id()).await.unwrap().is_empty());
    for note in ["first", "second"] {
        let note = Some(note.to_owned());
        let request = v1::SetTriageRequest {
            tenant: tenant(),
            findings: id(),
            state: InProgress.into(),
            note,
            ..Default::default()
        };
        client(&cluster).set_triage(request).await.unwrap();
    }
    update(v1::UpdateTriageRequest { assignee: Some(" bo\n".to_owned()), ..nothing() }).await.unwrap();
    let expected = [r#"InProgress "second" "bo""#, r#"InProgress "second" """#, r#"InProgress "first" """#];
    assert_eq!(history(id()).await.unwrap(), expected);

    for invalid in [
        nothing(),
        v1::UpdateTriageRequest { state: Some(0), ..nothing() },
        v1::UpdateTriageRequest { forget: true, note: Some(String::new()), ..nothing() },
        v1::UpdateTriageRequest { forget: true, findings: vec![7; 15], ..nothing() },
    ] {
        assert_eq!(update(invalid).await.unwrap_err().code(), Code::InvalidArgument);
    }
    assert_eq!(history(vec![7; 15]).await.unwrap_err().code(), Code::InvalidArgument);

    let close = v1::UpdateTriageRequest { state: Some(Resolved.into()), assignee: Some(String::new()), ..nothing() };
    update(close).await.unwrap();
    assert_eq!(history(id()).await.unwrap()[0], r#"Resolved "second" """#);
    update(v1::UpdateTriageRequest { forget: true, ..nothing() }).await.unwrap();
    assert!(history(id()).await.unwrap().is_empty());

    let records = audit_records(&cluster).await.into_iter().filter(|record| record.call == "Triage/UpdateTriage");
    let expected = [r#"assignee "bo""#, "state resolved; unassigned", "triage and history deleted"];
    let expected = expected.map(|change| format!("{change}; findings {}", "07".repeat(16)));
    assert_eq!(records.map(|record| record.change).collect::<Vec<_>>(), expected);
}

#[tokio::test]
async fn triage_moves_to_a_cell_that_has_never_had_any() {
    let (a, b) = Cell::start_pair().await;
    let mut copy = Mirror::default();
    set(&a.cluster, [1], InProgress).await.unwrap();
    copy.update(&a.cluster).await;
    let mut moving = Move::begin(&a, &b, 2).await;
    moving.stage().await.unwrap();
    set(&a.cluster, [2], Resolved).await.unwrap();
    moving.cut_over().await;

    assert_eq!(copy.update(&b.cluster).await, (true, 2));
    set(&b.cluster, [1], New).await.unwrap();
    assert_eq!(copy.update(&b.cluster).await, (false, 1));
    assert_eq!(copy.states, [(1, New), (2, Resolved)].into());
}

#[tokio::test]
async fn tenant_can_triage_a_million_findings_and_no_more() {
    let cluster = Cluster::start(1).await;
    assert_eq!(set(&cluster, 0..10_001, Resolved).await.unwrap_err().code(), Code::InvalidArgument);
    for batch in 0..100 {
        set(&cluster, batch * 10_000..(batch + 1) * 10_000, Resolved).await.unwrap();
    }
    let full = set(&cluster, [1_000_000], Resolved).await.unwrap_err();
    assert!(full.code() == Code::FailedPrecondition && full.message().contains("make room"), "{full:?}");
    let mut copy = Mirror::default();
    assert_eq!(copy.update(&cluster).await, (true, 1_000_000));

    // The second change purges the record that finding 7 was reset to `New`, before the client has read that record.
    set(&cluster, [7], New).await.unwrap();
    set(&cluster, [1_000_000], InProgress).await.unwrap();
    assert_eq!(copy.update(&cluster).await, (true, 1_000_000));
    assert_eq!((copy.states.get(&7), copy.states.get(&1_000_000)), (None, Some(&InProgress)));
}

#[tokio::test]
async fn audit_log_names_every_finding_of_a_bulk_change() {
    let cluster = Cluster::start(1).await;
    set(&cluster, 0..10_000, Resolved).await.unwrap();
    let ids: Vec<_> = (0..10_000_u128).map(|number| format!("{:032x}", number.swap_bytes())).collect();
    let change = audit_records(&cluster).await.pop().unwrap().change;
    assert!(change == format!("state resolved; findings {}", ids.join(", ")), "{} bytes", change.len());
}

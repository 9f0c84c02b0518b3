//! Tests reading findings objects through the leader.

use std::{fs, path::PathBuf};

use protocol::v1::{self, scan_client::ScanClient};
use tokio_stream::StreamExt as _;
use tonic::{Code, Status};
use types::{CorpusKey, LeaseId, Name, RulesetKey, RulesetVersion, SegmentOrdinal, Tenant};

use crate::{
    cluster::{Cluster, TIMEOUT, eventually},
    worker::{FakeWorker, Script},
};

/// Starts a cluster whose state references findings in 2 segments. The fake worker writes no objects.
pub(crate) async fn with_findings() -> (Cluster, FakeWorker, Vec<v1::FindingsObject>) {
    let cluster = Cluster::start(1).await;
    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    let script = Script {
        name: "w".to_owned(),
        members: cluster.addresses(),
        segments: 2,
        files: 3,
        exception: v1::FileException::TimedOut,
        unpacker: Some(v1::Unpacker { formats_version: 1, passwords_id: 0 }),
        archive_problem: None,
        ledger: std::sync::Arc::default(),
    };
    let worker = FakeWorker::start(script);
    let objects = eventually("both segments have findings", async || {
        let objects = listed(&cluster).await;
        (objects.len() == 2).then_some(objects)
    });
    let objects = objects.await;
    (cluster, worker, objects)
}

async fn listed(cluster: &Cluster) -> Vec<v1::FindingsObject> {
    let list =
        |channel| async move { ScanClient::new(channel).list_findings(v1::ListFindingsRequest::default()).await };
    let mut stream = cluster.client().call(TIMEOUT, list).await.unwrap().into_inner();
    let mut objects = Vec::new();
    while let Some(object) = stream.message().await.unwrap() {
        objects.push(object);
    }
    objects
}

pub(crate) fn request_for(object: &v1::FindingsObject) -> v1::ReadFindingsRequest {
    v1::ReadFindingsRequest {
        tenant: "default".to_owned(),
        corpus: String::new(),
        ruleset: String::new(),
        corpus_id: object.corpus_id,
        ruleset_id: object.ruleset_id,
        segment: object.segment.as_ref().unwrap().ordinal,
        object: Some(v1::FindingsRef { version: object.version.as_ref().unwrap().number, lease: object.lease }),
    }
}

/// Returns the chunk sizes and the concatenated content.
pub(crate) async fn read(cluster: &Cluster, request: v1::ReadFindingsRequest) -> Result<(Vec<usize>, Vec<u8>), Status> {
    let mut client = ScanClient::new(protocol::client::channel(cluster.address(0)).unwrap());
    let mut stream = client.read_findings(request).await?.into_inner();
    let (mut sizes, mut bytes, mut total) = (Vec::new(), Vec::new(), 0);
    while let Some(message) = stream.message().await? {
        sizes.push(message.chunk.len());
        bytes.extend(message.chunk);
        total = message.object_bytes;
    }
    assert_eq!(total, bytes.len() as u64);
    Ok((sizes, bytes))
}

/// Returns the path of an object in the storage.
fn path(cluster: &Cluster, object: &v1::FindingsObject) -> PathBuf {
    let tenant: Tenant = "default".parse().unwrap();
    let ruleset = RulesetKey { tenant: tenant.clone(), name: Name::new("one").unwrap() };
    let corpus = CorpusKey { tenant, name: Name::new("files").unwrap() };
    let lease: LeaseId = object.lease.unwrap().into();
    let segment = SegmentOrdinal(object.segment.as_ref().unwrap().ordinal);
    let key = store::keys::findings(&ruleset, RulesetVersion(1), &corpus, segment, lease);
    cluster.dir.path().join("objects").join(key)
}

pub(crate) fn write(cluster: &Cluster, object: &v1::FindingsObject, bytes: &[u8]) {
    let path = path(cluster, object);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, bytes).unwrap();
}

#[tokio::test]
async fn leader_streams_current_findings_in_chunks() {
    let (cluster, _worker, objects) = with_findings().await;
    let bytes: Vec<u8> = (0..600_000_u32).map(|number| number.to_le_bytes()[1]).collect();
    write(&cluster, &objects[0], &bytes);
    write(&cluster, &objects[1], b"short");
    let (sizes, read_back) = read(&cluster, request_for(&objects[0])).await.unwrap();
    assert_eq!(sizes, [262_144, 262_144, 75_712]);
    assert!(read_back == bytes);
    assert_eq!(read(&cluster, request_for(&objects[1])).await.unwrap().1, b"short");
    let mut client = ScanClient::new(protocol::client::channel(cluster.address(0)).unwrap());
    let records = client.list_audit(v1::ListAuditRequest::default()).await.unwrap().into_inner();
    let records = records.filter_map(|record| Some(record.unwrap().call).filter(|call| call.ends_with("Findings")));
    assert_eq!(records.collect::<Vec<_>>().await, ["Scan/ListFindings"], "related reads share one record");

    let any_tenant = v1::ReadFindingsRequest { tenant: String::new(), ..request_for(&objects[1]) };
    assert_eq!(read(&cluster, any_tenant).await.unwrap().1, b"short");
}

#[tokio::test]
async fn concurrent_reads_share_one_audit_record() {
    let (cluster, _worker, _) = with_findings().await;
    let mut client = ScanClient::new(protocol::client::channel(cluster.address(0)).unwrap());
    let reads = (0..8).map(|_| {
        let request = v1::ListFindingsRequest { ruleset: "one".to_owned(), ..v1::ListFindingsRequest::default() };
        let mut client = client.clone();
        async move { client.list_findings(request).await }
    });
    futures::future::try_join_all(reads).await.unwrap();
    let records = client.list_audit(v1::ListAuditRequest::default()).await.unwrap().into_inner();
    let records = records.filter_map(|record| Some(record.unwrap().about).filter(|it| it.contains("ruleset one, ")));
    assert_eq!(records.collect::<Vec<_>>().await.len(), 1);
}

#[tokio::test]
async fn leader_serves_only_current_findings_of_the_tenant() {
    let (cluster, _worker, objects) = with_findings().await;
    let valid = request_for(&objects[0]);
    let reference = valid.object.unwrap();
    let lease = reference.lease.unwrap();
    // The objects requested below exist, so any rejection comes from the leader's checks.
    write(&cluster, &objects[0], b"found");
    let mut other = objects[0].clone();
    other.lease = Some(v1::LeaseId { slot: lease.slot + 1, ..lease });
    write(&cluster, &other, b"by a worker that was lost");

    let with = |object| v1::ReadFindingsRequest { object: Some(object), ..valid.clone() };
    for (what, request) in [
        ("another tenant", v1::ReadFindingsRequest { tenant: "blue".to_owned(), ..valid.clone() }),
        ("an uncommitted attempt", with(v1::FindingsRef { lease: other.lease, ..reference })),
        ("another version", with(v1::FindingsRef { version: 2, ..reference })),
        ("an unknown segment", v1::ReadFindingsRequest { segment: 7, ..valid.clone() }),
        ("an unknown corpus", v1::ReadFindingsRequest { corpus_id: 99, ..valid.clone() }),
        ("an unknown ruleset", v1::ReadFindingsRequest { ruleset_id: 99, ..valid.clone() }),
    ] {
        assert_eq!(read(&cluster, request).await.unwrap_err().code(), Code::NotFound, "{what}");
    }
    for (what, request) in [
        ("no object", v1::ReadFindingsRequest { object: None, ..valid.clone() }),
        ("no lease", with(v1::FindingsRef { lease: None, ..reference })),
    ] {
        assert_eq!(read(&cluster, request).await.unwrap_err().code(), Code::InvalidArgument, "{what}");
    }
    assert_eq!(read(&cluster, valid.clone()).await.unwrap().1, b"found");

    fs::remove_file(path(&cluster, &objects[0])).unwrap();
    let gone = read(&cluster, valid).await.unwrap_err();
    assert!(gone.code() == Code::NotFound && gone.message().contains("is missing from"), "{gone}");
}

#[tokio::test]
async fn listed_objects_stay_readable_after_a_rescan_replaces_them() {
    let (cluster, _worker, objects) = with_findings().await;
    write(&cluster, &objects[0], b"earlier");
    cluster.put_ruleset("one", "rule one {condition: true} rule two {condition: true}").await;
    eventually("both segments are rescanned", async || {
        listed(&cluster).await.iter().all(|object| object.version.as_ref().unwrap().number == 2).then_some(())
    })
    .await;
    assert_eq!(read(&cluster, request_for(&objects[0])).await.unwrap().1, b"earlier");

    let mut client = ScanClient::new(protocol::client::channel(cluster.address(0)).unwrap());
    let request = v1::ListFindingsRequest { replaced: true, ..v1::ListFindingsRequest::default() };
    let replaced = client.list_findings(request).await.unwrap().into_inner();
    let replaced: Vec<_> = replaced.map(|object| request_for(&object.unwrap())).collect().await;
    assert_eq!(replaced, [request_for(&objects[0])]);
}

#[tokio::test]
async fn cursor_lists_only_the_added_and_removed_objects() {
    let (cluster, _worker, objects) = with_findings().await;
    let mut client = ScanClient::new(protocol::client::channel(cluster.address(0)).unwrap());
    let lister = client.clone();
    let list = async |cursor: &str| {
        let (tenant, cursor) = ("default".to_owned(), Some(cursor.to_owned()));
        let request = v1::ListFindingsRequest { tenant, cursor, kept: true, ..Default::default() };
        let stream = lister.clone().list_findings(request).await.unwrap().into_inner();
        let mut messages: Vec<_> = stream.map(Result::unwrap).collect().await;
        (messages.remove(0).start.unwrap(), messages)
    };
    for invalid in ["", "0000000000000000-0.0"] {
        let (start, all) = list(invalid).await;
        assert_eq!((start.is_full, start.has_kept, &all), (true, true, &objects));
    }
    let first = list("").await.0.cursor;

    cluster.put_corpus("more").await;
    eventually("the new corpus has findings", async || (listed(&cluster).await.len() == 4).then_some(())).await;
    let (second, added) = list(&first).await;
    assert_eq!((second.is_full, second.has_kept, &added[..]), (false, false, &listed(&cluster).await[2..]));

    client
        .delete_corpus(v1::DeleteCorpusRequest { key: Some(crate::cluster::key("files")), ..Default::default() })
        .await
        .unwrap();
    let (third, removed) = list(&second.cursor).await;
    let removed: Vec<_> = removed.iter().map(|it| (it.removed, it.corpus_id)).collect();
    assert_eq!(removed, [(true, objects[0].corpus_id); 2]);
    assert_eq!(list(&third.cursor).await.1, []);
}

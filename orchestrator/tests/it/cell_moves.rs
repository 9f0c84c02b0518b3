//! Tests the steps of a move between two cells, and a cell's restore.

use std::sync::{Arc, Mutex};

use protocol::{
    MOVED_METADATA, MOVING,
    v1::{self, MoveStep, TenancyPhase, tokens_client::TokensClient},
};
use tonic::Code;

use crate::{
    cell::{Cell, Move, TENANT},
    cluster::{Cluster, TIMEOUT, eventually},
    faults::script,
    worker::{FakeWorker, JobHolder, Ledger, Script},
};

/// Scans until nothing is pending, and returns the workers' ledger.
async fn scan(cell: &Cell) -> Ledger {
    let ledger: Arc<Mutex<Ledger>> = Arc::default();
    let _worker = FakeWorker::start(Script { segments: 20, ..script(&cell.cluster, "w", &ledger) });
    eventually("20 results are accepted", async || (ledger.lock().unwrap().accepted.len() == 20).then_some(())).await;
    std::mem::take(&mut ledger.lock().unwrap())
}

/// Returns each hunt's version, outcomes and pending files.
async fn receipts(cell: &Cell) -> Vec<(Option<v1::RulesetVersion>, Option<v1::OutcomeCounts>, u64)> {
    cell.cluster.hunts().await.into_iter().map(|hunt| (hunt.version, hunt.outcomes, hunt.pending_files)).collect()
}

/// Attempts a write, and returns the name of the cell to which it is redirected.
async fn redirect(cell: &Cell) -> String {
    let status = cell.put_corpus(TENANT, "file:///corpora/files").await.unwrap_err();
    assert_eq!(status.code(), Code::FailedPrecondition, "{status:?}");
    status.metadata().get(MOVED_METADATA).unwrap().to_str().unwrap().to_owned()
}

#[tokio::test]
async fn tenant_moves_there_and_back_with_its_receipts_and_increasing_leases() {
    let (a, b) = Cell::start_pair().await;
    a.cluster.put_corpus("files").await;
    a.cluster.put_ruleset("rules", "rule one {condition: true}").await;
    let mut leases = scan(&a).await.leases;

    for (source, target, name, epoch) in [(&a, &b, "b", 100), (&b, &a, "a", 200)] {
        let before = receipts(source).await;
        Move::begin(source, target, epoch).await.cut_over().await;

        assert_eq!(receipts(target).await, before);
        assert_eq!((receipts(source).await, redirect(source).await), (Vec::new(), name.to_owned()));
        target.cluster.put_ruleset("rules", &format!("rule {name} {{condition: true}}")).await;
        let ledger = scan(target).await;
        assert!(ledger.leases.first() > leases.last(), "{:?} after {leases:?}", ledger.leases);
        assert_eq!(ledger.refused, 0);
        leases = ledger.leases;
    }
    let steps = a.audited_steps().await;
    assert!(steps[0].1.ends_with("at epoch 100; to cell b; requested by ada"), "{steps:?}");
    let (_, metrics) = b.cluster.wait_for_page(0, "/metrics").await;
    assert!(metrics.contains("dragnet_orchestrator_tenancies{phase=\"moved\"} 1"), "{metrics}");
}

#[tokio::test]
async fn freeze_cannot_separate_a_raised_size_limit_from_its_rescan() {
    let (a, b) = Cell::start_pair().await;
    a.cluster.put_corpus("files").await;
    a.cluster.put_ruleset("rules", "rule one {condition: true}").await;
    let ledger: Arc<Mutex<Ledger>> = Arc::default();
    let exception = v1::FileException::TooLarge;
    let _worker = FakeWorker::start(Script { segments: 3, exception, ..script(&a.cluster, "w", &ledger) });
    eventually("3 results are accepted", async || (ledger.lock().unwrap().accepted.len() == 3).then_some(())).await;
    let mut moving = Move::begin(&a, &b, 2).await;
    moving.step(&a, MoveStep::Drain).await;
    let log_index = async || moving.export(Vec::new()).await.unwrap().manifest.unwrap().source_index;
    let raise_limit = async |url: &str| {
        let (key, url) = (Some(crate::cluster::key("files")), url.to_owned());
        let request = v1::PutCorpusRequest { key, url, max_file_bytes: 1 << 30, ..Default::default() };
        v1::scan_client::ScanClient::new(a.channel()).put_corpus(request).await
    };
    assert_eq!(raise_limit("file:///other").await.unwrap_err().code(), Code::AlreadyExists);
    assert_eq!(a.cluster.hunts().await[0].pending_files, 0, "a rejected change causes no rescan");

    let before = log_index().await;
    raise_limit("file:///corpora/files").await.unwrap();
    assert_eq!(log_index().await, before + 1, "the change and the rescan are one log entry");

    moving.cut_over().await;
    let hunt = b.cluster.hunts().await.pop().unwrap();
    assert!(hunt.pending_files > 0, "{hunt:?}");
}

#[tokio::test]
async fn export_omits_known_chunks_and_import_reports_missing_ones() {
    let (a, b) = Cell::start_pair().await;
    a.cluster.put_corpus("files").await;
    let moving = Move::begin(&a, &b, 2).await;
    let chunks = moving.export(Vec::new()).await.unwrap().manifest.unwrap().chunks;

    let mut import = moving.export(chunks.clone()).await.unwrap();
    assert_eq!(b.client().import_state(import.clone()).await.unwrap().into_inner().missing_chunks, chunks);
    let verified = b.client().verify_import(v1::VerifyImportRequest { id: moving.id(), thorough: false }).await;
    assert!(verified.unwrap().into_inner().problems[0].starts_with("the staged state is unusable"));
    let (_, metrics) = b.cluster.wait_for_page(0, "/metrics").await;
    assert!(metrics.contains("tenant_move{tenant=\"default\",phase=\"importing\"} 1"), "{metrics}");

    import.manifest.as_mut().unwrap().chunks.push(vec![0; 32]);
    assert_eq!(b.client().import_state(import).await.unwrap_err().code(), Code::InvalidArgument);
    assert_eq!(Move { epoch: 3, ..moving }.export(Vec::new()).await.unwrap_err().code(), Code::Aborted);
}

#[tokio::test]
async fn cell_accepts_the_manifest_of_a_state_of_many_gigabytes() {
    let (a, b) = Cell::start_pair().await;
    let moving = Move::begin(&a, &b, 2).await;
    let chunks: Vec<_> = (0..130_000_u32).map(|number| number.to_be_bytes().repeat(8)).collect();
    let (digest, first_missing) = (types::Digest::of(&chunks.concat()).as_bytes().to_vec(), chunks[..1_024].to_vec());
    let manifest = Some(v1::StateManifest { source_index: 1, chunks, digest, frozen: false });

    let staged =
        b.client().import_state(v1::ImportStateRequest { id: moving.id(), manifest, chunks: Vec::new() }).await;

    assert_eq!(staged.unwrap().into_inner().missing_chunks, first_missing);
}

#[tokio::test]
async fn cell_reports_the_newest_format_after_losing_a_member() {
    use v1::tenancies_client::TenanciesClient;

    let mut cluster = Cluster::start(3).await;
    let join = |channel| async move {
        let request = v1::JoinSiteRequest { site_id: "site".to_owned(), cell: "a".to_owned() };
        TenanciesClient::new(channel).join_site(request).await
    };
    cluster.client().call(TIMEOUT, join).await.unwrap();
    let format = async |cluster: &Cluster| {
        let list = |channel| async move {
            TenanciesClient::new(channel).list_tenancies(v1::ListTenanciesRequest::default()).await
        };
        cluster.client().call(TIMEOUT, list).await.unwrap().into_inner().format
    };
    eventually("all members respond", async || (format(&cluster).await == scheduling::NEWEST_FORMAT).then_some(()))
        .await;

    let follower = (cluster.wait_for_leader().await + 1) % 3;
    cluster.kill(follower);

    assert_eq!(format(&cluster).await, scheduling::NEWEST_FORMAT);
}

#[tokio::test]
async fn leader_revokes_a_listing_and_aborts_an_abandoned_move() {
    let (a, b) = Cell::start_pair().await;
    a.cluster.put_corpus("files").await;
    let listing = JobHolder::start(a.cluster.address(0)).await;
    let moving = Move::begin(&a, &b, 2).await;

    assert_eq!(moving.step(&a, MoveStep::Drain).await.leases, 0);
    listing.wait_for_revocation().await;
    moving.step(&a, MoveStep::Freeze).await;

    let tenancy = eventually("the move is aborted", async || Some(a.tenancy().await).filter(|it| it.move_epoch == 0));
    let tenancy = tenancy.await;
    assert_eq!((tenancy.phase(), tenancy.aborted_through), (TenancyPhase::Serving, 2));
    let steps = a.audited_steps().await;
    let automatic: Vec<_> = steps.iter().filter(|(caller, _)| caller == "dragnet").collect();
    assert!(matches!(automatic[..], [(_, change)] if change.ends_with("timed out in the phase frozen")), "{steps:?}");
    a.put_corpus(TENANT, "file:///corpora/files").await.unwrap();
}

#[tokio::test]
async fn restored_cell_serves_nothing_until_it_is_confirmed() {
    let mut a = Cell::start("a").await;
    a.claim(TENANT).await;
    a.cluster.put_corpus("files").await;
    let url = format!("file://{}/backups", a.cluster.dir.path().display());
    a.cluster.node(0).backup(v1::BackupRequest { url: url.clone(), keep: 0 }).await.unwrap();
    a.cluster.kill(0);
    std::fs::remove_dir_all(a.cluster.member_dir(0)).unwrap();

    a.cluster.spawn(0, &["--restore", &url]);
    eventually("the cell is ready", async || a.cluster.status(0).await.filter(|status| status.ready)).await;

    assert!(a.tenancy().await.suspended);
    assert_eq!(redirect(&a).await, MOVING);
    assert!(!Move { source: &a, target: &a, epoch: 1 }.step(&a, MoveStep::Confirm).await.suspended);
    assert_eq!(a.cluster.corpora().await.len(), 1);
}

#[tokio::test]
async fn restored_copy_of_an_incoming_tenant_is_activated_without_its_revoked_tokens() {
    let (a, mut b) = Cell::start_pair().await;
    let tenant = || TENANT.to_owned();
    let create = async |name: &str, byte| {
        let (sha256, name, role) = (vec![byte; 32], name.to_owned(), "viewer".to_owned());
        let request = v1::CreateTokenRequest { tenant: tenant(), sha256, name, role, lifetime_ms: 3_600_000 };
        TokensClient::new(a.channel()).create_token(request).await.unwrap().into_inner().token.unwrap()
    };
    let (leaked, live) = (create("leaked", 1).await, create("live", 2).await);
    let mut moving = Move::begin(&a, &b, 2).await;
    moving.hand_off().await;
    let url = format!("file://{}/backups", b.cluster.dir.path().display());
    b.cluster.node(0).backup(v1::BackupRequest { url: url.clone(), keep: 0 }).await.unwrap();
    moving.activate().await;
    let epoch = moving.epoch;
    let revoke = v1::RevokeTokenRequest { tenant: tenant(), id: leaked.id };
    TokensClient::new(b.channel()).revoke_token(revoke).await.unwrap();
    b.cluster.kill(0);
    std::fs::remove_dir_all(b.cluster.member_dir(0)).unwrap();

    b.cluster.spawn(0, &["--restore", &url]);
    eventually("the cell is ready", async || b.cluster.status(0).await.filter(|status| status.ready)).await;
    Move { source: &a, target: &b, epoch: 0 }.step(&b, MoveStep::Confirm).await;
    Move { source: &a, target: &b, epoch }.activate().await;

    let listed = TokensClient::new(b.channel()).list_tokens(v1::ListTokensRequest { tenant: tenant() }).await;
    assert_eq!(listed.unwrap().into_inner().tokens, [live]);
}

#[tokio::test]
async fn standalone_cluster_lists_its_tenants_and_restricts_their_locations() {
    let cluster = Cluster::start(1).await;
    cluster.put_corpus("files").await;
    let channel = cluster.dialer.channel(cluster.address(0)).unwrap();
    let mut client = v1::tenancies_client::TenanciesClient::new(channel.clone());
    let listed = client.list_tenancies(v1::ListTenanciesRequest::default()).await.unwrap().into_inner();
    let tenancies: Vec<_> = listed.tenancies.iter().map(|it| (it.tenant.as_str(), it.phase(), it.epoch)).collect();
    assert_eq!((listed.site_id.as_str(), tenancies), ("", vec![(TENANT, TenancyPhase::Serving, 0)]));

    let restrict = |url: Option<&str>| v1::SetAllowedPrefixesRequest {
        tenant: TENANT.to_owned(),
        allowed_prefixes: url.map(|url| v1::AllowedPrefixes { urls: vec![url.to_owned()] }),
    };
    let index = cluster.wait_for_status(0).await.applied_index;
    client.set_allowed_prefixes(restrict(None)).await.unwrap();
    assert_eq!(client.set_allowed_prefixes(restrict(Some("corpora"))).await.unwrap_err().code(), Code::InvalidArgument);
    let claim = v1::ClaimTenantRequest { tenant: TENANT.to_owned(), epoch: 1, allowed_prefixes: None };
    assert_eq!(client.claim_tenant(claim).await.unwrap_err().code(), Code::FailedPrecondition);
    assert_eq!(cluster.wait_for_status(0).await.applied_index, index, "older releases can still read the log");

    client.set_allowed_prefixes(restrict(Some("file:///corpora"))).await.unwrap();

    let key = Some(crate::cluster::key("outside"));
    let outside = v1::PutCorpusRequest { key, url: "file:///other".to_owned(), ..Default::default() };
    let refused = v1::scan_client::ScanClient::new(channel).put_corpus(outside).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied, "{refused:?}");
    assert_eq!(JobHolder::start(cluster.address(0)).await.corpus.approved_url, "file:///corpora");
}

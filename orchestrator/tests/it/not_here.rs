//! Tests how real cells answer the calls of a tenant that moves between them.

use std::collections::BTreeMap;

use auth::rbac::RPC_RULES;
use protocol::{
    Channel,
    client::{Moved, moved_hint},
    v1::{
        self, MoveStep, alerts_client::AlertsClient, approvals_client::ApprovalsClient, batch_client::BatchClient,
        discovery_client::DiscoveryClient, feeds_client::FeedsClient, files_client::FilesClient,
        on_demand_client::OnDemandClient, policy_client::PolicyClient, queries_client::QueriesClient,
        receipts_client::ReceiptsClient, reports_client::ReportsClient, rules_client::RulesClient,
        scan_client::ScanClient, scan_file_request::Part, search_client::SearchClient, state_part,
        storage_client::StorageClient, tables_client::TablesClient, tenancies_client::TenanciesClient,
        tokens_client::TokensClient, triage_client::TriageClient,
    },
};
use tokio_stream::StreamExt as _;
use tonic::{Code, Status};

use crate::{
    batch::{batch, errors, put_corpus, put_ruleset},
    cluster::{Cluster, artifact, eventually, key},
    findings,
};

const TENANT: &str = "default";

fn channel(cluster: &Cluster) -> Channel {
    cluster.dialer.channel(cluster.address(0)).unwrap()
}

async fn join_site(cluster: &Cluster, cell: &str) {
    let request = v1::JoinSiteRequest { site_id: "site".to_owned(), cell: cell.to_owned() };
    TenanciesClient::new(channel(cluster)).join_site(request).await.unwrap();
}

/// One attempt to move the tenant from cell `a` to cell `b`, without its objects.
struct Move {
    source: TenanciesClient<Channel>,
    target: TenanciesClient<Channel>,
    request: v1::AdvanceRequest,
}

impl Move {
    /// Starts the attempt and freezes the tenant.
    async fn freeze(source: &Cluster, target: &Cluster, epoch: u64) -> Self {
        let id = Some(v1::MoveId { tenant: TENANT.to_owned(), epoch });
        let [source, target] = [source, target].map(|cell| TenanciesClient::new(channel(cell)));
        let mut attempt = Self { source, target, request: v1::AdvanceRequest { id, ..Default::default() } };
        attempt.on_target(MoveStep::BeginImport).await.unwrap();
        for step in [MoveStep::BeginExport, MoveStep::Drain, MoveStep::Revoke, MoveStep::Freeze] {
            attempt.on_source(step).await.unwrap();
        }
        attempt
    }

    /// Fails if the source has ended the write fence, which it does after 2 s.
    async fn hand_off(&mut self) -> Result<(), Status> {
        let id = self.request.id.clone();
        let export = v1::ExportStateRequest { id: id.clone(), known_chunks: Vec::new() };
        let mut import = v1::ImportStateRequest { id, ..Default::default() };
        let mut parts = self.source.export_state(export).await?.into_inner();
        while let Some(v1::StatePart { part }) = parts.message().await? {
            match part.unwrap() {
                state_part::Part::Manifest(manifest) => import.manifest = Some(manifest),
                state_part::Part::Chunk(chunk) => import.chunks.push(chunk),
            }
        }
        self.request.digest = self.target.import_state(import).await?.into_inner().digest;
        self.on_target(MoveStep::Prepare).await?;
        self.request.lease_floor = self.on_source(MoveStep::Handoff).await?.lease_floor;
        Ok(())
    }

    async fn on_source(&mut self, step: MoveStep) -> Result<v1::Tenancy, Status> {
        let request = v1::AdvanceRequest { step: step.into(), peer: "b".to_owned(), ..self.request.clone() };
        Ok(self.source.advance(request).await?.into_inner().tenancy.unwrap())
    }

    async fn on_target(&mut self, step: MoveStep) -> Result<(), Status> {
        let request = v1::AdvanceRequest { step: step.into(), peer: "a".to_owned(), ..self.request.clone() };
        self.target.advance(request).await.map(drop)
    }
}

/// Hands the tenant off without activating it, and returns what `probe` saw while the tenant was frozen.
async fn hand_off<T>(source: &Cluster, target: &Cluster, probe: impl AsyncFn() -> T) -> (Move, T) {
    let mut epoch = 1;
    eventually("the tenant is handed off", async || {
        epoch += 1;
        let mut attempt = Move::freeze(source, target, epoch).await;
        let seen = probe().await;
        if attempt.hand_off().await.is_ok() {
            return Some((attempt, seen));
        }
        attempt.on_source(MoveStep::Abort).await.unwrap();
        attempt.on_target(MoveStep::Discard).await.unwrap();
        None
    })
    .await
}

/// The "not here" reply of each call, or `None` if the cell answered for the tenant.
type Replies = BTreeMap<&'static str, Option<Moved>>;

macro_rules! replies {
    ($($call:literal => $response:expr),+ $(,)?) => {
        Replies::from([$(($call, $response.await.err().as_ref().and_then(moved_hint))),+])
    };
}

/// Calls every read RPC for the tenant.
async fn reads(cell: &Cluster) -> Replies {
    macro_rules! of_tenant {
        ($request:ident) => {{
            let mut request = v1::$request::default();
            request.tenant.push_str(TENANT);
            request
        }};
    }
    let (mut scan, mut storage) = (ScanClient::new(channel(cell)), StorageClient::new(channel(cell)));
    let mut files = FilesClient::new(channel(cell));
    let query = Some(v1::FileQuery { hashes: vec![vec![7; 32]], ..Default::default() });
    let look_up = v1::LookUpFilesRequest { query, ..of_tenant!(LookUpFilesRequest) };
    let range = Some(v1::ContentRange { length: 1, ..Default::default() });
    let read = v1::ReadContentRequest { range, ..of_tenant!(ReadContentRequest) };
    let upload = tokio_stream::once(v1::ScanFileRequest { part: Some(Part::Wish(of_tenant!(ScanFileWish))) });
    replies! {
        "Scan/ListCorpora" => scan.list_corpora(of_tenant!(ListCorporaRequest)),
        "Scan/ListRulesets" => scan.list_rulesets(of_tenant!(ListRulesetsRequest)),
        "Scan/ListHunts" => scan.list_hunts(of_tenant!(ListHuntsRequest)),
        "Scan/WatchHunts" => scan.watch_hunts(of_tenant!(WatchHuntsRequest)),
        "Scan/ListSegments" => scan.list_segments(of_tenant!(ListSegmentsRequest)),
        "Scan/ListFindings" => scan.list_findings(of_tenant!(ListFindingsRequest)),
        "Scan/ReadFindings" => scan.read_findings(of_tenant!(ReadFindingsRequest)),
        "Scan/ListExceptions" => scan.list_exceptions(of_tenant!(ListExceptionsRequest)),
        "Scan/ReadRuleset" =>
            scan.read_ruleset(v1::ReadRulesetRequest { key: Some(key("one")), ..Default::default() }),
        "Rules/Test" => RulesClient::new(channel(cell)).test(of_tenant!(TestRulesRequest)),
        "Rules/ListEffects" => RulesClient::new(channel(cell)).list_effects(of_tenant!(ListEffectsRequest)),
        "Rules/ListEndedFindings" => RulesClient::new(channel(cell))
            .list_ended_findings(v1::ListEndedFindingsRequest { key: Some(key("one")), version: 1, offset: 0, limit: 0 }),
        "Rules/EstimateReads" =>
            RulesClient::new(channel(cell)).estimate_reads(v1::EstimateReadsRequest { key: Some(key("one")), wait_ms: 0 }),
        "Reports/ListReports" => ReportsClient::new(channel(cell)).list_reports(of_tenant!(ListReportsRequest)),
        "Reports/GetReport" =>
            ReportsClient::new(channel(cell)).get_report(v1::GetReportRequest { key: Some(key("one")) }),
        "Queries/ListQueries" => QueriesClient::new(channel(cell)).list_queries(of_tenant!(ListQueriesRequest)),
        "Queries/GetQuery" => QueriesClient::new(channel(cell)).get_query(v1::GetQueryRequest { key: Some(key("one")) }),
        "Search/CountStrings" => SearchClient::new(channel(cell)).count_strings(of_tenant!(CountStringsRequest)),
        "Search/Find" => SearchClient::new(channel(cell)).find(of_tenant!(SearchRequest)),
        "Search/LookUp" => SearchClient::new(channel(cell)).look_up(look_up),
        "Search/Explain" => SearchClient::new(channel(cell)).explain(of_tenant!(ExplainRequest)),
        "Search/GetVerdict" => SearchClient::new(channel(cell))
            .get_verdict(v1::GetVerdictRequest { corpus: Some(key("one")), ..Default::default() }),
        "Search/ListReleases" => SearchClient::new(channel(cell))
            .list_releases(v1::ListReleasesRequest { corpus: Some(key("one")), ..Default::default() }),
        "Search/ListHosts" => SearchClient::new(channel(cell)).list_hosts(of_tenant!(ListHostsRequest)),
        "Reports/ReadReportHits" =>
            ReportsClient::new(channel(cell)).read_report_hits(of_tenant!(ReadReportHitsRequest)),
        "Storage/ListDamage" => storage.list_damage(of_tenant!(ListDamageRequest)),
        "Storage/VerifySegment" => storage.verify_segment(of_tenant!(VerifySegmentRequest)),
        "Receipts/ReadExceptions" =>
            ReceiptsClient::new(channel(cell)).read_exceptions(of_tenant!(ReadExceptionsRequest)),
        "Approvals/ListApprovals" =>
            ApprovalsClient::new(channel(cell)).list_approvals(of_tenant!(ListApprovalsRequest)),
        "Triage/ReadTriage" => TriageClient::new(channel(cell)).read_triage(of_tenant!(ReadTriageRequest)),
        "Triage/GetTriageHistory" =>
            TriageClient::new(channel(cell)).get_triage_history(of_tenant!(GetTriageHistoryRequest)),
        "Policy/GetPolicy" => PolicyClient::new(channel(cell)).get_policy(of_tenant!(GetPolicyRequest)),
        "Tokens/ListTokens" => TokensClient::new(channel(cell)).list_tokens(of_tenant!(ListTokensRequest)),
        "Tokens/LookUpToken" => TokensClient::new(channel(cell)).look_up_token(of_tenant!(LookUpTokenRequest)),
        "Alerts/ListDestinations" =>
            AlertsClient::new(channel(cell)).list_destinations(of_tenant!(ListDestinationsRequest)),
        "Feeds/ListFeeds" => FeedsClient::new(channel(cell)).list_feeds(of_tenant!(ListFeedsRequest)),
        "Tables/ReadTables" => TablesClient::new(channel(cell)).read_tables(of_tenant!(ReadTablesRequest)),
        "OnDemand/ScanFile" => OnDemandClient::new(channel(cell)).scan_file(upload),
        "OnDemand/GetPool" => OnDemandClient::new(channel(cell)).get_pool(of_tenant!(GetPoolRequest)),
        "Files/Inspect" => files.inspect(of_tenant!(InspectFileRequest)),
        "Files/Read" => files.read(read),
        "Files/Download" => files.download(of_tenant!(DownloadFileRequest)),
    }
}

/// Calls every write RPC for the tenant, with requests that leave its findings unchanged if they succeed.
async fn writes(cell: &Cluster) -> Replies {
    let (mut scan, mut approvals) = (ScanClient::new(channel(cell)), ApprovalsClient::new(channel(cell)));
    let (tenant, key, url) = (|| TENANT.to_owned(), || Some(key("other")), || "file:///other".to_owned());
    let artifact = artifact("rule other { condition: true }");
    let triage = v1::SetTriageRequest { tenant: tenant(), findings: vec![0; 16], state: 3, ..Default::default() };
    let (sha256, name, role) = (vec![0; 32], "export".to_owned(), String::new());
    let token = v1::CreateTokenRequest { tenant: tenant(), sha256, name, role, lifetime_ms: 60_000 };
    let forget =
        v1::UpdateTriageRequest { tenant: tenant(), findings: vec![0; 16], forget: true, ..Default::default() };
    let mut policy = PolicyClient::new(channel(cell));
    let (mut alerts, mut feeds) = (AlertsClient::new(channel(cell)), FeedsClient::new(channel(cell)));
    replies! {
        "Alerts/PutDestination" => alerts.put_destination(v1::PutDestinationRequest { key: key(), ..Default::default() }),
        "Alerts/DeleteDestination" => alerts.delete_destination(v1::DeleteDestinationRequest { key: key() }),
        "Alerts/ApproveDestination" =>
            alerts.approve_destination(v1::ApproveDestinationRequest {
                key: key(), origin: url(), ..Default::default()
            }),
        "Alerts/TestDestination" => alerts.test_destination(v1::TestDestinationRequest { key: key() }),
        "Alerts/ReplayDestination" => alerts.replay_destination(v1::ReplayDestinationRequest { key: key() }),
        "Feeds/PutFeed" => feeds.put_feed(v1::PutFeedRequest { key: key(), ..Default::default() }),
        "Feeds/DeleteFeed" => feeds.delete_feed(v1::DeleteFeedRequest { key: key() }),
        "Feeds/ApproveFeed" => feeds.approve_feed(v1::ApproveFeedRequest { key: key(), source: url() }),
        "Feeds/PollFeed" => feeds.poll_feed(v1::PollFeedRequest { key: key(), ..Default::default() }),
        "Scan/PutCorpus" => scan.put_corpus(v1::PutCorpusRequest { key: key(), url: url(), ..Default::default() }),
        "Search/PreviewHosts" =>
            SearchClient::new(channel(cell)).preview_hosts(v1::PreviewHostsRequest { tenant: tenant(), url: String::new() }),
        "Scan/UpdateCorpus" => scan.update_corpus(v1::UpdateCorpusRequest { key: key(), ..Default::default() }),
        "Scan/DeleteCorpus" => scan.delete_corpus(v1::DeleteCorpusRequest { key: key(), ..Default::default() }),
        "Discovery/NotifyChanges" =>
            DiscoveryClient::new(channel(cell)).notify_changes(v1::NotifyChangesRequest { corpus: key(), ..Default::default() }),
        "Rules/Save" => RulesClient::new(channel(cell))
            .save(v1::SaveRulesetRequest { key: key(), artifact: artifact.clone(), ..Default::default() }),
        "Rules/AcknowledgeLosses" => RulesClient::new(channel(cell))
            .acknowledge_losses(v1::AcknowledgeLossesRequest { key: key(), version: 1, seen: None }),
        "Rules/AcknowledgeUnscanned" => RulesClient::new(channel(cell))
            .acknowledge_unscanned(v1::AcknowledgeUnscannedRequest { key: key(), ..Default::default() }),
        "Rules/ApproveReads" =>
            RulesClient::new(channel(cell)).approve_reads(v1::ApproveReadsRequest { key: key(), ..Default::default() }),
        "Queries/StartQuery" =>
            QueriesClient::new(channel(cell)).start_query(v1::StartQueryRequest { tenant: tenant(), ..Default::default() }),
        "Queries/ChangeQuery" =>
            QueriesClient::new(channel(cell)).change_query(v1::ChangeQueryRequest { key: key(), ..Default::default() }),
        "Queries/DeployQuery" =>
            QueriesClient::new(channel(cell)).deploy_query(v1::DeployQueryRequest { key: key(), ..Default::default() }),
        "Reports/PutReport" =>
            ReportsClient::new(channel(cell)).put_report(v1::PutReportRequest { key: key(), ..Default::default() }),
        "Reports/ChangeReport" =>
            ReportsClient::new(channel(cell)).change_report(v1::ChangeReportRequest { key: key(), ..Default::default() }),
        "Scan/PutRuleset" => scan.put_ruleset(v1::PutRulesetRequest { key: key(), artifact, ..Default::default() }),
        "Scan/SetRulesetState" => scan.set_ruleset_state(v1::SetRulesetStateRequest { key: key(), state: 2 }),
        "Scan/HuntAgain" => scan.hunt_again(v1::HuntAgainRequest { ruleset: key(), ..Default::default() }),
        "Approvals/Approve" => approvals.approve(v1::ApproveRequest { tenant: tenant(), url: url() }),
        "Approvals/Revoke" => approvals.revoke(v1::RevokeRequest { tenant: tenant(), url: url() }),
        "Triage/SetTriage" => TriageClient::new(channel(cell)).set_triage(triage),
        "Triage/UpdateTriage" => TriageClient::new(channel(cell)).update_triage(forget),
        "Policy/PutSuppression" =>
            policy.put_suppression(v1::PutSuppressionRequest { tenant: tenant(), ..Default::default() }),
        "Policy/DeleteSuppression" =>
            policy.delete_suppression(v1::DeleteSuppressionRequest { tenant: tenant(), id: "0".repeat(16) }),
        "Policy/SetDefaultSeverity" =>
            policy.set_default_severity(v1::SetDefaultSeverityRequest { key: key(), ..Default::default() }),
        "Policy/SetOverrides" => policy.set_overrides(v1::SetOverridesRequest { key: key(), ..Default::default() }),
        "Search/ReleaseFile" => SearchClient::new(channel(cell))
            .release_file(v1::ReleaseFileRequest { corpus: key(), ..Default::default() }),
        "Tokens/CreateToken" => TokensClient::new(channel(cell)).create_token(token),
        "Tokens/RevokeToken" =>
            TokensClient::new(channel(cell)).revoke_token(v1::RevokeTokenRequest { tenant: tenant(), id: url() }),
    }
}

#[track_caller]
fn assert_all(replies: &Replies, expected: Option<&Moved>) {
    assert!(replies.values().all(|reply| reply.as_ref() == expected), "expected {expected:?}: {replies:#?}");
}

#[tokio::test]
async fn every_call_is_answered_only_by_the_cell_that_serves_the_tenant() {
    let (source, target) = tokio::join!(Cluster::start(1), Cluster::start(1));
    source.put_corpus("files").await;
    source.put_ruleset("one", "rule one { condition: true }").await;
    let mut batches = BatchClient::new(channel(&source));
    batches.write(batch([put_corpus("neighbour")])).await.unwrap();
    tokio::join!(join_site(&source, "a"), join_site(&target, "b"));
    let (pending, moved) = (Moved::Pending, Moved::To("b".to_owned()));

    let (unknown_reads, unknown_writes) = (reads(&target).await, writes(&target).await);
    assert_all(&unknown_reads, None);
    assert_all(&unknown_writes, Some(&pending));
    let is_covered = |call: &&str| unknown_reads.contains_key(call) || unknown_writes.contains_key(call);
    let tenant_level = RPC_RULES.iter().filter(|rule| !rule.cluster_scoped).map(|rule| rule.name);
    // Every cell keeps the access ledger and an audit log, whichever tenants it serves.
    let is_for_any_cell = |call: &&str| call.starts_with("Users/") || *call == "Tokens/RecordRefusals";
    let others: Vec<_> = tenant_level.filter(|call| !is_covered(call) && !is_for_any_cell(call)).collect();
    assert_eq!(others, ["Cluster/Status", "Scan/ListAudit", "Batch/Write", "Site/ListTenants"]);

    let watch = v1::WatchHuntsRequest { tenant: TENANT.to_owned(), interval_ms: 20, ..Default::default() };
    let watch = ScanClient::new(channel(&source)).watch_hunts(watch).await.unwrap().into_inner();
    let while_frozen = async || tokio::join!(reads(&source), writes(&source));
    let (mut attempt, (frozen_reads, frozen_writes)) = Box::pin(hand_off(&source, &target, while_frozen)).await;
    assert_all(&frozen_reads, None);
    assert_all(&frozen_writes, Some(&pending));
    for (cell, expected) in [(&source, &moved), (&target, &pending)] {
        assert_all(&reads(cell).await, Some(expected));
        assert_all(&writes(cell).await, Some(expected));
    }
    // The watch ends, and never shows the tenant as empty.
    let mut updates = watch.filter(|update| !update.as_ref().is_ok_and(|update| !update.hunts.is_empty()));
    assert_eq!(moved_hint(&updates.next().await.unwrap().unwrap_err()), Some(moved));

    let response = batches.write(batch([put_ruleset(TENANT), put_ruleset("neighbour"), put_corpus(TENANT)])).await;
    let hints = errors(response.unwrap().into_inner()).into_iter().map(|error| error.map(|error| error.moved));
    assert_eq!(hints.collect::<Vec<_>>(), [Some("b".to_owned()), None, Some("b".to_owned())]);
    let owners: Vec<_> = source.corpora().await.into_iter().map(|corpus| corpus.key.unwrap().tenant).collect();
    assert_eq!((owners, target.corpora().await), (vec!["neighbour".to_owned()], Vec::new()));

    attempt.on_target(MoveStep::Activate).await.unwrap();
    assert_all(&reads(&target).await, None);
    assert_all(&writes(&target).await, None);
}

#[tokio::test]
async fn names_identify_objects_after_their_ids_have_changed() {
    let ((source, _worker, objects), target) = tokio::join!(findings::with_findings(), Cluster::start(1));
    // The IDs that the tenant had at the source belong to another tenant at the target.
    BatchClient::new(channel(&target)).write(batch([put_corpus("neighbour"), put_ruleset("neighbour")])).await.unwrap();
    tokio::join!(join_site(&source, "a"), join_site(&target, "b"));
    let (mut attempt, ()) = hand_off(&source, &target, async || {}).await;
    attempt.on_target(MoveStep::Activate).await.unwrap();
    findings::write(&target, &objects[0], b"findings");

    let by_id = findings::request_for(&objects[0]);
    assert_eq!(findings::read(&target, by_id.clone()).await.unwrap_err().code(), Code::NotFound);
    let by_name = v1::ReadFindingsRequest { corpus: "files".to_owned(), ruleset: "one".to_owned(), ..by_id };
    assert_eq!(findings::read(&target, by_name.clone()).await.unwrap().1, b"findings");
    let without_tenant = v1::ReadFindingsRequest { tenant: String::new(), ..by_name.clone() };
    assert_eq!(findings::read(&target, without_tenant).await.unwrap_err().code(), Code::InvalidArgument);

    let v1::ReadFindingsRequest { tenant, corpus, corpus_id, segment, .. } = by_name;
    let list =
        v1::ListSegmentsRequest { tenant: tenant.clone(), corpus: corpus.clone(), corpus_id, ..Default::default() };
    let page = ScanClient::new(channel(&target)).list_segments(list).await.unwrap().into_inner().next().await;
    assert_eq!(page.unwrap().unwrap().segments.len(), 2);
    let verify = v1::VerifySegmentRequest { tenant, corpus, corpus_id, segment, keys: Vec::new() };
    StorageClient::new(channel(&target)).verify_segment(verify).await.unwrap();
}

#[tokio::test]
async fn approvals_keep_their_authors_in_cells_without_certificates() {
    let (source, target) = tokio::join!(Cluster::start(1), Cluster::start(1));
    source.put_corpus("older").await;
    tokio::join!(join_site(&source, "a"), join_site(&target, "b"));
    source.put_corpus("newer").await;
    let approvals = async |cell: &Cluster| {
        let listed = ApprovalsClient::new(channel(cell)).list_approvals(v1::ListApprovalsRequest::default()).await;
        listed.unwrap().into_inner().approvals
    };
    let before = approvals(&source).await;
    assert_eq!(before.iter().map(|approval| &*approval.approved_by).collect::<Vec<_>>(), ["anyone"; 2]);
    let (mut attempt, ()) = hand_off(&source, &target, async || {}).await;
    attempt.on_target(MoveStep::Activate).await.unwrap();
    assert_eq!(approvals(&target).await, before);
}

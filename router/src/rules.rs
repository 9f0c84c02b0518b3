//! The routing rule of every RPC.

use admission::TenantScoped;
use auth::identity::Role;
use bytes::Bytes;
use prost::Message;
use protocol::v1;
use tonic::Status;

use crate::codec::decode;

pub(crate) struct Route {
    /// The gRPC path, such as `/dragnet.v1.Scan/ListHunts`.
    pub(crate) path: &'static str,
    pub(crate) rule: Rule,
}

impl Route {
    /// Returns whether only the role `router`, which web servers have, may make this call.
    pub(crate) fn is_for_web_servers(&self) -> bool {
        auth::rbac::rule(self.path).is_ok_and(|rule| matches!(rule.roles, [Role::Router]))
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Rule {
    /// A write request, which is routed to its tenant's cell. `Effect` specifies what happens if the tenant does not
    /// exist.
    Write(TenantField, Effect),
    /// A read request, which is routed to its tenant's cell. `WithoutTenant` specifies how to handle a request that
    /// names no tenant.
    Read(TenantField, WithoutTenant),
    WatchHunts,
    ReadTables,
    ScanFile,
    Batch,
    Status,
    Site(SiteCall),
    /// A call about users, which is sent to every cell.
    Users(UsersCall),
    /// Rejected by the router, because the call concerns a single cell rather than a tenant.
    Refuse,
}

/// The behaviour of a call when its tenant does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Responds as if the tenant existed but had no data.
    Read,
    /// Creates the tenant.
    Create,
    /// Fails, because the object to change does not exist.
    Change,
    /// Succeeds with an empty response.
    Delete,
}

/// The handling of a read that names no tenant.
#[derive(Clone, Copy)]
pub(crate) enum WithoutTenant {
    /// The request is invalid. It is forwarded to any cell, which rejects it.
    Invalid,
    /// The request concerns no tenant, and any one cell can serve it.
    AnyCell,
    /// The request concerns the default tenant.
    DefaultTenant,
    /// Combines the tenants' responses with this function.
    Merge(fn(&[Bytes]) -> Result<Bytes, Status>),
    /// Sends the tenants' streams one after another.
    Chain,
    /// Like `Chain`, for streams whose first message is a header. Only the first stream's header is sent.
    ChainAfterHeader,
    /// The request is routed to the tenant that owns a corpus. The function extracts the corpus ID from the request.
    ByCorpusId(fn(&[u8]) -> Result<u32, Status>),
    /// Rejected by the router, because the results of different cells cannot be combined.
    Refuse,
}

#[derive(Clone, Copy)]
pub(crate) enum SiteCall {
    ListTenants,
    MoveTenant,
    AbortMove,
    PinTenant,
    ResetTenant,
}

#[derive(Clone, Copy)]
pub(crate) enum UsersCall {
    Remove,
    Restore,
    List,
    StartLogin,
    CheckLogin,
    RecordAccess,
}

/// Functions that read and set the tenant field of an encoded request.
#[derive(Clone, Copy)]
pub(crate) struct TenantField {
    /// Returns the tenant, which is empty if the request names none.
    pub(crate) get: fn(&[u8]) -> Result<String, Status>,
    pub(crate) set: fn(&[u8], &str) -> Bytes,
}

impl TenantField {
    pub(crate) const fn of<T: Message + Default + TenantScoped>() -> Self {
        Self {
            get: |request| Ok(decode::<T>(request)?.tenant().map(std::mem::take).unwrap_or_default()),
            // Set the tenant by appending a second message, which Protobuf merges into the first. This preserves fields
            // that the router does not know.
            set: |request, tenant| {
                let mut patch = T::default();
                if let Some(field) = patch.tenant() {
                    tenant.clone_into(field);
                }
                [request, &patch.encode_to_vec()].concat().into()
            },
        }
    }
}

const fn write<T: Message + Default + TenantScoped>(effect: Effect) -> Rule {
    Rule::Write(TenantField::of::<T>(), effect)
}

const fn read<T: Message + Default + TenantScoped>(without_tenant: WithoutTenant) -> Rule {
    Rule::Read(TenantField::of::<T>(), without_tenant)
}

macro_rules! routes {
    ($($name:literal => $rule:expr,)+) => {
        &[$(Route { path: concat!("/dragnet.v1.", $name), rule: $rule },)+]
    };
}

macro_rules! by_corpus_id {
    ($request:ty) => {
        read::<$request>(WithoutTenant::ByCorpusId(|request| Ok(decode::<$request>(request)?.corpus_id)))
    };
}

/// Merges responses by concatenating their bytes. Protobuf decodes the result as one message with the repeated fields
/// of all responses.
const CONCATENATE: WithoutTenant = WithoutTenant::Merge(|responses| Ok(responses.concat().into()));

static ROUTES: &[Route] = routes! {
    "Scan/PutCorpus" => write::<v1::PutCorpusRequest>(Effect::Create),
    // Only the tenant's own cell knows its allowed prefixes, so an arbitrary cell must not answer.
    "Search/PreviewHosts" => write::<v1::PreviewHostsRequest>(Effect::Change),
    "Scan/PutRuleset" => write::<v1::PutRulesetRequest>(Effect::Create),
    "Rules/Save" => write::<v1::SaveRulesetRequest>(Effect::Create),
    "Reports/PutReport" => write::<v1::PutReportRequest>(Effect::Create),
    "Approvals/Approve" => write::<v1::ApproveRequest>(Effect::Create),
    "Alerts/PutDestination" => write::<v1::PutDestinationRequest>(Effect::Create),
    "Feeds/PutFeed" => write::<v1::PutFeedRequest>(Effect::Create),
    // The operator sets a tenant's policy before it adds corpora and rules, so that may be the tenant's first write.
    "Policy/PutSuppression" => write::<v1::PutSuppressionRequest>(Effect::Create),
    "Policy/SetOverrides" => write::<v1::SetOverridesRequest>(Effect::Create),
    "Policy/SetDefaultSeverity" => write::<v1::SetDefaultSeverityRequest>(Effect::Create),
    "Scan/UpdateCorpus" => write::<v1::UpdateCorpusRequest>(Effect::Change),
    "Scan/SetRulesetState" => write::<v1::SetRulesetStateRequest>(Effect::Change),
    "Scan/HuntAgain" => write::<v1::HuntAgainRequest>(Effect::Change),
    "Rules/ApproveReads" => write::<v1::ApproveReadsRequest>(Effect::Change),
    "Rules/AcknowledgeLosses" => write::<v1::AcknowledgeLossesRequest>(Effect::Change),
    "Rules/AcknowledgeUnscanned" => write::<v1::AcknowledgeUnscannedRequest>(Effect::Change),
    "Reports/ChangeReport" => write::<v1::ChangeReportRequest>(Effect::Change),
    "Queries/StartQuery" => write::<v1::StartQueryRequest>(Effect::Change),
    "Queries/ChangeQuery" => write::<v1::ChangeQueryRequest>(Effect::Change),
    "Queries/DeployQuery" => write::<v1::DeployQueryRequest>(Effect::Change),
    "Approvals/Revoke" => write::<v1::RevokeRequest>(Effect::Change),
    "Triage/SetTriage" => write::<v1::SetTriageRequest>(Effect::Change),
    "Triage/UpdateTriage" => write::<v1::UpdateTriageRequest>(Effect::Change),
    "Search/ReleaseFile" => write::<v1::ReleaseFileRequest>(Effect::Change),
    "Policy/DeleteSuppression" => write::<v1::DeleteSuppressionRequest>(Effect::Change),
    "Tokens/CreateToken" => write::<v1::CreateTokenRequest>(Effect::Change),
    "Tokens/RevokeToken" => write::<v1::RevokeTokenRequest>(Effect::Change),
    "Alerts/ApproveDestination" => write::<v1::ApproveDestinationRequest>(Effect::Change),
    "Alerts/TestDestination" => write::<v1::TestDestinationRequest>(Effect::Change),
    "Alerts/ReplayDestination" => write::<v1::ReplayDestinationRequest>(Effect::Change),
    "Feeds/ApproveFeed" => write::<v1::ApproveFeedRequest>(Effect::Change),
    "Feeds/PollFeed" => write::<v1::PollFeedRequest>(Effect::Change),
    "Discovery/NotifyChanges" => write::<v1::NotifyChangesRequest>(Effect::Change),
    "Scan/DeleteCorpus" => write::<v1::DeleteCorpusRequest>(Effect::Delete),
    "Alerts/DeleteDestination" => write::<v1::DeleteDestinationRequest>(Effect::Delete),
    "Feeds/DeleteFeed" => write::<v1::DeleteFeedRequest>(Effect::Delete),
    "Scan/ListCorpora" => read::<v1::ListCorporaRequest>(CONCATENATE),
    "Scan/ListRulesets" => read::<v1::ListRulesetsRequest>(CONCATENATE),
    "Approvals/ListApprovals" => read::<v1::ListApprovalsRequest>(CONCATENATE),
    "Alerts/ListDestinations" => read::<v1::ListDestinationsRequest>(CONCATENATE),
    "Feeds/ListFeeds" => read::<v1::ListFeedsRequest>(CONCATENATE),
    "Scan/ListHunts" => read::<v1::ListHuntsRequest>(WithoutTenant::Merge(crate::calls::merge_hunts)),
    "Storage/ListDamage" => read::<v1::ListDamageRequest>(WithoutTenant::Merge(crate::calls::merge_damage)),
    "Scan/ListFindings" => read::<v1::ListFindingsRequest>(WithoutTenant::Chain),
    "Scan/ListExceptions" => read::<v1::ListExceptionsRequest>(WithoutTenant::Chain),
    "Receipts/ReadExceptions" => read::<v1::ReadExceptionsRequest>(WithoutTenant::ChainAfterHeader),
    "Scan/ListSegments" => by_corpus_id!(v1::ListSegmentsRequest),
    "Scan/ReadFindings" => by_corpus_id!(v1::ReadFindingsRequest),
    "Storage/VerifySegment" => by_corpus_id!(v1::VerifySegmentRequest),
    "Scan/ReadRuleset" => read::<v1::ReadRulesetRequest>(WithoutTenant::Invalid),
    "Files/Inspect" => read::<v1::InspectFileRequest>(WithoutTenant::Invalid),
    "Files/Download" => read::<v1::DownloadFileRequest>(WithoutTenant::Invalid),
    "Files/Read" => read::<v1::ReadContentRequest>(WithoutTenant::Invalid),
    "Rules/Test" => read::<v1::TestRulesRequest>(WithoutTenant::Invalid),
    "Rules/EstimateReads" => read::<v1::EstimateReadsRequest>(WithoutTenant::Invalid),
    "Rules/ListEffects" => read::<v1::ListEffectsRequest>(WithoutTenant::Invalid),
    "Rules/ListEndedFindings" => read::<v1::ListEndedFindingsRequest>(WithoutTenant::Invalid),
    "Reports/ListReports" => read::<v1::ListReportsRequest>(WithoutTenant::Invalid),
    "Reports/GetReport" => read::<v1::GetReportRequest>(WithoutTenant::Invalid),
    "Reports/ReadReportHits" => read::<v1::ReadReportHitsRequest>(WithoutTenant::Invalid),
    "Queries/ListQueries" => read::<v1::ListQueriesRequest>(WithoutTenant::Invalid),
    "Queries/GetQuery" => read::<v1::GetQueryRequest>(WithoutTenant::Invalid),
    "Search/Find" => read::<v1::SearchRequest>(WithoutTenant::Invalid),
    "Search/CountStrings" => read::<v1::CountStringsRequest>(WithoutTenant::Invalid),
    "Search/LookUp" => read::<v1::LookUpFilesRequest>(WithoutTenant::Invalid),
    "Search/Explain" => read::<v1::ExplainRequest>(WithoutTenant::Invalid),
    "Search/GetVerdict" => read::<v1::GetVerdictRequest>(WithoutTenant::Invalid),
    "Search/ListReleases" => read::<v1::ListReleasesRequest>(WithoutTenant::Invalid),
    "Search/ListHosts" => read::<v1::ListHostsRequest>(WithoutTenant::Invalid),
    "Triage/ReadTriage" => read::<v1::ReadTriageRequest>(WithoutTenant::Invalid),
    "Triage/GetTriageHistory" => read::<v1::GetTriageHistoryRequest>(WithoutTenant::Invalid),
    "Policy/GetPolicy" => read::<v1::GetPolicyRequest>(WithoutTenant::Invalid),
    "Tokens/ListTokens" => read::<v1::ListTokensRequest>(WithoutTenant::Invalid),
    "Tokens/LookUpToken" => read::<v1::LookUpTokenRequest>(WithoutTenant::Invalid),
    "Tokens/RecordRefusals" => read::<v1::RecordRefusalsRequest>(WithoutTenant::AnyCell),
    "OnDemand/GetPool" => read::<v1::GetPoolRequest>(WithoutTenant::DefaultTenant),
    "Scan/ListAudit" => read::<v1::ListAuditRequest>(WithoutTenant::Refuse),
    "Scan/WatchHunts" => Rule::WatchHunts,
    "Tables/ReadTables" => Rule::ReadTables,
    "OnDemand/ScanFile" => Rule::ScanFile,
    "Batch/Write" => Rule::Batch,
    "Cluster/Status" => Rule::Status,
    "Site/ListTenants" => Rule::Site(SiteCall::ListTenants),
    "Site/MoveTenant" => Rule::Site(SiteCall::MoveTenant),
    "Site/AbortMove" => Rule::Site(SiteCall::AbortMove),
    "Site/PinTenant" => Rule::Site(SiteCall::PinTenant),
    "Site/ResetTenant" => Rule::Site(SiteCall::ResetTenant),
    "Users/RemoveUser" => Rule::Users(UsersCall::Remove),
    "Users/RestoreUser" => Rule::Users(UsersCall::Restore),
    "Users/ListUsers" => Rule::Users(UsersCall::List),
    "Users/ListAssignees" => read::<v1::ListAssigneesRequest>(WithoutTenant::Invalid),
    "Users/StartLogin" => Rule::Users(UsersCall::StartLogin),
    "Users/CheckLogin" => Rule::Users(UsersCall::CheckLogin),
    "Users/RecordAccess" => Rule::Users(UsersCall::RecordAccess),
};

/// Returns the routing rule for the gRPC method at `path`.
///
/// Methods that the permission table marks as cluster-wide are refused by default, unless `ROUTES` lists them.
pub(crate) fn find(path: &str) -> Option<&'static Route> {
    static REFUSED: Route = Route { path: "", rule: Rule::Refuse };
    let listed = ROUTES.iter().find(|route| route.path == path);
    listed.or_else(|| auth::rbac::rule(path).is_ok_and(|rule| rule.cluster_scoped).then_some(&REFUSED))
}

#[cfg(test)]
mod tests {
    use auth::rbac::RPC_RULES;

    use super::*;
    use crate::codec::encode;

    /// This test takes its list of RPCs from the permission table. A test in `auth` checks that the table is complete.
    #[test]
    fn every_rpc_has_a_routing_rule() {
        for rpc in RPC_RULES {
            assert!(find(&format!("/dragnet.v1.{}", rpc.name)).is_some(), "add a rule for {} to ROUTES", rpc.name);
        }
        for route in ROUTES {
            assert!(auth::rbac::rule(route.path).is_ok(), "{} is not an RPC", route.path);
        }
    }

    /// The router makes these calls under its own identity, so it must check the caller's tenant itself.
    #[test]
    fn only_calls_without_a_user_are_for_web_servers() {
        let routes = ROUTES.iter().filter(|route| route.is_for_web_servers());
        let names: Vec<_> = routes.map(|route| route.path.rsplit('/').next().unwrap()).collect();
        assert_eq!(names, ["LookUpToken", "RecordRefusals", "StartLogin", "CheckLogin", "RecordAccess"]);
    }

    #[test]
    fn preview_places_no_tenant() {
        assert!(matches!(find("/dragnet.v1.Search/PreviewHosts").unwrap().rule, Rule::Write(_, Effect::Change)));
    }

    #[test]
    fn setting_the_tenant_keeps_known_and_unknown_fields() {
        let request = v1::ListFindingsRequest { ruleset: "apt".to_owned(), ..Default::default() };
        // Field 100 with the value 1.
        let request = [&encode(&request)[..], &[0xa0, 0x06, 0x01]].concat();
        let field = TenantField::of::<v1::ListFindingsRequest>();
        let patched = (field.set)(&request, "red");
        assert!(patched.starts_with(&request));
        assert_eq!((field.get)(&patched).unwrap(), "red");
    }
}

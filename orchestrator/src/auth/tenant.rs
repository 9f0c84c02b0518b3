//! Tenant isolation: restricts each request to the tenant in the caller's certificate.

use auth::identity::Role;
use protocol::v1;
use scheduling::AuditAction;
use tonic::{Request, Status};
use types::Tenant;

use super::{Caller, RequestContext};

/// A request that names a tenant.
pub(crate) trait TenantScoped {
    /// Returns the tenant field, or `None` if there is none. Services reject requests that lack a required key.
    fn tenant(&mut self) -> Option<&mut String>;
}

/// Checks that the caller may access the tenant in the request, and returns the caller and the message. An empty tenant
/// field defaults to the caller's tenant. Services must unwrap tenant-scoped requests only through this function.
pub(crate) fn admit<T: TenantScoped>(request: Request<T>) -> Result<(Caller, T), Status> {
    let (_, extensions, mut message) = request.into_parts();
    let Some(RequestContext { caller, .. }) = extensions.get().cloned() else {
        return Err(Status::internal("the request has no connection context"));
    };
    if let Some(own) = caller.tenant()
        && let Some(named) = message.tenant()
    {
        if named.is_empty() {
            own.0.as_str().clone_into(named);
        }
        caller.check_tenant(named)?;
    }
    Ok((caller, message))
}

impl Caller {
    /// Returns the tenant to which the caller is restricted, or `None` if it may access all tenants.
    pub(crate) fn tenant(&self) -> Option<&Tenant> {
        match self {
            Self::Certified(caller) if caller.identity.role != Role::Member => caller.identity.tenant.as_ref(),
            Self::Certified(_)
            | Self::Anonymous
            | Self::LocalUser(_)
            | Self::MissingCertificate(_)
            | Self::Rejected(_) => None,
        }
    }

    /// Returns the caller's role, or `None` if it has full access.
    pub(crate) fn role(&self) -> Option<Role> {
        match self {
            Self::Certified(caller) => Some(caller.identity.role),
            Self::Anonymous | Self::LocalUser(_) | Self::MissingCertificate(_) | Self::Rejected(_) => None,
        }
    }

    /// Creates an audit record of `call` by this caller.
    pub(crate) fn audit_action(&self, call: &str) -> AuditAction {
        let identity = match self {
            Self::Certified(caller) => caller.identity.to_string(),
            Self::LocalUser(name) => format!("account {name}"),
            Self::Anonymous | Self::MissingCertificate(_) | Self::Rejected(_) => "anyone".to_owned(),
        };
        AuditAction::new(identity, call)
    }

    pub(crate) fn check_tenant(&self, tenant: &str) -> Result<(), Status> {
        match self.tenant() {
            Some(own) if own.0.as_str() != tenant => Err(Status::permission_denied(format!(
                "your certificate is for tenant {}, so it cannot access tenant {tenant}",
                own.0
            ))),
            Some(_) | None => Ok(()),
        }
    }
}

macro_rules! by_key {
    ($($request:ident . $key:ident),+) => {$(
        impl TenantScoped for v1::$request {
            fn tenant(&mut self) -> Option<&mut String> {
                self.$key.as_mut().map(|key| &mut key.tenant)
            }
        }
    )+};
}

macro_rules! by_tenant {
    ($($request:ident),+) => {$(
        impl TenantScoped for v1::$request {
            fn tenant(&mut self) -> Option<&mut String> {
                Some(&mut self.tenant)
            }
        }
    )+};
}

by_key!(
    PutCorpusRequest.key,
    DeleteCorpusRequest.key,
    PutRulesetRequest.key,
    SetRulesetStateRequest.key,
    ReadRulesetRequest.key,
    HuntAgainRequest.ruleset
);
by_tenant!(
    ApproveRequest,
    RevokeRequest,
    ListApprovalsRequest,
    ListCorporaRequest,
    ListDamageRequest,
    VerifySegmentRequest,
    ListRulesetsRequest,
    ListHuntsRequest,
    WatchHuntsRequest,
    ListFindingsRequest,
    ReadFindingsRequest,
    ListExceptionsRequest,
    ReadExceptionsRequest,
    ListAuditRequest,
    ReadTablesRequest,
    ScanFileWish
);

/// Implements `TenantScoped` for cluster-wide requests.
macro_rules! cluster_wide {
    ($($request:ident),+) => {$(
        impl TenantScoped for v1::$request {
            fn tenant(&mut self) -> Option<&mut String> {
                None
            }
        }
    )+};
}

cluster_wide!(
    StatusRequest,
    AllocateNodeRequest,
    AddMemberRequest,
    PromoteMemberRequest,
    RemoveMemberRequest,
    TransferLeaderRequest,
    AdoptStorageRequest,
    BackupRequest,
    SetShareRequest,
    ForgetRequest
);

/// This request names a corpus by ID, so the service checks the tenant after the lookup.
impl TenantScoped for v1::ListSegmentsRequest {
    fn tenant(&mut self) -> Option<&mut String> {
        None
    }
}

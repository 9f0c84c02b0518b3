//! Chooses the identity in a user's certificate, based on the user's RBAC permissions.

use auth::identity::{Identity, Role};
use k8s_openapi::api::{
    authorization::v1::{ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec},
    certificates::v1::{CertificateSigningRequest, CertificateSigningRequestSpec},
};
use kube::{Api, ResourceExt as _, api::PostParams};
use types::Name;

use super::{
    ORCHESTRATOR, SITE, TENANT,
    roles::{self, PERMISSIONS},
};
use crate::runtime::{Context, Error};

/// The user's identity, or the reason for a denial.
type Decision = Result<Identity, String>;

/// Returns the identity to grant for a certificate request, or the reason for a denial. Permissions are checked first,
/// so that an unauthorized user cannot learn whether an Orchestrator or a Site exists.
pub(super) async fn identity(ctx: &Context, request: &CertificateSigningRequest) -> Result<Decision, Error> {
    let target = |annotation| request.annotations().get(annotation).and_then(|target| target.split_once('/'));
    match (target(ORCHESTRATOR), target(SITE)) {
        (Some(orchestrator), None) => in_cluster(ctx, &request.spec, orchestrator).await,
        (None, Some(site)) => {
            let namespace = request.annotations().get(TENANT).map_or(site.0, String::as_str);
            in_site(ctx, &request.spec, site, namespace).await
        }
        _ => Ok(Err(format!("either the annotation {ORCHESTRATOR} or {SITE} must be set, as NAMESPACE/NAME"))),
    }
}

async fn in_cluster(
    ctx: &Context,
    spec: &CertificateSigningRequestSpec,
    (namespace, name): (&str, &str),
) -> Result<Decision, Error> {
    let Some(role) = role(ctx, spec, namespace, Some(name)).await? else { return Ok(Err(no_role(namespace))) };
    if !ctx.orchestrators.exists(namespace, name) {
        return Ok(Err(format!("there is no Orchestrator {name} in namespace {namespace}")));
    }
    roles::identity(namespace, name, role, user(spec)).map(Ok)
}

/// Returns the identity that a user of `namespace` gets in the Site `home/name`, or the reason for denying access.
async fn in_site(
    ctx: &Context,
    spec: &CertificateSigningRequestSpec,
    (home, name): (&str, &str),
    namespace: &str,
) -> Result<Decision, Error> {
    let entry = ctx.sites.get(home, name);
    let site = entry.as_ref().and_then(|entry| entry.0.as_ref().ok());
    let site = site.filter(|site| site.metadata.deletion_timestamp.is_none());
    if namespace == home && is_allowed(ctx, spec, ("update", "sites"), home, Some(name)).await? {
        return match site {
            Some(site) => roles::site_admin(site, user(spec)).map(Ok),
            None => Ok(Err(format!("there is no Site {name} in namespace {home}"))),
        };
    }
    let Some(role) = role(ctx, spec, namespace, None).await? else { return Ok(Err(no_role(namespace))) };
    let identity = site.map(|site| roles::site_member(site, namespace, role, user(spec))).transpose()?.flatten();
    Ok(identity.ok_or_else(|| {
        format!(
            "there is no Site {home}/{name} that lists namespace {namespace} in spec.tenants; select the namespace of \
             a tenant, or ask the Site's administrators to add this one"
        )
    }))
}

fn user(spec: &CertificateSigningRequestSpec) -> Name {
    roles::name(spec.username.as_deref().unwrap_or_default())
}

/// Returns the user's most powerful role in `namespace`. The admin role requires permission to update `orchestrator`,
/// or to update all Orchestrators if `orchestrator` is `None`.
async fn role(
    ctx: &Context,
    spec: &CertificateSigningRequestSpec,
    namespace: &str,
    orchestrator: Option<&str>,
) -> Result<Option<Role>, Error> {
    for (role, verb, resource) in PERMISSIONS {
        let object = orchestrator.filter(|_| resource == "orchestrators");
        if is_allowed(ctx, spec, (verb, resource), namespace, object).await? {
            return Ok(Some(role));
        }
    }
    Ok(None)
}

fn no_role(namespace: &str) -> String {
    let (_, verb, resource) = PERMISSIONS[PERMISSIONS.len() - 1];
    format!("you may not {verb} {resource}.dragnet.dev in namespace {namespace}; ask its administrators for access")
}

/// Returns whether RBAC allows the requesting user to perform the given action.
async fn is_allowed(
    ctx: &Context,
    spec: &CertificateSigningRequestSpec,
    (verb, resource): (&str, &str),
    namespace: &str,
    name: Option<&str>,
) -> Result<bool, Error> {
    let attributes = ResourceAttributes {
        group: Some(crd::GROUP.to_owned()),
        resource: Some(resource.to_owned()),
        verb: Some(verb.to_owned()),
        namespace: Some(namespace.to_owned()),
        name: name.map(str::to_owned),
        ..ResourceAttributes::default()
    };
    let review = SubjectAccessReview {
        spec: SubjectAccessReviewSpec {
            user: spec.username.clone(),
            groups: spec.groups.clone(),
            uid: spec.uid.clone(),
            extra: spec.extra.clone(),
            resource_attributes: Some(attributes),
            ..SubjectAccessReviewSpec::default()
        },
        ..SubjectAccessReview::default()
    };
    let reviews: Api<SubjectAccessReview> = Api::all(ctx.client.clone());
    ctx.metrics.request("create");
    let response = reviews.create(&PostParams::default(), &review).await;
    let response = response
        .map_err(Error::api(format!("check the permissions of {}", spec.username.as_deref().unwrap_or_default())))?;
    Ok(response.status.is_some_and(|status| status.allowed))
}

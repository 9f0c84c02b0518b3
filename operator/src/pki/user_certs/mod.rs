//! Issues user certificates based on Kubernetes authentication and RBAC.
//!
//! ```text
//! dragnet login ──► CertificateSigningRequest, to which the API server adds the user's name
//!                        └──► SubjectAccessReviews in the namespace ──► role ──► short-lived certificate
//! ```
//!
//! CertificateSigningRequests are cluster-scoped, so a namespace-scoped operator cannot sign them. It instead keeps one
//! certificate per role in a Secret, and permission to read that Secret grants the role.

mod requests;
mod review;
mod roles;

pub(crate) use requests::run;
pub(crate) use roles::{secrets, site_secrets};

/// Signer name of the CertificateSigningRequests that this operator handles.
pub(crate) const SIGNER: &str = "dragnet.dev/people";
/// Annotation on a CertificateSigningRequest. It names the Orchestrator to log in to, as NAMESPACE/NAME.
const ORCHESTRATOR: &str = "dragnet.dev/orchestrator";
/// Annotation on a CertificateSigningRequest. It names the Site to log in to, as NAMESPACE/NAME. Used instead of the
/// Orchestrator annotation.
const SITE: &str = "dragnet.dev/site";
/// Annotation on a CertificateSigningRequest for a Site. It names the user's namespace. Default: the Site's namespace.
const TENANT: &str = "dragnet.dev/tenant";

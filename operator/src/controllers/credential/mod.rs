//! The Credential controller, which keeps a valid token or certificate in a Secret.
//!
//! ```text
//! Secret, cluster's tokens ──plan──► revoke ──► dry run ──► CreateToken ──► write the Secret
//! ```
//!
//! The Secret is the only record of which tokens are in use, so a token that a crash left behind is revoked. A value
//! read from a Secret is never registered. The garbage collector revokes the tokens of deleted Credentials.

mod controller;
mod issuer;
mod plan;
mod secret;
mod sync;
#[cfg(test)]
mod tests;

use kube::api::ObjectMeta;

pub(crate) use controller::run;

/// Returns the name of a Credential's tokens. The UID keeps a recreated Credential from inheriting them.
pub(crate) fn token_name(meta: &ObjectMeta) -> String {
    let (name, uid) = (meta.name.as_deref().unwrap_or_default(), meta.uid.as_deref().unwrap_or_default());
    format!("{}{name}:{uid}", auth::managed::MARK)
}

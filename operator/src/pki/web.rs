//! Issues a web server's certificate, and the key that protects its sessions and login links.

use auth::identity::Role;
use crd::Kind;
use kube::{Resource, ResourceExt as _};

use super::{EntryGroup, Identity, Pki, SECRET, SecretEntry, Subject, parse_name, random_token, site, trust_domain};
use crate::runtime::{Error, metadata::Owner};

impl Pki {
    /// Issues or renews the web server's certificate as needed. Also creates its session key, which is never rotated.
    pub(crate) async fn ensure_web<K: Owner>(&self, owner: &K, kind: Kind) -> Result<(), Error> {
        let (namespace, name) = (owner.namespace().unwrap_or_default(), owner.name_any());
        let domain =
            if kind == Kind::Site { site::trust_domain(&namespace, &name)? } else { trust_domain(&namespace, &name) };
        let identity = Identity { domain, tenant: None, role: Role::Router, name: parse_name("web")? };
        let key = session_key(owner);
        let secret = match self.stored_token(EntryGroup::Web, owner, &key).await? {
            Some(secret) => secret,
            None => random_token()?.into_bytes(),
        };
        let entries = [
            SecretEntry { key: certificate_key(owner), subject: Subject::Identity(identity) },
            SecretEntry { key, subject: Subject::Token(secret) },
        ];
        self.ensure_in(SECRET, EntryGroup::Web, owner, &entries).await
    }

    /// Deletes the certificate and the session key.
    pub(crate) async fn remove_web<K: Owner>(&self, owner: &K) -> Result<(), Error> {
        self.remove_group(EntryGroup::Web, owner).await
    }
}

/// Returns the name prefix of the Secret entries that hold the web server's certificate.
pub(crate) fn certificate_key<K: Resource<DynamicType = ()>>(owner: &K) -> String {
    format!("{}.{}.web", owner.name_any(), K::kind(&()).to_lowercase())
}

/// Returns the name of the Secret entry that holds the web server's session key.
pub(crate) fn session_key<K: Resource<DynamicType = ()>>(owner: &K) -> String {
    format!("{}.session", certificate_key(owner))
}

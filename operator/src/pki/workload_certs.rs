//! Maintains the per-namespace Secret with the certificates and tokens of managed pods.
//!
//! Each resource owns its entries through its own field manager, so that updates do not affect other resources.
//! Kubernetes deletes the Secret when its last owner is deleted.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use auth::{
    authority::Authority,
    certificate::{self, CertificateInfo},
    identity::Identity,
};
use jiff::Timestamp;
use k8s_openapi::{
    ByteString,
    api::core::v1::{Container, KeyToPath, Secret, SecretVolumeSource, Volume},
};
use kube::{
    Api, Resource, ResourceExt as _,
    api::{ObjectMeta, Patch, PatchParams},
};
use tokio::time::Instant;
use tracing::info;
use types::Lock as _;

use super::{LIFETIME, Pki, RENEW_AFTER};
use crate::{
    config::Settings,
    runtime::{
        Error,
        apply::FIELD_MANAGER,
        labels,
        metadata::{Additions, Owner},
        pods,
    },
};

/// Name of the Secret that holds a namespace's certificates and tokens. Every namespace uses the same name, so that the
/// operator's Role can grant access by name.
pub(crate) const SECRET: &str = "dragnet-identities";
/// Name of the Secret entry that holds the metrics bearer token.
const METRICS_TOKEN: &str = "metrics.token";
/// DNS name in the certificate of every metrics endpoint. The chart's PodMonitors expect it.
pub const METRICS_NAME: &str = "metrics.dragnet";

/// Name of the Secret entry that holds the trusted CA certificates.
pub(super) const CA_BUNDLE: &str = "ca.crt";

/// Interval for checking whether the Secret was deleted or changed.
const RECHECK_INTERVAL: Duration = Duration::from_secs(300);

/// Minimum length of a token that the operator generated.
const MIN_TOKEN_LEN: usize = 32;

/// A cache of Secret entries and the time at which they were last verified, keyed by
/// `(Secret, resource and field manager)`.
pub(super) type VerifiedEntries = Mutex<BTreeMap<(String, String), (Instant, Vec<SecretEntry>)>>;

/// A certificate or token in the Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SecretEntry {
    /// Prefix of this entry's keys in the Secret, such as `main.member`.
    pub(crate) key: String,
    pub(crate) subject: Subject,
}

/// Specifies the certificate or token that a Secret entry holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    /// A certificate for a Dragnet program or user.
    Identity(Identity),
    /// A server certificate for these host names. It is intended for clients that do not use Dragnet identities.
    Host(Vec<String>),
    /// A token, stored under [`SecretEntry::key`] without a suffix.
    Token(Vec<u8>),
}

/// A group of Secret entries that are written together. Each group has its own field manager, so that a server-side
/// apply of one group does not remove another's entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntryGroup {
    /// Identity certificates, or a BatchDataset's admin token.
    Own,
    /// The server certificate of a dataset.
    Host,
    /// The scan workers' password for a dataset.
    WorkerPassword,
    /// The token and certificate of metrics endpoints.
    Metrics,
    /// The certificate and session key of a web server.
    Web,
}

impl SecretEntry {
    fn certificate(&self) -> String {
        format!("{}.crt", self.key)
    }

    fn private_key(&self) -> String {
        format!("{}.key", self.key)
    }

    /// Returns whether the stored entry is valid and not yet due for renewal.
    ///
    /// Always checks the certificate's issuer. An up-to-date CA bundle proves nothing, because the bundle is shared and
    /// another resource's reconcile may have updated it without reissuing this certificate.
    fn is_valid(&self, authority: &Authority, data: &BTreeMap<String, ByteString>, now: Timestamp) -> bool {
        if let Subject::Token(token) = &self.subject {
            return data.get(&self.key).is_some_and(|found| found.0 == *token);
        }
        let certificate = data.get(&self.certificate()).filter(|pem| authority.is_trusted(&pem.0, now));
        let until = certificate.and_then(|pem| match &self.subject {
            Subject::Identity(identity) => CertificateInfo::from_pem(&pem.0)
                .ok()
                .filter(|found| found.identity == *identity)
                .map(|found| found.expires_at),
            // Check only the expiry. Host names derive from the owner's name, so they never change.
            Subject::Host(_) | Subject::Token(_) => certificate::expiry_from_pem(&pem.0).ok(),
        });
        data.contains_key(&self.private_key()) && until.is_some_and(|until| until > now + LIFETIME - RENEW_AFTER)
    }
}

/// Returns a volume with each certificate in its own directory, as Dragnet's programs expect. `dirs` pairs the name of
/// a Secret entry, such as `main.member`, with its directory.
pub(crate) fn volume(name: &str, dirs: &[(&str, &str)]) -> Volume {
    let items = dirs.iter().flat_map(|(key, dir)| {
        let path = |file: &str| if dir.is_empty() { file.to_owned() } else { format!("{dir}/{file}") };
        [
            (format!("{key}.crt"), path("tls.crt")),
            (format!("{key}.key"), path("tls.key")),
            (CA_BUNDLE.to_owned(), path(CA_BUNDLE)),
        ]
    });
    files(name, items)
}

/// Returns a volume that maps keys of the Secret to files.
pub(crate) fn files(name: &str, items: impl IntoIterator<Item = (String, String)>) -> Volume {
    let items = items.into_iter().map(|(key, path)| KeyToPath { key, path, mode: None });
    let secret = SecretVolumeSource {
        secret_name: Some(SECRET.to_owned()),
        items: Some(items.collect()),
        ..SecretVolumeSource::default()
    };
    Volume { name: name.to_owned(), secret: Some(secret), ..Volume::default() }
}

/// Configures a container's metrics endpoint with the same authentication as the operator's. Returns the volume to add
/// to the pod.
///
/// The settings are environment variables rather than flags, so that an older image does not fail. Such an image
/// ignores the variables and serves metrics without authentication.
pub(crate) fn secure_metrics<K: Resource<DynamicType = ()>>(
    settings: &Settings,
    container: &mut Container,
    owner: &K,
) -> Option<Volume> {
    const DIR: &str = "/etc/dragnet/metrics";
    let (mut items, mut variables) = (Vec::new(), Vec::new());
    if settings.metrics_token.is_some() {
        items.push((METRICS_TOKEN.to_owned(), "token".to_owned()));
        variables.push(pods::variable("DRAGNET_METRICS_TOKEN_FILE", &format!("{DIR}/token")));
    }
    if settings.metrics_tls {
        let key = metrics_certificate(K::kind(&()).as_ref(), &owner.name_any());
        items.extend([(format!("{key}.crt"), "tls.crt".to_owned()), (format!("{key}.key"), "tls.key".to_owned())]);
        variables.push(pods::variable("DRAGNET_METRICS_TLS", DIR));
    }
    if items.is_empty() {
        return None;
    }
    container.env.get_or_insert_default().extend(variables);
    container.volume_mounts.get_or_insert_default().push(pods::mount("metrics", DIR));
    Some(files("metrics", items))
}

fn metrics_certificate(kind: &str, name: &str) -> String {
    format!("{name}.{}.metrics", kind.to_lowercase())
}

impl Pki {
    /// Ensures that the certificates of `owner` exist in its namespace and are not due for renewal.
    pub(crate) async fn ensure<K: Owner>(&self, owner: &K, entries: &[SecretEntry]) -> Result<(), Error> {
        self.ensure_in(SECRET, EntryGroup::Own, owner, entries).await
    }

    /// Like [`Self::ensure`], for a given Secret and entry group.
    pub(crate) async fn ensure_in<K: Owner>(
        &self,
        secret: &str,
        group: EntryGroup,
        owner: &K,
        entries: &[SecretEntry],
    ) -> Result<(), Error> {
        self.ensure_in_namespace(&owner.namespace().unwrap_or_default(), secret, group, owner, entries).await
    }

    /// Like [`Self::ensure_in`], but the Secret can be in any namespace.
    ///
    /// Entries in another namespace remain after `owner` is deleted, because owner references cannot cross namespaces.
    pub(super) async fn ensure_in_namespace<K: Owner>(
        &self,
        namespace: &str,
        secret: &str,
        group: EntryGroup,
        owner: &K,
        entries: &[SecretEntry],
    ) -> Result<(), Error> {
        self.update_metadata(namespace, secret, owner, additions(namespace, owner)).await;
        let cache_key = cache_key(namespace, secret, group, owner);
        let authority = self.authority().await?;
        {
            let verified = self.verified.locked();
            if verified.get(&cache_key).is_some_and(|(at, all)| at.elapsed() < RECHECK_INTERVAL && all == entries) {
                return Ok(());
            }
        }
        let (found, is_owned) = self.read(namespace, secret, owner).await?;
        // Rewrite entries that lost their owner reference, as after a restore. They would otherwise never be garbage
        // collected.
        let found = if is_owned || !is_in(namespace, owner) { found } else { BTreeMap::new() };
        if let Some(data) = renew(&authority, entries, &found, Timestamp::now())? {
            self.write(namespace, secret, group, owner, data).await?;
            info!(namespace, owner = owner.name_any(), "issued certificates");
        }
        let mut verified = self.verified.locked();
        verified.retain(|_, (at, _)| at.elapsed() < RECHECK_INTERVAL);
        verified.insert(cache_key, (Instant::now(), entries.to_vec()));
        Ok(())
    }

    /// Updates the labels and annotations of the namespace's Secret, for an `owner` that may have only tokens in it.
    pub(crate) async fn ensure_metadata<K: Owner>(&self, owner: &K) {
        let namespace = owner.namespace().unwrap_or_default();
        self.update_metadata(&namespace, SECRET, owner, additions(&namespace, owner)).await;
    }

    /// Stores the metrics token and certificate that [`secure_metrics`] mounts into the pods of `owner`.
    pub(crate) async fn ensure_metrics<K: Owner>(&self, settings: &Settings, owner: &K) -> Result<(), Error> {
        let mut entries = Vec::new();
        if let Some(file) = &settings.metrics_token {
            let failed =
                |error| Error::Other(format!("failed to read the metrics token from {}: {error}", file.display()));
            entries.push(SecretEntry {
                key: METRICS_TOKEN.to_owned(),
                subject: Subject::Token(types::text::to_utf8(&std::fs::read(file).map_err(failed)?)),
            });
        }
        if settings.metrics_tls {
            let subject = Subject::Host(vec![METRICS_NAME.to_owned()]);
            entries.push(SecretEntry { key: metrics_certificate(K::kind(&()).as_ref(), &owner.name_any()), subject });
        }
        if entries.is_empty() { Ok(()) } else { self.ensure_in(SECRET, EntryGroup::Metrics, owner, &entries).await }
    }

    /// Returns the token stored under `key` in the namespace's Secret, creating the token if needed. The operator
    /// shares this token with the pods of `owner`.
    pub(crate) async fn ensure_token<K: Owner>(
        &self,
        group: EntryGroup,
        owner: &K,
        key: &str,
        make: impl FnOnce() -> Result<String, Error>,
    ) -> Result<String, Error> {
        let namespace = owner.namespace().unwrap_or_default();
        let (mut found, is_owned) = self.read(&namespace, SECRET, owner).await?;
        let existing = found.remove(key).and_then(|token| String::from_utf8(token.0).ok());
        let existing = existing.filter(|token| token.len() >= MIN_TOKEN_LEN);
        if let Some(token) = existing.as_ref().filter(|_| is_owned) {
            return Ok(token.clone());
        }
        let token = existing.map_or_else(make, Ok)?;
        let data = BTreeMap::from([(key.to_owned(), ByteString(token.clone().into_bytes()))]);
        self.write(&namespace, SECRET, group, owner, data).await?;
        Ok(token)
    }

    /// Returns the token stored under `key` in the namespace's Secret, if any. Uses a cached copy if `group` was
    /// checked recently.
    pub(super) async fn stored_token<K: Resource<DynamicType = ()>>(
        &self,
        group: EntryGroup,
        owner: &K,
        key: &str,
    ) -> Result<Option<Vec<u8>>, Error> {
        let namespace = owner.namespace().unwrap_or_default();
        let cache_key = cache_key(&namespace, SECRET, group, owner);
        let verified = self.verified.locked().get(&cache_key).cloned();
        let entries = verified.filter(|(at, _)| at.elapsed() < RECHECK_INTERVAL).map(|(_, entries)| entries);
        if let Some(Subject::Token(token)) = entries.into_iter().flatten().find(|it| it.key == key).map(|it| it.subject)
        {
            return Ok(Some(token));
        }
        let (mut found, _) = self.read(&namespace, SECRET, owner).await?;
        Ok(found.remove(key).map(|token| token.0).filter(|token| token.len() >= MIN_TOKEN_LEN))
    }

    /// Deletes a group of entries from the Secret.
    pub(super) async fn remove_group<K: Owner>(&self, group: EntryGroup, owner: &K) -> Result<(), Error> {
        let namespace = owner.namespace().unwrap_or_default();
        let cache_key = cache_key(&namespace, SECRET, group, owner);
        self.verified.locked().remove(&cache_key);
        // Keep the CA bundle, which other groups' pods also mount. If this group is the bundle's only field manager,
        // omitting it would delete it.
        let (mut found, _) = self.read(&namespace, SECRET, owner).await?;
        found.retain(|key, _| key == CA_BUNDLE);
        self.write(&namespace, SECRET, group, owner, found).await
    }

    /// Returns the data of a Secret, and whether it has an owner reference to `owner`.
    async fn read<K: Resource<DynamicType = ()>>(
        &self,
        namespace: &str,
        name: &str,
        owner: &K,
    ) -> Result<(BTreeMap<String, ByteString>, bool), Error> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        self.metrics.request("get");
        let found = secrets.get_opt(name).await.map_err(Error::api(format!("read Secret {name}")))?;
        let Some(secret) = found else { return Ok(Default::default()) };
        let is_owned =
            secret.owner_references().iter().any(|reference| Some(&reference.uid) == owner.meta().uid.as_ref());
        Ok((secret.data.unwrap_or_default(), is_owned))
    }

    /// Writes the entries of `owner` and leaves the others unchanged.
    async fn write<K: Owner>(
        &self,
        namespace: &str,
        name: &str,
        group: EntryGroup,
        owner: &K,
        data: BTreeMap<String, ByteString>,
    ) -> Result<(), Error> {
        let secret = Secret {
            metadata: additions(namespace, owner).add_to(ObjectMeta {
                name: Some(name.to_owned()),
                labels: Some(labels()),
                owner_references: owner
                    .owner_ref(&())
                    .filter(|_| is_in(namespace, owner))
                    .map(|reference| vec![reference]),
                ..ObjectMeta::default()
            }),
            data: Some(data),
            ..Secret::default()
        };
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        self.metrics.request("apply");
        let written = secrets
            .patch(name, &PatchParams::apply(&field_manager(namespace, owner, group)).force(), &Patch::Apply(&secret))
            .await;
        written.map(drop).map_err(Error::api(format!("write Secret {name}")))
    }
}

/// Returns the key of an owner's entries in [`VerifiedEntries`].
fn cache_key<K: Resource<DynamicType = ()>>(
    namespace: &str,
    secret: &str,
    group: EntryGroup,
    owner: &K,
) -> (String, String) {
    // Include the UID, because the Secret may have been deleted along with an earlier resource of the same name.
    let owner_id = owner.meta().uid.as_deref().unwrap_or_default();
    (format!("{namespace}/{secret}"), format!("{owner_id} {}", field_manager(namespace, owner, group)))
}

/// Returns the labels and annotations that `owner` adds to a Secret in `namespace`.
fn additions<K: Owner>(namespace: &str, owner: &K) -> Additions {
    Additions::shared(owner, is_in(namespace, owner))
}

fn is_in<K: Resource>(namespace: &str, owner: &K) -> bool {
    owner.meta().namespace.as_deref() == Some(namespace)
}

/// Returns the field manager name for one group of `owner`'s Secret entries. `namespace` is the Secret's namespace.
fn field_manager<K: Resource<DynamicType = ()>>(namespace: &str, owner: &K, group: EntryGroup) -> String {
    let mut own = format!("{FIELD_MANAGER}-{}-{}", K::kind(&()).to_lowercase(), owner.name_any());
    if !is_in(namespace, owner) {
        own = format!("{own}.{}", pods::digest_of(&owner.namespace().unwrap_or_default()));
    }
    match group {
        // Without this suffix, `a-metrics` would share a manager with the metrics group of `a`, and each write would
        // delete the other's entries. The other names cannot change, because existing Secrets record them.
        EntryGroup::Own if ["-host", "-lookups", "-metrics"].iter().any(|suffix| own.ends_with(suffix)) => own + ".own",
        EntryGroup::Own => own,
        EntryGroup::Host => own + "-host",
        EntryGroup::WorkerPassword => own + "-lookups",
        EntryGroup::Metrics => own + "-metrics",
        // Use a dot as the separator. With a dash, the name could collide with the field manager of a resource whose
        // name ends in `-web`.
        EntryGroup::Web => own + ".web",
    }
}

pub(super) fn labels() -> BTreeMap<String, String> {
    [(labels::NAME, "dragnet"), (labels::PART_OF, "dragnet")]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

/// Returns renewed Secret entries, or `None` if the stored entries are still valid. All certificates are reissued if
/// the trusted CAs have changed.
fn renew(
    authority: &Authority,
    entries: &[SecretEntry],
    found: &BTreeMap<String, ByteString>,
    now: Timestamp,
) -> Result<Option<BTreeMap<String, ByteString>>, Error> {
    let authorities = ByteString(authority.certificates().as_bytes().to_vec());
    let is_trusted = found.get(CA_BUNDLE) == Some(&authorities);
    if is_trusted && entries.iter().all(|entry| entry.is_valid(authority, found, now)) {
        return Ok(None);
    }
    let mut data = BTreeMap::from([(CA_BUNDLE.to_owned(), authorities)]);
    for entry in entries {
        let issued = match &entry.subject {
            Subject::Identity(identity) => authority.issue(identity, now, LIFETIME),
            Subject::Host(names) => authority.issue_host(names, now, LIFETIME),
            Subject::Token(token) => {
                data.insert(entry.key.clone(), ByteString(token.clone()));
                continue;
            }
        };
        let issued = issued.map_err(|error| Error::Other(format!("failed to issue a certificate: {error}")))?;
        data.insert(entry.certificate(), ByteString(issued.certificate.into_bytes()));
        data.insert(entry.private_key(), ByteString(issued.key.into_bytes()));
    }
    Ok(Some(data))
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;

    use super::*;

    fn member(name: &str) -> SecretEntry {
        let identity = format!("spiffe://x.n/ns/n/member/{name}").parse().unwrap();
        SecretEntry { key: format!("{name}.member"), subject: Subject::Identity(identity) }
    }

    #[test]
    fn resources_with_similar_names_have_distinct_field_managers() {
        use EntryGroup::{Host, Metrics, Own, Web, WorkerPassword};
        let mut managers = std::collections::BTreeSet::new();
        for name in ["a", "a-host", "a-lookups", "a-metrics", "a-web", "a-host-metrics"] {
            let metadata = ObjectMeta { name: Some(name.into()), namespace: Some("n".into()), ..ObjectMeta::default() };
            let owner = Secret { metadata, ..Secret::default() };
            for group in [Own, Host, WorkerPassword, Metrics, Web] {
                assert_eq!(managers.replace(field_manager("n", &owner, group)), None);
            }
        }
    }

    #[test]
    fn certificates_are_renewed_when_due_and_not_sooner() {
        let now = Timestamp::now();
        let authority = Authority::new("test".parse().unwrap(), now).unwrap();
        let entries = [member("x")];
        let first = renew(&authority, &entries, &BTreeMap::new(), now).unwrap().unwrap();
        let keys: Vec<_> = first.keys().map(String::as_str).collect();
        assert_eq!(keys, ["ca.crt", "x.member.crt", "x.member.key"]);
        let later = |hours| now + SignedDuration::from_hours(hours);
        assert_eq!(renew(&authority, &entries, &first, later(47)).unwrap(), None);
        let second = renew(&authority, &entries, &first, later(49)).unwrap().unwrap();
        assert_ne!(second["x.member.key"], first["x.member.key"]);
        assert!(
            renew(&authority, &[member("y")], &first, now).unwrap().is_some(),
            "a new identity needs a certificate"
        );
        let host =
            [SecretEntry { key: "known.host".to_owned(), subject: Subject::Host(vec!["known-kv.n.svc".to_owned()]) }];
        let host_data = renew(&authority, &host, &BTreeMap::new(), now).unwrap().unwrap();
        assert_eq!(renew(&authority, &host, &host_data, later(47)).unwrap(), None);
        assert!(renew(&authority, &host, &host_data, later(49)).unwrap().is_some());
        let next = Authority::new("test".parse().unwrap(), now).unwrap();
        assert!(renew(&next, &entries, &first, now).unwrap().is_some(), "a new CA reissues certificates");
        let mut shared = renew(&next, &[member("y")], &first, now).unwrap().unwrap();
        shared.extend(first.into_iter().filter(|(key, _)| key != CA_BUNDLE));
        assert!(renew(&next, &entries, &shared, now).unwrap().is_some(), "another owner updated the CA bundle");
    }
}

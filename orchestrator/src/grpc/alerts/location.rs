//! Binds the approval of a destination that writes tags to the location of its corpus.
//!
//! The location is sealed with the access key, so it is part of every snapshot, backup and move, and members of older
//! releases preserve it. An approval by such a release has none. It covers the corpus's current URL, which cannot
//! change, and is [pinned](pin) before the corpus is removed or added. An empty location covers no URL.

use outbound::{DestinationSecrets, Keyring, KeyringError, check_location};
use scheduling::{AlertCommand, AuditAction, Command, Corpus, Destination, State};
use tonic::Status;
use types::{CorpusKey, DestinationKey, DestinationSpec};

use super::tags;
use crate::{grpc::outbound::keyring_status, low_priority::run_blocking, node::Node};

/// The location that a destination's approval covers.
#[derive(Default)]
pub(super) struct Binding {
    /// `None` unless the destination writes tags, has been approved, and can be decrypted.
    pub(super) location: Option<String>,
    /// A message for users, if the corpus is somewhere else.
    pub(super) refusal: Option<String>,
}

impl Binding {
    pub(super) fn of(keyring: &Keyring, state: &State, key: &DestinationKey, stored: &Destination) -> Self {
        let corpus = tags::corpus(state, key, &stored.spec);
        Self::new(approved(keyring, key, stored, corpus).ok().flatten(), corpus)
    }

    fn new(location: Option<String>, corpus: Option<&Corpus>) -> Self {
        let refusal = corpus.and_then(|corpus| check_location(location.as_deref(), &corpus.spec.url).err());
        Self { location, refusal }
    }
}

fn approved(
    keyring: &Keyring,
    key: &DestinationKey,
    stored: &Destination,
    corpus: Option<&Corpus>,
) -> Result<Option<String>, KeyringError> {
    if !stored.spec.writes_tags() {
        return Ok(None);
    }
    Ok(open(keyring, key, &stored.spec)?.location.or_else(|| stored.is_approved().then(|| url(corpus))))
}

/// Returns the binding that a destination has once it is saved as `spec`. Saving never moves an approval, because the
/// operator repeats its requests as an admin. `remembered` is the caller's record of an earlier approval.
pub(super) fn after_put(
    keyring: &Keyring,
    state: &State,
    key: &DestinationKey,
    spec: &DestinationSpec,
    approve: bool,
    remembered: Option<String>,
) -> Binding {
    let (corpus, remembered) = (tags::corpus(state, key, spec), remembered.filter(|_| approve));
    let stored = state.destination(key).filter(|it| it.spec.tagged_corpus() == spec.tagged_corpus());
    let kept = stored.and_then(|stored| {
        approved(keyring, key, stored, corpus).unwrap_or_else(|_| {
            // The location was lost with the key. A corpus that is older than the approval has not moved since.
            let approved_at = stored.approval.as_ref().filter(|_| remembered.is_none())?.at;
            Some(url(corpus.filter(|corpus| corpus.created_at < approved_at)))
        })
    });
    Binding::new(kept.or(remembered).or_else(|| approve.then(|| url(corpus))), corpus)
}

/// Returns `spec` with `location` in its secrets.
pub(super) fn seal(
    keyring: &Keyring,
    key: &DestinationKey,
    mut spec: DestinationSpec,
    location: Option<String>,
) -> Result<DestinationSpec, Status> {
    let mut secrets = open(keyring, key, &spec).map_err(keyring_status)?;
    if secrets.location != location {
        secrets.location = location;
        spec.sealed = run_blocking(|| keyring.seal(&key.tenant, &secrets)).map_err(keyring_status)?;
    }
    Ok(spec)
}

/// Stores the location of each approval that has none, for a corpus that is about to be removed or added.
pub(in crate::grpc) async fn pin(node: &Node, corpus: &CorpusKey) -> Result<(), Status> {
    if node.replica.view.read(|state| tags::taggers(state, corpus).is_empty()) {
        return Ok(());
    }
    let _lock = node.outbound_writes.lock().await;
    let (_, state) = node.replica.view.clone_state();
    for (key, stored) in tags::taggers(&state, corpus) {
        let current = tags::corpus(&state, &key, &stored.spec);
        let location = match approved(&node.keyring, &key, stored, current) {
            Ok(location) => location,
            // Removing the corpus is safe, because adding it again needs the key.
            Err(_) if current.is_some() => continue,
            Err(error) => return Err(Status::failed_precondition(format!("destination {}: {error}", key.name))),
        };
        let spec = Box::new(seal(&node.keyring, &key, stored.spec.clone(), location)?);
        if *spec != stored.spec {
            let action = AuditAction::automatic("Alerts/PutDestination").about(&key.tenant, &key.name);
            let action = action.with_change(format!("approval bound to {:?}", url(current)));
            let command = AlertCommand::Put { key, spec, by: stored.updated_by.clone(), approve: false, since: None };
            Box::pin(node.proposer.propose(Command::Alerts(command), Some(action))).await?;
        }
    }
    Ok(())
}

fn open(keyring: &Keyring, key: &DestinationKey, spec: &DestinationSpec) -> Result<DestinationSecrets, KeyringError> {
    run_blocking(|| keyring.open(&key.tenant, &spec.sealed))
}

pub(super) fn url(corpus: Option<&Corpus>) -> String {
    corpus.map(|corpus| corpus.spec.url.clone()).unwrap_or_default()
}

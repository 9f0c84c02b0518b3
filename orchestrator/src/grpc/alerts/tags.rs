//! Checks a destination that writes tags before it is saved, approved or removed, or gets a new corpus.

use admission::Caller;
use auth::identity::Role;
use scheduling::{Corpus, Destination, State};
use tonic::Status;
use types::{CorpusKey, DestinationKey, DestinationSpec};

use crate::{grpc::verdicts::not_gated, node::Node};

/// Checks that the destination's corpus has verdicts and is in S3. Does nothing for other formats.
///
/// If the destination `is_approved`, also checks that the bucket has versioning. The server must not be contacted
/// before that.
pub(super) async fn check(
    node: &Node,
    key: &DestinationKey,
    spec: &DestinationSpec,
    is_approved: bool,
) -> Result<(), Status> {
    let Some(name) = spec.tagged_corpus() else { return Ok(()) };
    let corpus = CorpusKey { tenant: key.tenant.clone(), name: name.clone() };
    let stored = node.replica.view.read(|state| Some(state.corpus(state.corpus_id(&corpus)?)?.spec.clone()));
    match stored.ok_or_else(|| Status::failed_precondition(format!("there is no corpus {name}; add it first")))? {
        stored if !stored.url.starts_with("s3://") => Err(Status::failed_precondition(format!(
            "corpus {name} is not in an S3 bucket; use verdict events instead"
        ))),
        stored if !stored.is_gated() => Err(not_gated(&corpus)),
        stored if is_approved && node.replica.view.read(|state| is_tagged(state, key, spec, &stored.url)) => {
            Err(overlap(&corpus))
        }
        _ if is_approved => node.alerts.check_bucket(key, spec).await.map_err(Status::failed_precondition),
        _ => Ok(()),
    }
}

/// Checks that an approval names the destination's role. `reviewed` is empty if it names none.
pub(super) fn check_reviewed_role(spec: &DestinationSpec, reviewed: &str) -> Result<(), Status> {
    match spec.role_arn.as_deref().unwrap_or_default() {
        stored if stored == reviewed => Ok(()),
        "" => Err(Status::failed_precondition("the destination has no role; review it again")),
        stored => Err(Status::failed_precondition(format!(
            "the destination assumes the role {stored}; review it, and name it in the approval (--role-arn)"
        ))),
    }
}

/// Returns the corpus that a destination tags, if it exists.
pub(super) fn corpus<'s>(state: &'s State, key: &DestinationKey, spec: &DestinationSpec) -> Option<&'s Corpus> {
    state.corpus(state.corpus_id(&CorpusKey { tenant: key.tenant.clone(), name: spec.tagged_corpus()?.clone() })?)
}

/// Returns the approved destinations that tag a corpus of this name.
pub(super) fn taggers<'s>(state: &'s State, corpus: &CorpusKey) -> Vec<(DestinationKey, &'s Destination)> {
    let approved = state.destinations().filter(|(key, it)| key.tenant == corpus.tenant && it.is_approved());
    approved.filter(|(_, it)| it.spec.tagged_corpus() == Some(&corpus.name)).collect()
}

/// Checks a new corpus against the approved destinations that tagged a removed corpus of the same name.
pub(in crate::grpc) fn check_new_corpus(
    state: &State,
    caller: &Caller,
    corpus: &CorpusKey,
    url: &str,
) -> Result<(), Status> {
    for (key, destination) in taggers(state, corpus) {
        if caller.role().is_some_and(|role| role != Role::Admin) {
            return Err(Status::permission_denied(format!(
                "destination {} would tag the objects of corpus {}, so adding it requires the admin role; choose \
                 another name, or remove the destination",
                key.name, corpus.name
            )));
        }
        if is_tagged(state, &key, &destination.spec, url) {
            return Err(overlap(corpus));
        }
    }
    Ok(())
}

fn overlap(CorpusKey { name, .. }: &CorpusKey) -> Status {
    Status::failed_precondition(format!(
        "another destination tags objects under the prefix of corpus {name}, and they would overwrite each other's \
         verdicts; remove it, or use separate prefixes"
    ))
}

/// Returns whether another approved destination, of any tenant, tags objects under `url` on the same server.
fn is_tagged(state: &State, key: &DestinationKey, spec: &DestinationSpec, url: &str) -> bool {
    let prefix = |url: &str| format!("{}/", url.trim_end_matches('/'));
    let tagged_prefix =
        |(key, other): (DestinationKey, &Destination)| Some(prefix(&corpus(state, &key, &other.spec)?.spec.url));
    let own = prefix(url);
    let others =
        state.destinations().filter(|(it, other)| it != key && other.is_approved() && other.spec.origin == spec.origin);
    others.filter_map(tagged_prefix).any(|other| other.starts_with(&own) || own.starts_with(&other))
}

/// Checks that the caller may change or remove `stored`. Stopping its tags would leave matching objects readable.
pub(super) fn authorize_change(caller: &Caller, stored: Option<&Destination>) -> Result<(), Status> {
    match caller.role() == Some(Role::Analyst) && stored.is_some_and(|it| it.spec.writes_tags() && it.is_approved()) {
        true => Err(Status::permission_denied(
            "changing or removing an approved s3-tags destination requires the curator role",
        )),
        false => Ok(()),
    }
}

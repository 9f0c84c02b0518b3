//! Infers the missing authors of corpora.
//!
//! A corpus has no recorded author if it was created by an older release, during a rolling upgrade, or before the
//! cluster required certificates.
//!
//! A corpus is attributed to an analyst only if its location will be approved. Otherwise, filling in the author would
//! suspend a working corpus.

use std::collections::BTreeMap;

use auth::identity::{Identity, Role};
use scheduling::{ApprovalCommand, Author, Command, State, location};
use types::{CorpusId, Tenant};

/// The name recorded as the curator when an approval is inferred from an existing corpus.
const UPGRADE: &str = "upgrade";

/// Returns a command that fills in the missing authors of corpora, or `None` if no author is missing.
///
/// The author comes from the audit record of the corpus's creation. Without that record, the author is assumed to be an
/// analyst if the corpus lies within an older corpus's location.
pub(crate) fn plan(state: &State) -> Option<Command> {
    let unrecorded: Vec<_> =
        state.corpora().filter(|(id, _)| state.clearance(*id).is_none() && state.is_corpus_writable(*id)).collect();
    if unrecorded.is_empty() {
        return None;
    }
    let audited = audited_authors(state);
    // For each location, the oldest corpus that approves it.
    let mut approved: BTreeMap<(&Tenant, String), CorpusId> =
        state.approvals().map(|(key, _)| ((&key.tenant, key.url.clone()), CorpusId(0))).collect();
    let is_curated = |id: &CorpusId| matches!(audited.get(id), Some(Author::Curator { .. }));
    let (curated, others): (Vec<_>, Vec<_>) = unrecorded.into_iter().partition(|(id, _)| is_curated(id));
    let mut corpora = Vec::new();
    for (id, corpus) in curated.into_iter().chain(others) {
        let (tenant, url) = (&corpus.key.tenant, location::normalize(&corpus.spec.url));
        let enclosing = location::enclosing(&url).into_iter();
        let oldest = enclosing.filter_map(|url| approved.get(&(tenant, url.to_owned())).copied()).min();
        let author = match (audited.get(&id), oldest) {
            (Some(curator @ Author::Curator { .. }), _) => curator.clone(),
            (Some(Author::Analyst), Some(_)) => Author::Analyst,
            (None, Some(oldest)) if oldest < id => Author::Analyst,
            (Some(Author::Analyst) | None, _) => Author::Curator { name: UPGRADE.to_owned() },
        };
        if author != Author::Analyst {
            approved.entry((tenant, url)).and_modify(|oldest| *oldest = id.min(*oldest)).or_insert(id);
        }
        corpora.push((id, author));
    }
    Some(Command::Approvals(ApprovalCommand::Adopt { corpora }))
}

/// Looks up the author of each corpus in the audit log. Omits a corpus if the log has no record of its creation.
fn audited_authors(state: &State) -> BTreeMap<CorpusId, Author> {
    let mut authors = BTreeMap::new();
    for record in state.audit_after(0).filter(|it| it.action.call == "Scan/PutCorpus" && it.refused.is_none()) {
        let action = &record.action;
        let (Some(tenant), Ok(name)) = (action.tenant.clone(), action.about.parse()) else { continue };
        let id = state.corpus_id(&types::CorpusKey { tenant, name });
        let Some(id) = id.filter(|id| state.corpus(*id).is_some_and(|it| it.created_at == record.at)) else { continue };
        authors.entry(id).or_insert_with(|| match admission::audited_identity(&action.caller) {
            Some(Identity { role: Role::Analyst, .. }) => Author::Analyst,
            Some(_) | None => Author::Curator { name: action.caller.clone() },
        });
    }
    authors
}

#[cfg(test)]
mod tests {
    use scheduling::{AuditAction, Clearance, Stamp};
    use types::{CorpusKey, CorpusSpec, Timestamp};

    use super::*;

    const ANALYST: Option<&str> = Some("spiffe://d/ns/red/analyst/anna");
    const CURATOR: Option<&str> = Some("spiffe://d/ns/red/curator/cora");

    /// Adds corpora without authors, as an older release did, and then infers the authors. Each item of `corpora` is a
    /// `(path, caller)` pair. The caller is written to the audit log.
    ///
    /// Returns the location to which each corpus is restricted, if any.
    fn adopt(corpora: &[(&str, Option<&str>)]) -> Vec<Option<String>> {
        let mut state = State::default();
        let stamp = |index| Stamp { index, at: Timestamp(index), first_slot: 0 };
        for (index, (path, caller)) in (1..).zip(corpora) {
            let key = CorpusKey { tenant: "red".parse().unwrap(), name: format!("c{index}").parse().unwrap() };
            let spec = CorpusSpec {
                url: format!("file://{path}"),
                max_file_bytes: 1,
                listing_interval_ms: 1,
                ..CorpusSpec::default()
            };
            let action =
                caller.map(|it| AuditAction::new(it.to_owned(), "Scan/PutCorpus").about(&key.tenant, &key.name));
            let events = state.apply(stamp(index), Command::PutCorpus { key, spec });
            if let Some(action) = action {
                state.record(stamp(index), action, &events);
            }
        }
        let command = plan(&state).unwrap();
        assert_eq!(state.apply(stamp(100), command), [], "no corpus is suspended");
        assert_eq!(plan(&state), None);
        let confinement = |(id, _)| match state.clearance(id).unwrap() {
            Clearance::Within { url } => Some(url.clone()),
            Clearance::Curated | Clearance::Suspended => None,
        };
        state.corpora().map(confinement).collect()
    }

    #[test]
    fn audit_log_distinguishes_analysts_from_curators() {
        let adopted = adopt(&[("/a/early", ANALYST), ("/a", CURATOR), ("/a", ANALYST), ("/a/nested", CURATOR)]);
        let time_limit = || Some("file:///a".to_owned());
        assert_eq!(adopted, [time_limit(), None, time_limit(), None]);
    }

    #[test]
    fn unaudited_corpus_inside_an_older_one_belongs_to_an_analyst() {
        let adopted = adopt(&[("/a/early", None), ("/a", None), ("/a/late", None), ("/b", None)]);
        assert_eq!(adopted, [None, None, Some("file:///a".to_owned()), None]);
    }

    #[test]
    fn analysts_corpus_whose_approval_was_removed_keeps_working() {
        assert_eq!(adopt(&[("/a/orphan", ANALYST)]), [None]);
    }
}

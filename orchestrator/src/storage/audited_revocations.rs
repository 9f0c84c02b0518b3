//! Finds revoked API tokens and locations in the audit log, which is the only place where release 0.3 recorded them.
//! Also finds the removals of users and their undoing, in case the stored access ledger is lost.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use scheduling::{AuditEntry, AuditRecord, Fact, FactKind, State, exact_subject, location, user_key};
use store::{
    Store,
    keys::{self, AuditObject},
};
use types::Timestamp;

use super::revocations::{Access, CONCURRENT_READS, Error, REVOKE_LOCATION, REVOKE_TOKEN, Record};

/// The start of the description of a revoked approval. The URL follows.
const REVOKED_APPROVAL: &str = "revoked the approval of ";
/// The audited call that removes a user.
pub(crate) const REMOVE_USER: &str = "Users/RemoveUser";
/// The audited call that undoes a removal.
pub(crate) const RESTORE_USER: &str = "Users/RestoreUser";
/// The description of a [`RESTORE_USER`] call that had no effect.
pub(crate) const NOT_REMOVED: &str = "no change: not removed";
/// Ends the description of a removal or its undoing if it does not apply to other names with the same key.
pub(crate) const ONLY_THIS_NAME: &str = "; only this name";
/// Separates the user's name from the admin's in the detail of a removal.
pub(crate) const BY: &str = " by ";

/// The revocations in a part of the audit log.
#[derive(Default)]
pub(super) struct Audited {
    pub(super) records: Vec<Record>,
    /// The removals of users, and their undoing.
    pub(super) facts: Vec<Fact>,
    /// The time of the last audit record of any kind.
    pub(super) last_at: Option<Timestamp>,
}

impl Audited {
    /// Reads the audit records after the log index `after`, from the archive of `state` and from `state` itself.
    pub(super) async fn read(store: &Store, state: &State, cluster_id: &str, after: u64) -> Result<Self, Error> {
        let mut audited = Self::default();
        let mut wanted = Vec::new();
        if let Some(archive) = state.audit_archive() {
            let listed = store.list(&keys::audit_prefix(&archive.name, None)).await?;
            wanted.extend(listed.into_iter().map(|object| object.key));
            wanted.retain(|key| AuditObject::parse(key).is_some_and(|object| object.last > after));
        }
        let mut objects = stream::iter(wanted).map(|key| read_object(store, key)).buffered(CONCURRENT_READS).boxed();
        while let Some(entries) = objects.try_next().await? {
            for entry in entries.iter().filter(|entry| entry.record.index > after) {
                audited.add(&entry.record, cluster_id);
            }
        }
        state.audit_after(after).for_each(|record| audited.add(record, cluster_id));
        Ok(audited)
    }

    fn add(&mut self, record: &AuditRecord, cluster_id: &str) {
        let AuditRecord { index, at, action, refused } = record;
        self.last_at = self.last_at.max(Some(*at));
        self.facts.extend(user_fact(record));
        let (Some(tenant), None) = (&action.tenant, refused) else { return };
        let access = match action.call.as_str() {
            REVOKE_TOKEN => Access::Token(action.about.clone()),
            // A long URL is shortened less in the description than in `about`.
            REVOKE_LOCATION => Access::Location(location::normalize(
                action.change.strip_prefix(REVOKED_APPROVAL).unwrap_or(&action.about),
            )),
            _ => return,
        };
        let (tenant, cluster_id) = (tenant.clone(), cluster_id.to_owned());
        self.records.push(Record { tenant, access, cluster_id, index: *index, at: *at });
    }
}

/// Returns the access ledger's fact for a record that removed or restored a user.
fn user_fact(AuditRecord { at, action, refused, .. }: &AuditRecord) -> Option<Fact> {
    let kind = match (action.call.as_str(), refused) {
        (REMOVE_USER, None) => FactKind::Removed,
        (RESTORE_USER, None) if action.change != NOT_REMOVED => FactKind::Restored,
        _ => return None,
    };
    // An identity ends with the caller's name.
    let admin = action.caller.rsplit('/').next().unwrap_or_default();
    let name = &action.about;
    let subject = if action.change.ends_with(ONLY_THIS_NAME) { exact_subject(name) } else { user_key(name).to_owned() };
    let detail = format!("{name}{BY}{admin}");
    Some(Fact { kind, tenant: action.tenant.clone(), subject, at: *at, expires_at: None, detail })
}

/// Reads an object of the archive. A damaged line is an error, because it may have been a revocation.
async fn read_object(store: &Store, key: String) -> Result<Vec<AuditEntry>, Error> {
    let bytes = store.get(&key).await?;
    let entries: Result<Vec<AuditEntry>, _> = serde_json::Deserializer::from_slice(&bytes).into_iter().collect();
    entries.map_err(|source| Error::Corrupt { key, source })
}

#[cfg(test)]
mod tests {
    use scheduling::{AccessCommand, AuditAction, AuditPosition, Command, Stamp};
    use types::Tenant;

    use super::*;
    use crate::storage::revocations::Revocations;

    fn line(index: u64, call: &str, about: &str, refused: Option<&str>) -> String {
        let action =
            AuditAction { tenant: Some(Tenant::default()), ..AuditAction::automatic(call).about_cluster(about) };
        let record = AuditRecord { index, at: Timestamp(index * 10), action, refused: refused.map(str::to_owned) };
        serde_json::to_string(&AuditEntry { record, previous: AuditPosition::default() }).unwrap() + "\n"
    }

    #[tokio::test]
    async fn removals_and_their_undoing_survive_without_a_stored_ledger() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        let stamp = |index| Stamp { index, at: Timestamp(index * 10), first_slot: 0 };
        let (mut lost, red) = (State::default(), "red".parse::<Tenant>().unwrap());
        let calls = [
            (REMOVE_USER, "ada", None, "removed", None),
            (REMOVE_USER, "bob", None, "removed", None),
            (REMOVE_USER, "cy", Some(red.clone()), "removed", None),
            (RESTORE_USER, "bob", None, "restored", None),
            (RESTORE_USER, "ada", None, NOT_REMOVED, None),
            (RESTORE_USER, "ada", None, "", Some("denied".to_owned())),
            (REMOVE_USER, "a-000000000001", None, "removed", None),
            (REMOVE_USER, "a-000000000002", None, "removed; only this name", None),
        ];
        for (index, (call, name, tenant, change, denied)) in (1..).zip(calls) {
            let action = AuditAction::automatic(call).about_cluster(name).with_change(change);
            lost.record(stamp(index), AuditAction { tenant, denied, ..action }, &[]);
        }
        let mut revocations = Revocations::read(&store).await.unwrap();
        revocations.add_audited(&store, &lost, "blue", 0).await.unwrap();
        let mut restored = State::default();
        restored.apply(stamp(9), Command::Access(AccessCommand::Merge { facts: revocations.facts(None) }));
        let users = [(None, "ada"), (None, "bob"), (None, "cy"), (Some(&red), "cy")];
        assert_eq!(users.map(|(scope, name)| restored.access().is_removed(scope, name)), [true, false, false, true]);
        let names = ["b-000000000001", "a-000000000002", "b-000000000002"];
        assert_eq!(names.map(|name| restored.access().is_removed(None, name)), [true, true, false]);
    }

    #[tokio::test]
    async fn archive_yields_the_successful_revocations_after_an_index() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        let mut state = State::default();
        let first = AuditAction::automatic("Scan/PutCorpus").with_change("created");
        state.record(Stamp { index: 1, at: Timestamp(10), first_slot: 0 }, first, &[]);
        let object = AuditObject { first: 2, last: 6, tenant: Some(Tenant::default()) };
        let key = object.key(&state.audit_archive().unwrap().name);
        let lines = [
            line(2, REVOKE_TOKEN, "early", None),
            line(3, REVOKE_TOKEN, "late", None),
            line(4, REVOKE_TOKEN, "denied", Some("no")),
            line(5, REVOKE_LOCATION, "file:///shared/", None),
            line(6, "Tokens/CreateToken", "new", None),
        ];
        store.put(&key, lines.concat().into()).await.unwrap();

        let audited = Audited::read(&store, &state, "blue", 2).await.unwrap();
        let found: Vec<_> = audited.records.into_iter().map(|record| (record.index, record.access)).collect();
        assert_eq!(found, [(3, Access::Token("late".into())), (5, Access::Location("file:///shared".into()))]);
        assert_eq!(audited.last_at, Some(Timestamp(60)));

        store.put(&key, "{".into()).await.unwrap();
        assert!(matches!(Audited::read(&store, &state, "blue", 2).await, Err(Error::Corrupt { .. })));
    }
}

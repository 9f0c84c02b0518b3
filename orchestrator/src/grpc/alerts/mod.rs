//! The service that manages alert destinations. Delivery itself is in [`crate::alerts`].

pub(super) mod location;
mod put;
pub(super) mod tags;
mod view;

use std::sync::Arc;

use admission::Caller;
use protocol::v1::{self, alerts_server};
use scheduling::{AlertCommand, AuditAction, Command, Corpus, Destination, Event, Rejection};
use tonic::{Request, Response, Status};
use types::{DestinationKey, DestinationSpec, Timestamp};

use self::location::Binding;
use super::{
    gate,
    outbound::{approves, lock_for_put, parse_key, parse_mode, sees_details, with_keyring, writable_state},
    redact::Redactor,
};
use crate::{auth::admit, low_priority::run_blocking, node::Node, proposer::rejection_status, raft::clock};

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl alerts_server::Alerts for Service {
    async fn put_destination(
        &self,
        request: Request<v1::PutDestinationRequest>,
    ) -> Result<Response<v1::PutDestinationResponse>, Status> {
        let by = super::author::name(&request)?;
        let (caller, request) = admit(request)?;
        let (key, mode): (DestinationKey, _) = (parse_key(request.key.clone())?, parse_mode(request.mode)?);
        let (approve, resume) = (approves(&caller, request.request_approval), request.resume);
        let remembered = request.approved_location.clone();
        let since_ms = request.since_ms;
        let (_lock, state) = lock_for_put(&self.0, &key.tenant).await?;
        let stored = state.destination(&key);
        tags::authorize_change(&caller, stored)?;
        if mode == v1::PutMode::Update && stored.is_none() {
            return Err(unknown());
        }
        let (tenant, old) = (key.tenant.clone(), stored.map(|stored| stored.spec.clone()));
        let plan = with_keyring(&self.0, move |keys| put::plan(keys, &tenant, old.as_ref(), request, clock::wall()));
        let put::Plan { mut spec, generated_secret, has_unseen_role } = plan.await?;
        let approve = approve && !has_unseen_role;
        let changed = stored.is_none_or(|stored| is_changed_by(stored, &spec, approve, resume));
        if changed && mode == v1::PutMode::Create && stored.is_some() {
            return Err(Status::already_exists(format!(
                "destination {} already exists; update it, or choose another name",
                key.name
            )));
        }
        // A destination can be paused while its server is down.
        let keeps_approval = stored.is_some_and(|it| it.is_approved() && spec.keeps_approval_of(&it.spec));
        if changed && spec.writes_tags() && !(keeps_approval && stored.is_some_and(|it| it.spec.sealed == spec.sealed))
        {
            let binding = location::after_put(&self.0.keyring, &state, &key, &spec, approve, remembered);
            spec = location::seal(&self.0.keyring, &key, spec, binding.location)?;
            tags::check(&self.0, &key, &spec, (approve || keeps_approval) && binding.refusal.is_none()).await?;
        }
        let has_applied_since =
            since_ms.is_some() && stored.is_none() && self.0.log_versions.supports_catch_up().await?;
        if changed {
            let since = if has_applied_since { since_ms.map(Timestamp) } else { None };
            let command = AlertCommand::Put { key: key.clone(), spec: Box::new(spec), by, approve, since };
            self.propose(&caller, "Alerts/PutDestination", command).await?;
        }
        let (destination, created) = (Some(self.current(&key)?), stored.is_none());
        Ok(Response::new(v1::PutDestinationResponse {
            destination,
            created,
            changed,
            generated_secret,
            has_applied_since,
        }))
    }

    async fn delete_destination(
        &self,
        request: Request<v1::DeleteDestinationRequest>,
    ) -> Result<Response<v1::DeleteDestinationResponse>, Status> {
        let (caller, request) = admit(request)?;
        let key: DestinationKey = parse_key(request.key)?;
        writable_state(&self.0, &key.tenant).await?;
        let _lock = self.0.outbound_writes.lock().await;
        self.0.replica.view.read(|state| tags::authorize_change(&caller, state.destination(&key)))?;
        let deleted = self.0.replica.view.read(|state| state.destination(&key).is_some());
        if deleted {
            self.propose(&caller, "Alerts/DeleteDestination", AlertCommand::Delete { key }).await?;
        }
        Ok(Response::new(v1::DeleteDestinationResponse { deleted }))
    }

    async fn list_destinations(
        &self,
        request: Request<v1::ListDestinationsRequest>,
    ) -> Result<Response<v1::ListDestinationsResponse>, Status> {
        let (caller, v1::ListDestinationsRequest { tenant, knows_s3_tags }) = admit(request)?;
        let (_, state) = gate::read_snapshot(&self.0, &tenant).await?;
        let mut destinations = Vec::new();
        for (owner, alerts) in state.all_alerts().filter(|(owner, _)| gate::is_listed(&state, &tenant, owner)) {
            for (name, destination) in alerts.destinations().filter(|(_, it)| knows_s3_tags || !it.spec.writes_tags()) {
                let key = DestinationKey { tenant: owner.clone(), name: name.clone() };
                let status = self.0.alerts.status(&key);
                let binding = Binding::of(&self.0.keyring, &state, &key, destination);
                let mut shown = view::destination(&key, destination, status, binding, sees_details(&caller));
                Redactor::new(&caller).destination(&state, owner, &mut shown);
                destinations.push(shown);
            }
        }
        Ok(Response::new(v1::ListDestinationsResponse { destinations }))
    }

    async fn approve_destination(
        &self,
        request: Request<v1::ApproveDestinationRequest>,
    ) -> Result<Response<v1::ApproveDestinationResponse>, Status> {
        let (caller, v1::ApproveDestinationRequest { key, origin, role_arn }) = admit(request)?;
        let key: DestinationKey = parse_key(key)?;
        let _lock = self.0.outbound_writes.lock().await;
        let state = writable_state(&self.0, &key.tenant).await?;
        let stored = state.destination(&key).cloned().ok_or_else(unknown)?;
        // The state machine checks the origin too, but only after the command is in the log. Check it here first, in
        // case the caller passed the full, secret URL by mistake.
        if stored.spec.origin != origin {
            return Err(rejection_status(&Rejection::ApprovalMismatch { current: stored.spec.origin }));
        }
        tags::check_reviewed_role(&stored.spec, &role_arn)?;
        let is_due = !stored.is_approved() || Binding::of(&self.0.keyring, &state, &key, &stored).refusal.is_some();
        if is_due && stored.spec.writes_tags() {
            let url = location::url(tags::corpus(&state, &key, &stored.spec));
            let action = about(&caller, "Alerts/ApproveDestination", &key);
            let role = if role_arn.is_empty() { String::new() } else { format!(" with role {role_arn}") };
            let action = action.with_change(format!("approved {origin} for {url}{role}"));
            let spec = Box::new(location::seal(&self.0.keyring, &key, stored.spec, Some(url))?);
            tags::check(&self.0, &key, &spec, true).await?;
            let command =
                AlertCommand::Put { key: key.clone(), spec, by: caller.user_name(), approve: true, since: None };
            Box::pin(self.0.proposer.propose(Command::Alerts(command), Some(action))).await?;
        } else if is_due {
            let command = AlertCommand::Approve { key: key.clone(), origin, by: caller.user_name() };
            self.propose(&caller, "Alerts/ApproveDestination", command).await?;
        }
        Ok(Response::new(v1::ApproveDestinationResponse { destination: Some(self.current(&key)?) }))
    }

    async fn test_destination(
        &self,
        request: Request<v1::TestDestinationRequest>,
    ) -> Result<Response<v1::TestDestinationResponse>, Status> {
        let (caller, request) = admit(request)?;
        let key = parse_key(request.key)?;
        let stored = self.stored(&key).await?;
        if !stored.is_approved() {
            return Err(Status::failed_precondition(format!(
                "destination {0} is not approved; ask an admin to run `dragnet alerts approve {0}`",
                key.name
            )));
        }
        let action = about(&caller, "Alerts/TestDestination", &key);
        self.0.audit.record(action.with_change(format!("test alert to {}", stored.spec.origin))).await?;
        Ok(Response::new(view::test_outcome(Box::pin(self.0.alerts.test(&key)).await?)))
    }

    async fn replay_destination(
        &self,
        request: Request<v1::ReplayDestinationRequest>,
    ) -> Result<Response<v1::ReplayDestinationResponse>, Status> {
        let (caller, request) = admit(request)?;
        let key = parse_key(request.key)?;
        let spec = self.stored(&key).await?.spec;
        let (_, state) = self.0.replica.view.clone_state();
        let own = state.corpora().map(|(_, corpus)| corpus).filter(|corpus| corpus.key.tenant == key.tenant);
        let selected = own.filter(|corpus| spec.selects_verdicts_of(&corpus.key.name));
        let verdicts =
            run_blocking(|| selected.flat_map(Corpus::files_with_verdicts).map(|(_, files)| files.len()).sum());
        let events = self.propose(&caller, "Alerts/ReplayDestination", AlertCommand::Replay { key }).await?;
        let queued = |event| if let Event::ReplayQueued { findings } = event { Some(findings) } else { None };
        Ok(Response::new(v1::ReplayDestinationResponse {
            findings: events.into_iter().filter_map(queued).sum(),
            verdicts,
        }))
    }
}

impl Service {
    /// Returns the stored destination, or fails if it does not exist.
    ///
    /// Call this before proposing a change. Otherwise even a request with a mistyped name would add a Raft log entry
    /// that older releases cannot read.
    async fn stored(&self, key: &DestinationKey) -> Result<Destination, Status> {
        writable_state(&self.0, &key.tenant).await?.destination(key).cloned().ok_or_else(unknown)
    }

    /// Reads back a destination that was just written, for the response.
    fn current(&self, key: &DestinationKey) -> Result<v1::Destination, Status> {
        let (_, state) = self.0.replica.view.clone_state();
        let destination =
            state.destination(key).ok_or_else(|| Status::unavailable("the destination was just removed or moved"))?;
        let binding = Binding::of(&self.0.keyring, &state, key, destination);
        Ok(view::destination(key, destination, self.0.alerts.status(key), binding, true))
    }

    async fn propose(&self, caller: &Caller, call: &str, command: AlertCommand) -> Result<Vec<Event>, Status> {
        let action = about(caller, call, command.key());
        Box::pin(self.0.proposer.propose(Command::Alerts(command), Some(action))).await
    }
}

/// Returns whether a request changes a destination. Repeating its settings does not end a pause after 410 Gone, because
/// the operator repeats them periodically.
fn is_changed_by(stored: &Destination, spec: &DestinationSpec, approve: bool, resume: bool) -> bool {
    stored.spec != *spec || (approve && !stored.is_approved()) || (resume && stored.gone_at.is_some())
}

fn about(caller: &Caller, call: &str, key: &DestinationKey) -> AuditAction {
    caller.audit_action(call).about(&key.tenant, &key.name)
}

fn unknown() -> Status {
    rejection_status(&Rejection::UnknownDestination)
}

#[cfg(test)]
mod tests {
    use scheduling::{Stamp, State};
    use types::{AlertFormat, Sealed, Tenant};

    use super::*;

    #[test]
    fn gone_destination_is_shown_as_paused_until_it_is_resumed() {
        let key = DestinationKey { tenant: Tenant::default(), name: "siem".parse().unwrap() };
        let spec = DestinationSpec::new(AlertFormat::Json, "https://a.test".to_owned(), Sealed::new([1]));
        let put = AlertCommand::Put {
            key: key.clone(),
            spec: Box::new(spec.clone()),
            by: "ada".into(),
            approve: true,
            since: None,
        };
        let mut state = State::default();
        state.apply(Stamp { index: 1, at: Timestamp(1), first_slot: 0 }, Command::Alerts(put));
        let active = state.destination(&key).unwrap().clone();
        let mark = AlertCommand::Gone { key: key.clone(), generation: active.generation, revision: active.revision };
        state.apply(Stamp { index: 2, at: Timestamp(7), first_slot: 0 }, Command::Alerts(mark));
        let gone = state.destination(&key).unwrap();

        let shown = view::destination(&key, gone, ::alerts::Status::default(), Binding::default(), false);
        let status = shown.status.unwrap();
        assert_eq!((status.state(), status.gone_at_ms), (v1::DeliveryState::Paused, Some(7)));
        assert_eq!((status.error.as_str(), shown.settings.unwrap().paused), (::alerts::GONE_MESSAGE, false));
        assert_eq!([false, true].map(|resume| is_changed_by(gone, &spec, true, resume)), [false, true]);
        assert!(!is_changed_by(&active, &spec, true, true));
    }
}

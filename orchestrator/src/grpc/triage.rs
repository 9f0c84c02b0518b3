//! The `Triage` service: sets and reads the triage decisions for findings.

use std::{sync::Arc, time::Duration};

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use protocol::{
    ConvertError,
    v1::{self, triage_server},
};
use scheduling::{AuditAction, Command, Decision, SetTriage, State, Triage, TriageState};
use tokio::{
    sync::{Semaphore, mpsc},
    task::spawn_blocking,
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use types::{Digest, Tenant};

use super::{approvals::parse_tenant, gate};
use crate::{auth::admit, backup::first_index_since_restore, node::Node};

/// Target size of each message in a response stream. Further data goes into the next message.
const MESSAGE_BYTES: usize = 256 << 10;
/// Maximum number of streams that send triage changes concurrently. Each keeps all its messages in memory, which takes
/// 16 MB for 1,000,000 findings.
const MAX_CONCURRENT_READS: usize = 16;
static READ_PERMITS: Semaphore = Semaphore::const_new(MAX_CONCURRENT_READS);
/// Maximum duration of a stream, so that a stalled client cannot keep one of the `MAX_CONCURRENT_READS` slots.
const STREAM_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl triage_server::Triage for Service {
    type ReadTriageStream = BoxStream<'static, Result<v1::ReadTriageResponse, Status>>;

    async fn set_triage(
        &self,
        request: Request<v1::SetTriageRequest>,
    ) -> Result<Response<v1::SetTriageResponse>, Status> {
        let (caller, request) = admit(request)?;
        let command = parse_command(request, caller.user_name())?;
        gate::ensure_writable(&self.0, &command.tenant).await?;
        let about = match command.findings[..] {
            [finding] => format!("{finding:032x}"),
            _ => format!("{} findings", command.findings.len()),
        };
        let action = caller.audit_action("Triage/SetTriage").about_cluster(about);
        let action = AuditAction { tenant: Some(command.tenant.clone()), ..action };
        self.0.proposer.propose(Command::SetTriage(command), Some(action)).await?;
        Ok(Response::new(v1::SetTriageResponse {}))
    }

    async fn read_triage(
        &self,
        request: Request<v1::ReadTriageRequest>,
    ) -> Result<Response<Self::ReadTriageStream>, Status> {
        let (_, v1::ReadTriageRequest { tenant, cursor: known }) = admit(request)?;
        let (index, state) = gate::read_snapshot(&self.0, &tenant).await?;
        let tenant = parse_tenant(&tenant)?;
        let history = history_id(&self.0.replica.identity.cluster_id, index, &state, &tenant);
        let (oldest, latest) = state.triage(&tenant).map_or((0, 0), |it| (it.oldest_revision(), it.revision()));
        let known = known.strip_prefix(&history).and_then(|rest| rest.strip_prefix('-')?.parse().ok());
        let known = known.filter(|revision| (oldest..=latest).contains(revision));
        let (cursor, is_full) = (format!("{history}-{latest}"), known.is_none());
        let header = v1::ReadTriageResponse { cursor, is_full, decisions: Vec::new(), is_last: true };
        let after = known.unwrap_or(0);
        if after == latest {
            return Ok(Response::new(stream::iter([Ok(header)]).boxed()));
        }
        let busy = |_| Status::resource_exhausted("too many clients are reading triage states; try again");
        let permit = READ_PERMITS.try_acquire().map_err(busy)?;
        let read = move || (state.triage(&tenant).map(|triage| messages(triage, after, &header)), permit);
        let (messages, permit) = spawn_blocking(read).await.map_err(|error| Status::internal(error.to_string()))?;
        let (sender, receiver) = mpsc::channel(1);
        let send = timeout(STREAM_TIMEOUT, async move {
            let _permit = permit;
            for message in messages.into_iter().flatten() {
                sender.send(Ok(message)).await.ok()?;
            }
            Some(())
        });
        self.0.tasks.spawn(self.0.stop.clone().run_until_cancelled_owned(send));
        Ok(Response::new(ReceiverStream::new(receiver).boxed()))
    }
}

fn parse_command(request: v1::SetTriageRequest, user: String) -> Result<SetTriage, Status> {
    let state = match request.state() {
        v1::TriageState::Unspecified => {
            return Err(ConvertError::Unknown { field: "state", value: request.state }.into());
        }
        v1::TriageState::New => TriageState::New,
        v1::TriageState::InProgress => TriageState::InProgress,
        v1::TriageState::Resolved => TriageState::Resolved,
        v1::TriageState::FalsePositive => TriageState::FalsePositive,
    };
    let (findings, []) = request.findings.as_chunks() else {
        return Err(Status::invalid_argument("a finding ID must be 16 bytes long"));
    };
    let findings = findings.iter().copied().map(u128::from_be_bytes).collect();
    let command = SetTriage { tenant: parse_tenant(&request.tenant)?, findings, state, note: request.note, user };
    command.check().map_err(Status::invalid_argument)?;
    Ok(command)
}

/// Returns an ID for the tenant's triage history. Revision numbers are comparable only while the ID stays the same.
///
/// The ID changes after a restore, because the cluster then reuses the numbers issued since the backup. It also changes
/// when the tenant moves, because the other cell may have been restored.
fn history_id(cluster_id: &str, index: u64, state: &State, tenant: &Tenant) -> String {
    let restored_at = first_index_since_restore(index);
    let epoch = state.tenancy(tenant).map_or(0, |tenancy| tenancy.epoch);
    let started_at = state.triage(tenant).map_or(0, |triage| triage.started_at().0);
    Digest::of(format!("{cluster_id} {restored_at} {tenant} {epoch} {started_at}").as_bytes()).short()
}

/// Splits the triage changes after `revision` into response messages. Always returns at least one message.
fn messages(triage: &Triage, revision: u64, header: &v1::ReadTriageResponse) -> Vec<v1::ReadTriageResponse> {
    let (mut messages, mut decisions, mut bytes) = (Vec::new(), Vec::new(), 0);
    for (decision, findings) in triage.changes_after(revision) {
        bytes += 32 + decision.note.len() + decision.user.len() + findings.len() * 16;
        decisions.push(to_wire(decision, &findings));
        if bytes >= MESSAGE_BYTES {
            let decisions = std::mem::take(&mut decisions);
            messages.push(v1::ReadTriageResponse { decisions, is_last: false, ..header.clone() });
            bytes = 0;
        }
    }
    messages.push(v1::ReadTriageResponse { decisions, ..header.clone() });
    messages
}

fn to_wire(decision: &Decision, findings: &[u128]) -> v1::TriageDecision {
    let state = match decision.state {
        TriageState::New => v1::TriageState::New,
        TriageState::InProgress => v1::TriageState::InProgress,
        TriageState::Resolved => v1::TriageState::Resolved,
        TriageState::FalsePositive => v1::TriageState::FalsePositive,
    };
    v1::TriageDecision {
        state: state.into(),
        note: decision.note.clone(),
        user: decision.user.clone(),
        at_ms: decision.at.0,
        findings: findings.iter().flat_map(|finding| finding.to_be_bytes()).collect(),
    }
}

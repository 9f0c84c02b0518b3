//! The `Batch` service. Each write is passed to the handler of the equivalent single RPC, so batched writes get the
//! same checks and audit records as single writes.

use std::{collections::BTreeMap, sync::Arc};

use admission::{TenantScoped as _, admit_write, batch_error, check_batch_size, write_call};
use protocol::{
    ConvertError, FAILING_METADATA,
    client::{leader_hint, moved_hint},
    v1::{self, batch_result::Result as Outcome, batch_server, batch_write::Write, scan_server::Scan as _},
};
use tonic::{Code, Extensions, Request, Response, Status, metadata::MetadataMap};

use super::scan;
use crate::node::Node;

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl batch_server::Batch for Service {
    async fn write(&self, request: Request<v1::BatchWriteRequest>) -> Result<Response<v1::BatchWriteResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let caller = admission::caller(&extensions)?;
        check_batch_size(&request)?;
        self.0.replica.ensure_leader().await?;
        // If a write fails because this cell does not serve its tenant, fail that tenant's later writes too. Otherwise
        // they could be applied before the first write is retried.
        let mut not_here: BTreeMap<String, Status> = BTreeMap::new();
        let mut results = Vec::with_capacity(request.writes.len());
        for mut write in request.writes {
            let call = write.write.as_ref().map_or("Batch/Write", write_call);
            let admitted = admit_write(&caller, &mut write);
            let tenant = write.tenant().cloned().unwrap_or_default();
            let outcome = match admitted.and_then(|()| not_here.get(&tenant).cloned().map_or(Ok(()), Err)) {
                Ok(()) => self.perform(&extensions, write).await,
                Err(status) => Err(status),
            };
            results.push(match outcome {
                Ok(outcome) => v1::BatchResult { result: Some(outcome) },
                Err(status) if has_lost_leadership(&status) => return Err(status),
                Err(status) => {
                    self.0.audit.record_if_denied(&caller, call, &status);
                    let result = batch_error(&status);
                    if moved_hint(&status).is_some() {
                        not_here.insert(tenant, status);
                    }
                    result
                }
            });
        }
        Ok(Response::new(v1::BatchWriteResponse { results }))
    }
}

impl Service {
    async fn perform(&self, extensions: &Extensions, write: v1::BatchWrite) -> Result<Outcome, Status> {
        let scan = scan::Service(Arc::clone(&self.0));
        Ok(match write.write.ok_or_else(ConvertError::missing("write"))? {
            Write::PutCorpus(write) => {
                Outcome::PutCorpus(scan.put_corpus(request(extensions, write)).await?.into_inner())
            }
            Write::DeleteCorpus(write) => {
                Outcome::DeleteCorpus(scan.delete_corpus(request(extensions, write)).await?.into_inner())
            }
            Write::PutRuleset(write) => {
                Outcome::PutRuleset(scan.put_ruleset(request(extensions, write)).await?.into_inner())
            }
            Write::SetRulesetState(write) => {
                Outcome::SetRulesetState(scan.set_ruleset_state(request(extensions, write)).await?.into_inner())
            }
        })
    }
}

/// Wraps `message` in a request with the batch's `extensions`, so that the handler sees the same caller.
fn request<T>(extensions: &Extensions, message: T) -> Request<T> {
    Request::from_parts(MetadataMap::new(), extensions.clone(), message)
}

/// Returns whether `status` means that this node lost leadership. The remaining writes would then fail too, and the
/// client must send the batch to the next leader.
fn has_lost_leadership(status: &Status) -> bool {
    leader_hint(status).is_some()
        || (status.code() == Code::Unavailable && !status.metadata().contains_key(FAILING_METADATA))
}

//! Checks each write in a batch as if it were a separate call.

use protocol::{
    ConvertError, MOVED_METADATA,
    v1::{self, batch_result, batch_write::Write},
};
use tonic::Status;

use crate::{Caller, TenantScoped, authorization::check_permission, tenant::restrict};

/// Maximum number of writes in a batch.
pub const MAX_BATCH_WRITES: usize = 1_000;

/// Checks the number of writes in a batch.
pub fn check_batch_size(request: &v1::BatchWriteRequest) -> Result<(), Status> {
    let writes = request.writes.len();
    if writes > MAX_BATCH_WRITES {
        return Err(Status::invalid_argument(format!(
            "the batch has {writes} writes; split it into batches of at most {MAX_BATCH_WRITES}"
        )));
    }
    Ok(())
}

/// Checks the caller's role and tenant for one write. An empty tenant field defaults to the caller's tenant.
pub fn admit_write(caller: &Caller, write: &mut v1::BatchWrite) -> Result<(), Status> {
    check_permission(caller, write_call(write.write.as_ref().ok_or_else(ConvertError::missing("write"))?))?;
    restrict(caller, write)
}

/// Returns the name of the RPC that performs the same write outside a batch.
pub fn write_call(write: &Write) -> &'static str {
    match write {
        Write::PutCorpus(_) => "Scan/PutCorpus",
        Write::DeleteCorpus(_) => "Scan/DeleteCorpus",
        Write::PutRuleset(_) => "Scan/PutRuleset",
        Write::SetRulesetState(_) => "Scan/SetRulesetState",
    }
}

/// Returns the result of a write that failed with `status`.
pub fn batch_error(status: &Status) -> v1::BatchResult {
    let moved = status.metadata().get(MOVED_METADATA).and_then(|cell| cell.to_str().ok()).unwrap_or_default();
    let error = v1::BatchError { code: status.code().into(), message: status.message().into(), moved: moved.into() };
    v1::BatchResult { result: Some(batch_result::Result::Error(error)) }
}

impl TenantScoped for v1::BatchWrite {
    fn tenant(&mut self) -> Option<&mut String> {
        match self.write.as_mut()? {
            Write::PutCorpus(request) => request.tenant(),
            Write::DeleteCorpus(request) => request.tenant(),
            Write::PutRuleset(request) => request.tenant(),
            Write::SetRulesetState(request) => request.tenant(),
        }
    }
}

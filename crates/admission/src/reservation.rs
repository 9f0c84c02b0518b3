//! Lets a handler add to the memory that is charged for its call.

use std::sync::{Arc, Mutex};

use service::budget::{Account, Busy, Charge, UNMETERED_BYTES};
use tonic::Status;
use types::Lock as _;

tokio::task_local! {
    static CALL: Arc<Mutex<Charge>>;
}

/// Waits until the current call may allocate `bytes` more. A stream keeps them until it ends, and a unary call until
/// its response is encoded.
///
/// Does nothing for a few KiB, or outside a handler's own task. Streams use [`service::budget::charge`] while they run.
pub async fn reserve(bytes: usize) -> Result<(), Status> {
    let Ok(call) = CALL.try_with(Arc::clone) else { return Ok(()) };
    if bytes > UNMETERED_BYTES {
        let more = Account::current().charge(bytes).await.map_err(busy)?;
        call.locked().merge(more);
    }
    Ok(())
}

/// Converts a refusal to the status that clients retry.
pub fn busy(error: Busy) -> Status {
    Status::resource_exhausted(error.to_string())
}

/// Runs a handler in `account`. Returns its output, and `charge` with the handler's reservations.
pub(crate) async fn run<F: Future>(account: &Account, charge: Charge, handler: F) -> (F::Output, Charge) {
    let call = Arc::new(Mutex::new(charge));
    let output = account.scope(CALL.scope(Arc::clone(&call), handler)).await;
    let charge = std::mem::replace(&mut *call.locked(), account.charge_now(0));
    (output, charge)
}

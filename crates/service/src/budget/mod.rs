//! One memory budget for all requests and background jobs of a server.
//!
//! Each request has an [`Account`], and takes a [`Charge`] before it allocates memory that grows with its input or with
//! stored data. Charges are estimates: the allocator is not involved. `ledger` decides who may proceed, and this module
//! does the waiting. See `docs/design/memory.md`.

#[cfg(feature = "server")]
mod args;
mod ledger;
#[cfg(test)]
mod tests;
#[cfg(feature = "server")]
mod transfer;

use std::{
    fmt,
    sync::{
        Arc, LazyLock, Mutex, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};
use types::Lock as _;

use self::ledger::Ledger;
#[cfg(feature = "server")]
pub use self::{
    args::Args,
    transfer::{Download, TooSlow, download, upload},
};
use crate::heap;

pub const KIB: usize = 1 << 10;
pub const MIB: usize = 1 << 20;
pub const DEFAULT_BYTES: usize = 256 * MIB;
/// Memory that a request may use without a charge. The limits on connections and streams bound the total.
pub const UNMETERED_BYTES: usize = 64 * KIB;

/// The capacity of a budget that was never started.
const UNLIMITED: usize = usize::MAX >> 2;
/// Upper limit on one charge, so that sums cannot overflow.
const MAX_CHARGE_BYTES: usize = usize::MAX >> 24;
/// Time for which a request waits to start. It is below clients' shortest timeout, so that they see the refusal.
const MAX_WAIT: Duration = Duration::from_secs(3);
/// Time for which a running request waits for more memory. A refusal would waste its work.
const MAX_FURTHER_WAIT: Duration = Duration::from_secs(60);
/// Interval at which a waiting request looks for slow clients.
const RECLAIM_INTERVAL: Duration = Duration::from_millis(500);
/// The owner of all background jobs. No tenant can have this name.
const BACKGROUND: &str = "(background)";

static PROCESS: LazyLock<Budget> = LazyLock::new(|| Budget::new(UNLIMITED));

tokio::task_local! {
    static CURRENT: Account;
}

/// Limits the process's budget to `capacity` bytes, and makes the allocator return freed memory.
pub fn start(capacity: usize) {
    heap::configure();
    heap::start_trimming();
    PROCESS.0.locked().set_capacity(capacity);
}

/// Returns the process's budget. It is unlimited until [`start`] is called.
pub fn process() -> &'static Budget {
    &PROCESS
}

/// Charges `bytes` to the [current](Account::current) account.
pub async fn charge(bytes: usize) -> Result<Charge, Busy> {
    Account::current().charge(bytes).await
}

/// The error of a request for which the budget had no room in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Busy;

impl fmt::Display for Busy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(
            "other requests are using the server's memory budget; try again, or ask an administrator to raise \
             --memory-budget",
        )
    }
}

impl std::error::Error for Busy {}

/// The state of a budget, for metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// 0 if the budget is unlimited.
    pub capacity: usize,
    pub used: usize,
    /// Number of charges that are waiting.
    pub waiting: usize,
    /// Number of charges that have failed with [`Busy`].
    pub refused: u64,
}

/// A limit on the sum of all charges.
#[derive(Clone)]
pub struct Budget(Arc<Mutex<Ledger>>);

impl Budget {
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Ledger::new(capacity))))
    }

    /// Opens the account of one request. The accounts of one `owner`, usually a tenant, share half of the budget.
    pub fn account(&self, owner: &str) -> Account {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let holder = Holder { id, owner: owner.into(), peer: Mutex::default() };
        Account { budget: self.clone(), holder: Arc::new(holder), max_wait: Some(MAX_WAIT) }
    }

    /// Opens the account of one pass of a background job. Its charges wait without a limit.
    pub fn background(&self) -> Account {
        self.account(BACKGROUND).without_refusals()
    }

    pub fn usage(&self) -> Usage {
        let usage = self.0.locked().usage();
        Usage { capacity: if usage.capacity == UNLIMITED { 0 } else { usage.capacity }, ..usage }
    }
}

impl fmt::Debug for Budget {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.usage().fmt(formatter)
    }
}

/// The identity of an account.
#[derive(Debug)]
struct Holder {
    id: u64,
    owner: Arc<str>,
    /// The transfer during which the account's memory depends on a client.
    peer: Mutex<Option<Weak<dyn Peer>>>,
}

/// A transfer from or to a client.
trait Peer: Send + Sync {
    /// Ends the transfer and frees its memory, if the client is too slow.
    fn cut_if_slow(&self);
}

/// The charges of one request or job. Clones are the same account.
#[derive(Clone, Debug)]
pub struct Account {
    budget: Budget,
    holder: Arc<Holder>,
    max_wait: Option<Duration>,
}

impl Account {
    /// Returns the account of the enclosing [`Account::scope`], or else a new background account.
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_else(|_| PROCESS.background())
    }

    /// Runs `future` with this account as the current one. Tasks that it spawns do not inherit the account.
    pub fn scope<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), future)
    }

    /// Sets the time after which a charge fails with [`Busy`]. Default: 3 s.
    pub fn with_max_wait(self, max_wait: Duration) -> Self {
        Self { max_wait: Some(max_wait), ..self }
    }

    /// Makes charges wait without a limit, so that they never fail.
    pub fn without_refusals(self) -> Self {
        Self { max_wait: None, ..self }
    }

    /// Waits until `bytes` fit in the budget, and charges them. Cancel-safe.
    pub async fn charge(&self, bytes: usize) -> Result<Charge, Busy> {
        let bytes = bytes.min(MAX_CHARGE_BYTES);
        if bytes > 0 {
            // Boxed, because many futures contain this one.
            Box::pin(self.wait_for(bytes)).await?;
        }
        Ok(Charge { account: self.clone(), bytes })
    }

    /// Charges memory that is already allocated. This never waits, but other charges may wait for it.
    pub fn charge_now(&self, bytes: usize) -> Charge {
        let mut charge = Charge { account: self.clone(), bytes: 0 };
        charge.set(bytes);
        charge
    }

    /// Charges `bytes` only if the budget has plenty of room. Use it for optional buffers.
    pub fn charge_if_idle(&self, bytes: usize) -> Option<Charge> {
        let bytes = bytes.min(MAX_CHARGE_BYTES);
        let is_granted = self.budget.0.locked().add_if_idle(&self.holder, bytes);
        is_granted.then(|| Charge { account: self.clone(), bytes })
    }

    async fn wait_for(&self, bytes: usize) -> Result<(), Busy> {
        let (grant, mut granted) = oneshot::channel();
        let queued = self.budget.0.locked().enqueue(&self.holder, bytes, grant, self.max_wait.is_some())?;
        let mut ticket = Ticket { account: self, number: queued.number, bytes, is_redeemed: false };
        if granted.try_recv().is_err() {
            let max_wait = self.max_wait.map(|wait| if queued.is_further { wait.max(MAX_FURTHER_WAIT) } else { wait });
            let started = Instant::now();
            loop {
                self.cut_slow_clients(queued.number);
                let left = max_wait.map_or(RECLAIM_INTERVAL, |wait| wait.saturating_sub(started.elapsed()));
                if timeout(left.min(RECLAIM_INTERVAL), &mut granted).await.is_ok() {
                    break;
                }
                if max_wait.is_some_and(|wait| started.elapsed() >= wait) {
                    return Err(self.budget.0.locked().refuse());
                }
            }
        }
        ticket.is_redeemed = true;
        Ok(())
    }

    fn cut_slow_clients(&self, waiter: u64) {
        // Cutting releases charges, so the ledger must not be locked meanwhile.
        let rivals = self.budget.0.locked().rivals_of(waiter);
        for rival in rivals {
            let peer = rival.peer.locked().as_ref().and_then(Weak::upgrade);
            if let Some(peer) = peer {
                peer.cut_if_slow();
            }
        }
    }
}

/// A place in the queue. Dropping it gives up the place, or the memory that was granted in the meantime.
struct Ticket<'a> {
    account: &'a Account,
    number: u64,
    bytes: usize,
    is_redeemed: bool,
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        if self.is_redeemed {
            return;
        }
        let mut ledger = self.account.budget.0.locked();
        if !ledger.cancel(self.number) {
            ledger.release(&self.account.holder, self.bytes);
        }
    }
}

/// Memory that counts against a budget until this value is dropped.
#[derive(Debug)]
#[must_use = "dropping a charge releases it"]
pub struct Charge {
    account: Account,
    bytes: usize,
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes the size. Growing waits as [`Account::charge`] does.
    pub async fn resize(&mut self, bytes: usize) -> Result<(), Busy> {
        if bytes > self.bytes {
            let more = self.account.charge(bytes - self.bytes).await?;
            self.merge(more);
        }
        self.set(bytes);
        Ok(())
    }

    /// Changes the size without waiting.
    pub fn set(&mut self, bytes: usize) {
        let (Account { budget, holder, .. }, bytes) = (&self.account, bytes.min(MAX_CHARGE_BYTES));
        if bytes > self.bytes {
            budget.0.locked().add(holder, bytes - self.bytes);
        } else if bytes < self.bytes {
            budget.0.locked().release(holder, self.bytes - bytes);
            heap::note_freed(self.bytes - bytes);
        }
        self.bytes = bytes;
    }

    /// Moves up to `bytes` to a new charge of the same account.
    pub fn split_off(&mut self, bytes: usize) -> Self {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        Self { account: self.account.clone(), bytes }
    }

    /// Adds another charge to this one.
    pub fn merge(&mut self, mut other: Self) {
        if self.account.holder.id == other.account.holder.id {
            self.bytes += std::mem::take(&mut other.bytes);
        } else {
            self.set(self.bytes + other.bytes);
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

//! Injects faults at specific steps of a move. The steps are too short for random faults to hit them reliably.

use std::{fmt, sync::Mutex, time::Duration};

use protocol::v1::MoveStep;
use testkit::Rng;
use tokio::sync::oneshot;
use types::Lock as _;

pub(super) const TRAPS_PER_SEED: usize = 4;
const FAULTS: [Fault; 4] =
    [Fault::ControllerCrash, Fault::ControllerStall, Fault::SourceLeaderCrash, Fault::TargetLeaderCrash];

/// A controller's call that advances a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    Advance(MoveStep),
    ImportState,
    WriteObjects,
    VerifyImport,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    ControllerCrash,
    /// The controller pauses, and resumes with an outdated view.
    ControllerStall,
    SourceLeaderCrash,
    TargetLeaderCrash,
}

/// A fault that is injected during or just after a specific call in a tenant's move.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trap {
    pub(super) call: Call,
    pub(super) fault: Fault,
}

impl Trap {
    /// Returns the faults to inject into this seed's tenant moves. Consecutive seeds cycle through all combinations of
    /// fault and call.
    pub(super) fn for_seed(seed: u64) -> Vec<Self> {
        let all = Self::all();
        let first = usize::try_from(seed % all.len() as u64).unwrap() * TRAPS_PER_SEED;
        all.into_iter().cycle().skip(first).take(TRAPS_PER_SEED).collect()
    }

    /// Returns one trap for each call. Together they also include every fault.
    pub(super) fn for_each_call() -> Vec<Self> {
        // The numbers of faults and calls are coprime, so this stride visits every call once.
        Self::all().into_iter().step_by(FAULTS.len()).collect()
    }

    /// Returns every combination of fault and call.
    fn all() -> Vec<Self> {
        use MoveStep::*;
        let steps = [BeginImport, BeginExport, Drain, Revoke, Freeze, Prepare, Handoff, Activate, Abort, Discard];
        let calls =
            steps.map(Call::Advance).into_iter().chain([Call::ImportState, Call::WriteObjects, Call::VerifyImport]);
        FAULTS.into_iter().flat_map(|fault| calls.clone().map(move |call| Self { call, fault })).collect()
    }
}

impl fmt::Display for Trap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at {:?}", self.fault, self.call)
    }
}

/// Watches the calls of all move controllers, to trigger a fault at the chosen call.
pub(super) struct Traps(Mutex<Inner>);

struct Inner {
    armed: Option<(Call, oneshot::Sender<u64>)>,
    delays_calls: bool,
    rng: Rng,
}

impl Traps {
    pub(super) fn new(rng: Rng) -> Self {
        Self(Mutex::new(Inner { armed: None, delays_calls: true, rng }))
    }

    /// Sets a trap for `call`. The returned channel receives the ID of the next controller that makes this call.
    pub(super) fn arm(&self, call: Call) -> oneshot::Receiver<u64> {
        let (sender, receiver) = oneshot::channel();
        self.0.locked().armed = Some((call, sender));
        receiver
    }

    /// Triggers the pending fault if it targets `call`. Returns a delay to add to the request. The delay can far exceed
    /// the caller's timeout.
    pub(super) fn on_call(&self, call: Call, controller: u64) -> Duration {
        let mut inner = self.0.locked();
        if let Some((_, sprung)) = inner.armed.take_if(|(armed, _)| *armed == call) {
            let _ = sprung.send(controller); // the receiver may have stopped waiting
            return Duration::ZERO;
        }
        if inner.delays_calls && inner.rng.one_in(40) { inner.rng.millis(100, 8_000) } else { Duration::ZERO }
    }

    pub(super) fn heal(&self) {
        self.0.locked().delays_calls = false;
    }
}

#[test]
fn traps_for_each_call_include_every_call_and_fault() {
    let traps = Trap::for_each_call();
    for Trap { call, fault } in Trap::all() {
        assert!(traps.iter().any(|trap| trap.call == call), "{call:?}");
        assert!(traps.iter().any(|trap| trap.fault == fault), "{fault:?}");
    }
}

//! Aims faults at the steps of a move, which are too short for random faults to hit reliably.

use std::{fmt, sync::Mutex, time::Duration};

use protocol::v1::MoveStep;
use testkit::Rng;
use tokio::sync::oneshot;

use crate::testing::sim::lock;

const TRAPS_PER_SEED: usize = 4;

/// A controller's call that advances a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    Advance(MoveStep),
    ImportState,
    WriteObjects,
    VerifyImport,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    ControllerCrash,
    /// The controller pauses, and resumes with an outdated view.
    ControllerStall,
    SourceLeaderCrash,
    TargetLeaderCrash,
}

/// A fault that occurs while a call is in flight, or just after it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trap {
    pub(super) call: Call,
    pub(super) fault: Fault,
}

impl Trap {
    /// Returns the traps of a seed's moves. Consecutive seeds take turns through all traps.
    pub(super) fn for_seed(seed: u64) -> Vec<Self> {
        let all = Self::all();
        let first = usize::try_from(seed % all.len() as u64).unwrap() * TRAPS_PER_SEED;
        all.into_iter().cycle().skip(first).take(TRAPS_PER_SEED).collect()
    }

    /// Returns every fault at every call.
    pub(super) fn all() -> Vec<Self> {
        use {Fault::*, MoveStep::*};
        let steps = [BeginImport, BeginExport, Drain, Revoke, Freeze, Prepare, Handoff, Activate, Abort, Discard];
        let calls =
            steps.map(Call::Advance).into_iter().chain([Call::ImportState, Call::WriteObjects, Call::VerifyImport]);
        let faults = [ControllerCrash, ControllerStall, SourceLeaderCrash, TargetLeaderCrash];
        faults.into_iter().flat_map(|fault| calls.clone().map(move |call| Self { call, fault })).collect()
    }
}

impl fmt::Display for Trap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at {:?}", self.fault, self.call)
    }
}

/// Watches the calls of all controllers.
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

    /// Returns a receiver for the controller that next makes `call`.
    pub(super) fn arm(&self, call: Call) -> oneshot::Receiver<u64> {
        let (sender, receiver) = oneshot::channel();
        lock(&self.0).armed = Some((call, sender));
        receiver
    }

    /// Springs the trap if it is set for `call`, and returns the request's extra delay. Some requests arrive long
    /// after they timed out.
    pub(super) fn on_call(&self, call: Call, controller: u64) -> Duration {
        let mut inner = lock(&self.0);
        if let Some((_, sprung)) = inner.armed.take_if(|(armed, _)| *armed == call) {
            let _ = sprung.send(controller); // the receiver may have stopped waiting
            return Duration::ZERO;
        }
        if inner.delays_calls && inner.rng.one_in(40) { inner.rng.millis(100, 8_000) } else { Duration::ZERO }
    }

    pub(super) fn heal(&self) {
        lock(&self.0).delays_calls = false;
    }
}

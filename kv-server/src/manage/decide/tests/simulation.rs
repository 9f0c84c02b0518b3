use dataset::VersionId;

use crate::manage::decide::{
    Announced, Failure, Local, ManualOverride, Millis, Observed, Policy, Step, SwitchMode, decide,
};

pub(super) const AUTO: Policy = Policy { switch: SwitchMode::Auto, keep: 1 };
pub(super) const MANUAL: Policy = Policy { switch: SwitchMode::Manual, keep: 1 };
const BACKOFF: Millis = 60_000;

pub(super) fn v(sequence: u32) -> VersionId {
    format!("{sequence:06}-{:08x}", sequence * 0x0101_0101).parse().unwrap()
}

/// A simulation of one dataset on one server. It applies steps as the manager would and can inject faults.
#[derive(Clone, Debug)]
pub(super) struct Simulation {
    pub(super) observed: Observed,
    pub(super) announced: Option<Announced>,
    pub(super) local: Local,
    pub(super) policy: Policy,
    abandoned_download: bool,
}

impl Simulation {
    /// Creates an empty server whose object storage announces version 1.
    pub(super) fn new(policy: Policy) -> Self {
        let local = Local { reachable: true, now: 1_000_000, ..Local::default() };
        let mut sim = Self { observed: Observed::default(), announced: None, local, policy, abandoned_download: false };
        sim.announce(1);
        sim
    }

    pub(super) fn serving(version: u32, policy: Policy) -> Self {
        let mut sim = Self::new(policy);
        (1..=version).for_each(|version| {
            sim.announce(version);
            sim.set_override(version);
            sim.run_until_idle();
        });
        sim.observed.order = None;
        assert_eq!(sim.observed.serving, Some(v(version)));
        sim
    }

    pub(super) fn next(&self) -> Step {
        decide(&self.observed, self.announced.as_ref(), &self.local, self.policy)
    }

    #[track_caller]
    pub(super) fn expect(&mut self, steps: impl IntoIterator<Item = Step>) {
        for expected in steps {
            let step = self.next();
            assert_eq!(step, expected, "in {self:#?}");
            self.execute(&step);
        }
    }

    /// Applies steps until there is nothing to do.
    pub(super) fn run_until_idle(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        loop {
            let step = self.next();
            if matches!(step, Step::Idle(_)) {
                return steps;
            }
            assert!(steps.len() < 100, "does not converge: {steps:?}");
            self.execute(&step);
            steps.push(step);
        }
    }

    /// Applies a step, which succeeds immediately.
    pub(super) fn execute(&mut self, step: &Step) {
        match *step {
            Step::Download(version) | Step::Verify(version) => {
                self.local.unverified.remove(&version);
                self.local.partial.remove(&version);
                self.local.failures.remove(&version);
                self.local.verified.insert(version);
            }
            Step::Open(version) => drop(self.observed.opened.insert(version)),
            Step::Switch(version) => {
                (self.abandoned_download, self.local.protected_download) = (false, None);
                let before = self.observed.last_served.replace(version);
                self.observed.serving = Some(version);
                if before.as_ref() != Some(&version) {
                    self.observed.previous = before;
                }
            }
            Step::Cancel(_) => {
                self.local.working = None;
                self.abandoned_download |= !self.local.is_downloaded;
            }
            Step::Close(version) => drop(self.observed.opened.remove(&version)),
            Step::Remove(version) => {
                self.local.verified.remove(&version);
                self.local.unverified.remove(&version);
            }
            Step::Discard(version) => drop(self.local.partial.remove(&version)),
            Step::Idle(_) => {}
        }
    }

    /// Starts a long-running step.
    pub(super) fn start(&mut self, step: Step) {
        if let Step::Download(version) | Step::Verify(version) | Step::Open(version) = step {
            self.local.working = Some(version);
            self.local.is_downloaded = !matches!(step, Step::Download(_));
            if self.abandoned_download && !self.local.is_downloaded {
                self.local.protected_download.get_or_insert(version);
            }
        }
    }

    /// Interrupts the running download.
    pub(super) fn interrupt_download(&mut self, version: u32) {
        self.local.partial.insert(v(version));
    }

    pub(super) fn announce(&mut self, version: u32) {
        let announced = self.announced.get_or_insert_default();
        announced.epoch += 1;
        if announced.version != Some(v(version)) {
            announced.previous = announced.version.replace(v(version));
        }
    }

    pub(super) fn mark_bad(&mut self, version: u32) {
        let announced = self.announced.get_or_insert_default();
        announced.epoch += 1;
        announced.bad.insert(v(version));
    }

    pub(super) fn pin(&mut self, version: Option<u32>) {
        let announced = self.announced.get_or_insert_default();
        announced.epoch += 1;
        announced.pin = version.map(v);
    }

    pub(super) fn set_override(&mut self, version: u32) {
        let epoch = self.announced.as_ref().map_or(0, |announced| announced.epoch);
        self.observed.rolled_back.remove(&v(version));
        self.observed.order = Some(ManualOverride { version: v(version), epoch, at: self.local.now });
    }

    /// Simulates a manual rollback.
    pub(super) fn roll_back(&mut self) {
        let (current, previous) = (self.observed.serving.unwrap(), self.observed.previous.unwrap());
        let epoch = self.announced.as_ref().map_or(0, |announced| announced.epoch);
        self.observed.rolled_back.insert(current);
        self.observed.order = Some(ManualOverride { version: previous, epoch, at: self.local.now });
    }

    pub(super) fn fail(&mut self, version: u32) {
        let at = self.local.now;
        self.local.failures.insert(v(version), Failure { at, retry_at: at + BACKOFF, is_corrupt: true });
    }

    pub(super) fn wait(&mut self, time: Millis) {
        self.local.now += time;
    }

    /// Simulates a restart: in-memory state is lost, but the disk and the last announcement remain.
    pub(super) fn restart(&mut self) {
        self.local.working = None;
        self.local.reachable = false;
        self.observed.serving = None;
        self.observed.opened.clear();
        self.observed.readers.clear();
    }
}

use crate::{Command, State, invariants::Step};

const RESTORE_INTERVAL: u32 = 60;
const COMPARE_INTERVAL: u32 = 20;

/// A replica that applies deserialized commands and is periodically restored from a snapshot.
#[derive(Default)]
pub(super) struct Replica {
    steps: u32,
    state: State,
}

impl Replica {
    pub(super) fn check(&mut self, step: &Step<'_>) {
        self.steps += 1;
        let command: Command = rmp_serde::from_slice(&rmp_serde::to_vec_named(step.command).unwrap()).unwrap();
        assert_eq!(self.state.apply(step.stamp, command), step.events);
        if self.steps.is_multiple_of(COMPARE_INTERVAL) {
            let bytes = rmp_serde::to_vec_named(&self.state).unwrap();
            assert!(bytes == rmp_serde::to_vec_named(step.after).unwrap(), "replicas differ");
            assert_eq!(self.state, *step.after);
            if self.steps.is_multiple_of(RESTORE_INTERVAL) {
                self.state = rmp_serde::from_slice(&bytes).unwrap();
            }
        }
    }
}

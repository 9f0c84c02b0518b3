//! Applies a push that names only the units that it changes.

use super::State;
use crate::{Event, Rejection, Stamp, UnitChanges};

impl State {
    pub(super) fn push_changes(
        &mut self,
        stamp: Stamp,
        changes: UnitChanges,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let push = changes.expand(self)?;
        for event in self.apply(stamp, push) {
            if let Event::Rejected { rejection } = event {
                return Err(rejection);
            }
            events.push(event);
        }
        Ok(())
    }
}

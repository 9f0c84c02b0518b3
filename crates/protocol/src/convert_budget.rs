//! Converts read budgets and estimates between Protobuf messages and `types`.

use types::{ReadBudget, ReadEstimate};

use crate::{ConvertError, v1};

/// Parses a budget that a request may omit. `Some(None)` means no budget.
pub(crate) fn read_budget(text: Option<&str>) -> Result<Option<Option<ReadBudget>>, ConvertError> {
    text.map(ReadBudget::parse_setting).transpose().map_err(ConvertError::Invalid)
}

/// Returns a budget as messages have it: empty if there is none.
pub fn read_budget_text(budget: Option<ReadBudget>) -> String {
    budget.map(|budget| budget.to_string()).unwrap_or_default()
}

impl From<ReadEstimate> for v1::ReadEstimate {
    fn from(ReadEstimate { bytes, requests }: ReadEstimate) -> Self {
        Self { bytes, requests }
    }
}

impl From<v1::ReadEstimate> for ReadEstimate {
    fn from(v1::ReadEstimate { bytes, requests }: v1::ReadEstimate) -> Self {
        Self { bytes, requests }
    }
}

impl v1::Hunt {
    /// Returns the hunt's read plan if the hunt is running and some of its rules wait for a curator's approval.
    pub fn held_rules(&self) -> Option<&v1::ReadPlan> {
        let is_held = |plan: &&v1::ReadPlan| plan.held_count > 0 && plan.stage() != v1::ReadStage::Estimating;
        self.read_plan.as_ref().filter(is_held).filter(|_| self.state() == v1::HuntState::Running)
    }

    /// Returns whether the hunt has done all that it can do without a curator's approval.
    pub fn awaits_approval(&self) -> bool {
        self.held_rules().is_some_and(|plan| plan.deferred_count == 0)
            && self.held_files > 0
            && self.held_files == self.pending_files
    }
}

//! A controller's update to one condition, before it is merged into a status.

use crd::ConditionType;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConditionUpdate {
    pub(crate) condition: ConditionType,
    /// `None` means `Unknown`.
    pub(crate) status: Option<bool>,
    pub(crate) reason: &'static str,
    pub(crate) message: String,
}

impl ConditionUpdate {
    pub(crate) fn yes(condition: ConditionType, reason: &'static str, message: impl Into<String>) -> Self {
        Self { condition, status: Some(true), reason, message: message.into() }
    }

    pub(crate) fn no(condition: ConditionType, reason: &'static str, message: impl Into<String>) -> Self {
        Self { condition, status: Some(false), reason, message: message.into() }
    }
}

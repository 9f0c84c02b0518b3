//! Helpers that the unit tests of several controllers share.

pub(crate) mod argo;
pub(crate) mod golden;
pub(crate) mod health;
mod reserved_names;
pub(crate) mod site;

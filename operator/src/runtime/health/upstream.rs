//! Lets a resource whose calls to its Orchestrator or Site fail take its state from that resource's conditions.

use crd::{
    Condition,
    ConditionType::{Degraded, Ready},
    Orchestrator, Site, reason,
};
use kube::ResourceExt as _;

use super::{delay, gap};
use crate::runtime::conditions::{ConditionUpdate, find};

/// Returns whether a condition's reason means that the cluster is starting, overloaded or being upgraded.
pub(crate) fn is_temporary(cause: &str) -> bool {
    [reason::ORCHESTRATOR_UNREACHABLE, reason::ORCHESTRATOR_BUSY, reason::ORCHESTRATOR_NOT_READY, reason::UNKNOWN]
        .contains(&cause)
}

/// The state of the Orchestrator or Site that a resource depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Upstream {
    /// It is ready, so a failed call is probably due to an election or a restart.
    Serving,
    /// It does not serve yet, although nothing is wrong. The text describes it.
    Starting(String),
    /// It has a fault that keeps it from serving. The text describes it.
    Faulty(String),
}

impl Upstream {
    pub(crate) fn of_orchestrator(orchestrator: &Orchestrator) -> Self {
        let conditions = orchestrator.status.as_ref().map_or(&[][..], |status| &status.conditions);
        Self::new(&format!("Orchestrator {}", orchestrator.name_any()), conditions)
    }

    pub(crate) fn of_site(site: &Site) -> Self {
        let conditions = site.status.as_ref().map_or(&[][..], |status| &status.conditions);
        Self::new(&format!("Site {}", site.name_any()), conditions)
    }

    /// The text quotes no message, because that of a Site can name other tenants.
    pub(super) fn new(name: &str, conditions: &[Condition]) -> Self {
        let ready = find(conditions, Ready);
        let fault = find(conditions, Degraded).filter(|degraded| degraded.status == "True");
        // This reason means that a paused resource does not serve.
        let serves = ready.is_some_and(|ready| ready.status == "True" && ready.reason != reason::PAUSED_BY_SPEC);
        match fault {
            // A Site stays ready when it loses a cell, but that cell's tenants are not served.
            Some(fault) if !serves || fault.reason == reason::CELL_UNREACHABLE => {
                Self::Faulty(format!("{name} is degraded ({})", fault.reason))
            }
            _ if serves => Self::Serving,
            _ => {
                let state = ready.map_or(reason::UNKNOWN, |ready| &ready.reason);
                Self::Starting(format!("waiting for {name}, which is not ready yet ({state})"))
            }
        }
    }

    /// Rewrites the waits and warnings in `updates` that are due to a temporary failure of a call.
    pub(crate) fn amend(&self, updates: &mut Vec<ConditionUpdate>) {
        for update in std::mem::take(updates) {
            let is_wait = update.condition == Ready && update.status == Some(false);
            let is_warning = update.condition == Degraded && update.status == Some(true);
            if !(is_wait || is_warning) || !is_temporary(update.reason) {
                updates.push(update);
                continue;
            }
            match self {
                Self::Serving if is_wait => {
                    updates.push(gap(update.reason, update.message.clone()));
                    updates.push(delay(update.reason, update.message));
                }
                Self::Serving => updates.push(delay(update.reason, update.message)),
                Self::Starting(state) if is_wait => updates.push(gap(reason::ORCHESTRATOR_NOT_READY, state.clone())),
                Self::Starting(_) => {}
                Self::Faulty(state) => {
                    let message = format!("{state}: {}", update.message);
                    updates.push(ConditionUpdate::yes(Degraded, update.reason, message.clone()));
                    if is_wait {
                        updates.push(ConditionUpdate::no(Ready, update.reason, message));
                    }
                }
            }
        }
    }
}

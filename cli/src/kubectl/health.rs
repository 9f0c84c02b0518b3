//! Reads from the conditions of an Orchestrator or Site why its cluster does not answer. The operator writes the cause
//! and the remedy there, whereas a client sees only a timeout.

use serde_json::Value;

use super::{Kubectl, target::Target};
use crate::{render::one_line, report::notify};

/// Timeout for reading a resource, which only explains another failure.
const TIMEOUT_ARG: &str = "--request-timeout=5s";

/// An Orchestrator or Site whose status can explain a failure.
#[derive(Debug)]
pub struct Health {
    /// Runs in the resource's namespace.
    kubectl: Kubectl,
    name: String,
    is_site: bool,
}

impl Health {
    pub(super) fn new(mut kubectl: Kubectl, target: &Target) -> Self {
        let (namespace, name) = match target {
            Target::Orchestrator(resource) => {
                let metadata = |field: &str| resource["metadata"][field].as_str().unwrap_or_default();
                (metadata("namespace"), metadata("name"))
            }
            Target::Site(site) => (site.namespace.as_str(), site.name.as_str()),
        };
        // kubectl uses the last `--namespace` option, so this overrides one that the user passed.
        kubectl.options.push(format!("--namespace={namespace}").into());
        Self { kubectl, name: name.to_owned(), is_site: matches!(target, Target::Site(_)) }
    }

    /// Prints a warning for the resource, and for each cell of a Site, that has no leader or no usable storage.
    pub fn print_problems(&self) {
        if !self.is_site {
            self.print_problem_of(&self.name);
            return;
        }
        let resource = format!("sites.dragnet.dev/{}", self.name);
        let Some(site) = self.get(&resource) else { return };
        if let Some(ready) = condition(&site, "Ready").filter(|ready| ready["status"] == "False") {
            notify(format!("warning: {resource} is not ready: {}", message(ready)));
        }
        let cells = site["spec"]["cells"].as_array().into_iter().flatten();
        for cell in cells.filter_map(|cell| cell["name"].as_str()) {
            self.print_problem_of(cell);
        }
    }

    fn print_problem_of(&self, orchestrator: &str) {
        let resource = format!("orchestrators.dragnet.dev/{orchestrator}");
        if let Some(problem) = self.get(&resource).as_ref().and_then(problem) {
            notify(format!("warning: {resource} {problem}"));
        }
    }

    /// Returns `None` on failure. A tenant's users may lack permission to read a Site and its cells.
    fn get(&self, resource: &str) -> Option<Value> {
        self.kubectl.run_json_with_input(&["get", resource, "--output=json", TIMEOUT_ARG], "").ok()
    }
}

/// Describes why an Orchestrator has no leader or cannot use its storage, or returns `None` if neither is the case.
fn problem(orchestrator: &Value) -> Option<String> {
    let if_false = |name: &str| condition(orchestrator, name).filter(|condition| condition["status"] == "False");
    if let Some(storage) = if_false("StorageHealthy") {
        return Some(format!("cannot use its storage: {}", message(storage)));
    }
    if has_quorum(orchestrator) {
        return None;
    }
    // `Ready` stays true at the start of an outage.
    let cause = if_false("Ready").or_else(|| if_false("QuorumHealthy"))?;
    Some(format!("is not ready: {}", message(cause)))
}

/// Returns whether an Orchestrator has a leader that can commit.
pub(super) fn has_quorum(orchestrator: &Value) -> bool {
    condition(orchestrator, "QuorumHealthy").is_some_and(|quorum| quorum["status"] == "True")
}

pub(super) fn condition<'a>(resource: &'a Value, name: &str) -> Option<&'a Value> {
    resource["status"]["conditions"].as_array()?.iter().find(|condition| condition["type"] == name)
}

/// Returns a condition's message as one line.
pub(super) fn message(condition: &Value) -> String {
    one_line(condition["message"].as_str().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_storage_and_a_missing_leader_are_problems() {
        for (storage, quorum, ready, expected) in [
            ("True", "True", "True", None),
            ("True", "True", "False", None),
            ("False", "Unknown", "False", Some("cannot use its storage: storage")),
            ("False", "True", "True", Some("cannot use its storage: storage")),
            ("Unknown", "Unknown", "False", Some("is not ready: ready")),
            ("True", "False", "True", Some("is not ready: quorum")),
        ] {
            let conditions = json!([
                { "type": "StorageHealthy", "status": storage, "message": "storage" },
                { "type": "QuorumHealthy", "status": quorum, "message": "quorum" },
                { "type": "Ready", "status": ready, "message": "ready" },
            ]);
            assert_eq!(problem(&json!({ "status": { "conditions": conditions } })).as_deref(), expected);
        }
        assert_eq!(problem(&json!({})), None);
    }
}

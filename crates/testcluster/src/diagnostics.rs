//! Collects diagnostics from a namespace after a test failure.

use std::fmt::Write as _;

use serde_json::Value;

use crate::Kubectl;

/// The kubectl flag that limits the number of lines collected from each container log.
const LOG_TAIL: &str = "--tail=150";

impl Kubectl {
    /// Returns a report of Dragnet resources, pods, Events and logs. Errors are included in the report instead of being
    /// returned, so that even a broken cluster produces a report.
    #[must_use]
    pub fn diagnostics(&self) -> String {
        let mut report = String::new();
        let queries: [&[&str]; 4] = [
            &["get", "dragnet", "--output", "yaml"],
            &[
                "get",
                "statefulsets,deployments,jobs,pods,services,persistentvolumeclaims,poddisruptionbudgets",
                "--output",
                "wide",
            ],
            &["get", "events", "--sort-by", ".lastTimestamp"],
            &["describe", "pods"],
        ];
        for query in queries {
            section(&mut report, &format!("kubectl {}", query.join(" ")), self.run(query));
        }
        for pod in self.list("pods", None).unwrap_or_default() {
            for (name, container, restarts) in containers(&pod) {
                section(
                    &mut report,
                    &format!("log of {name}/{container}"),
                    self.run(&["logs", &name, "-c", &container, LOG_TAIL]),
                );
                if restarts > 0 {
                    let log = self.run(&["logs", &name, "-c", &container, LOG_TAIL, "--previous"]);
                    section(&mut report, &format!("log of {name}/{container} before its restart"), log);
                }
            }
        }
        report
    }
}

fn section(report: &mut String, title: &str, text: anyhow::Result<String>) {
    let text = text.unwrap_or_else(|error| format!("{error:#}"));
    let _infallible = writeln!(report, "--- {title}\n{}", text.trim_end());
}

/// Returns the pod name, container name and restart count of each container.
fn containers(pod: &Value) -> Vec<(String, String, u64)> {
    let name = pod["metadata"]["name"].as_str().unwrap_or_default();
    let all = ["initContainerStatuses", "containerStatuses"].iter().filter_map(|field| pod["status"][field].as_array());
    all.flatten()
        .map(|status| {
            let container = status["name"].as_str().unwrap_or_default().to_owned();
            (name.to_owned(), container, status["restartCount"].as_u64().unwrap_or_default())
        })
        .collect()
}

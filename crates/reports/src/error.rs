//! The errors of reports.

use types::Name;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The user's input cannot be used. The message says what to change.
    #[error("{0}")]
    Invalid(String),
    /// The user's input exceeds a limit. The message says what to change.
    #[error("{0}")]
    TooLarge(String),
    #[error("failed to compile the report's YARA rules")]
    Compiler(#[from] scanner::compiler::Error),
    #[error("failed to decode the report's compiled YARA rules")]
    Artifact(#[source] serde_json::Error),
    #[error("failed to decode the indicators of report {report}")]
    Decode { report: Name, source: serde_json::Error },
    #[error("the task that generates the rules failed")]
    Task(#[from] tokio::task::JoinError),
    #[error(transparent)]
    Cluster(#[from] client::Error),
}

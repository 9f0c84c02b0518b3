//! Errors of requests and of the version manager's background work.

use serde::{Deserialize, Serialize};

use crate::{Millis, VersionId};

/// The body of a response to a failed request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorResponse {
    /// A message for people. Its wording may change, so programs must use `code`.
    pub error: String,
    #[serde(default)]
    pub code: ErrorCode,
}

/// The machine-readable cause of an error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorCode {
    InvalidRequest,
    /// The admin token is missing or wrong.
    Unauthorized,
    Forbidden,
    UnknownDataset,
    /// The dataset is an external RocksDB directory, so it has no versions.
    Unversioned,
    /// Another version is pinned in object storage.
    Pinned,
    /// The switch request did not specify a version, and no version is ready or announced.
    NothingReady,
    NoPreviousVersion,
    NotOpen,
    /// An owner, such as the operator, controls the server's dataset versions. Manual switches and rollbacks are
    /// therefore rejected.
    Owned,
    /// The server rejects desired states, because it was started without `--desired-file`.
    NotOwned,
    /// The desired state is stale. The same owner has already sent a different desired state with the same or a higher
    /// generation.
    StaleGeneration,
    /// The version manager tried to serve a version that the desired state does not select.
    NotDesired,
    TopologyRejected,
    /// The version does not exist in object storage.
    VersionNotFound,
    /// The version's manifest in object storage cannot be used.
    InvalidManifest,
    NotReady,
    /// The server is overloaded, or the request timed out.
    Unavailable,
    Internal,
    /// An older server sent no error code, or a newer server sent an unknown code.
    #[default]
    #[serde(other)]
    Unknown,
}

/// A failure of the version manager, as reported in the status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastError {
    pub at_ms: Millis,
    pub version: Option<VersionId>,
    pub kind: Kind,
    /// The specific cause, if it has a code.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<ErrorCode>,
    /// The error with its causes.
    pub error: String,
    /// The affected file of the dataset version, if known. `offset` is a position in this file.
    pub file: Option<String>,
    pub offset: Option<u64>,
}

impl LastError {
    /// Returns whether this error means that the dataset version does not exist in object storage.
    pub fn is_version_missing(&self) -> bool {
        match (self.code, self.version, &self.file) {
            (Some(code), ..) => code == ErrorCode::VersionNotFound,
            // Older servers send no code, so a missing manifest cannot be distinguished from an invalid one.
            (None, Some(version), Some(file)) => {
                self.kind == Kind::Verification && *file == format!("versions/{version}/manifest.json")
            }
            (None, ..) => false,
        }
    }
}

/// The class of an error. It determines the backoff and labels the failure metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Object storage is unreachable, timed out or returned an error.
    Storage,
    /// The data differs from what was built.
    Verification,
    /// The local disk is full.
    NoSpace,
    /// A local disk or memory error, or any other error.
    #[serde(other)]
    Local,
}

impl Kind {
    pub const ALL: [Self; 4] = [Self::Storage, Self::Verification, Self::NoSpace, Self::Local];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Storage => "storage",
            Self::Verification => "verification",
            Self::NoSpace => "no_space",
            Self::Local => "local",
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn missing_and_unknown_codes_are_accepted() {
        let code = |body| from_value::<ErrorResponse>(body).unwrap().code;
        assert_eq!(code(json!({ "error": "x", "code": "stale_generation" })), ErrorCode::StaleGeneration);
        assert_eq!(code(json!({ "error": "x", "code": "added_later" })), ErrorCode::Unknown);
        assert_eq!(code(json!({ "error": "x" })), ErrorCode::Unknown);
    }

    #[test]
    fn missing_version_is_recognized_with_and_without_a_code() {
        let is_missing = |kind: &str, code: Option<&str>, file: &str| {
            let error = json!({ "at_ms": 1, "version": "000002-0000000b", "kind": kind, "code": code, "error": "", "file": file });
            from_value::<LastError>(error).unwrap().is_version_missing()
        };
        let manifest = "versions/000002-0000000b/manifest.json";
        assert!(is_missing("verification", Some("version_not_found"), manifest));
        assert!(!is_missing("verification", Some("invalid_manifest"), manifest));
        assert!(is_missing("verification", None, manifest));
        assert!(!is_missing("storage", None, manifest));
        assert!(!is_missing("verification", None, "shard-0000/000001.sst"));
    }
}

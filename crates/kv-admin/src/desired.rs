//! Requests that choose the version a server serves.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::VersionId;

/// Environment variable with the path of the [`DesiredFile`]. If it is set, an owner, such as the operator, chooses the
/// versions that the server serves.
///
/// Older servers without this feature ignore an unknown variable, whereas they would reject an unknown flag.
pub const DESIRED_FILE_ENV: &str = "DRAGNET_KV_DESIRED_FILE";

/// Environment variable with the server's key in [`Assignment::servers`].
pub const SERVER_NAME_ENV: &str = "DRAGNET_KV_SERVER_NAME";

/// The versions that one server should serve and prepare.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// The version to serve. Until it is open, or if it is `None`, the server keeps serving its current version.
    ///
    /// The JSON field may be `null` but is required, so that a misspelled name is an error.
    #[serde(deserialize_with = "Option::deserialize")]
    pub serve: Option<VersionId>,
    /// A version to download, verify and open without serving it. The server starts on it only after it is serving the
    /// version in `serve`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prepare: Option<VersionId>,
    /// A version that a restarted server may serve until the version in `serve` is on its disk. The fallback is used
    /// only if it is already on disk, and is never downloaded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fallback: Option<VersionId>,
}

/// The desired state of one dataset on one server, as written by the server's owner.
///
/// A value replaces the server's current one if it has a higher generation or a different owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Desired {
    /// Identifies the writer. The operator uses the UID of the BatchDataset.
    pub owner: String,
    pub generation: u64,
    #[serde(flatten)]
    pub selection: Selection,
}

/// The desired state of one dataset on all of its servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    pub owner: String,
    pub generation: u64,
    /// The selection of every server that is not in `servers`.
    #[serde(flatten)]
    pub default: Selection,
    /// Selections by server name, for example for canaries. An entry replaces the whole default.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub servers: BTreeMap<String, Selection>,
}

/// The contents of the file that `--desired-file` names: assignments by dataset name.
pub type DesiredFile = BTreeMap<String, Assignment>;

impl Assignment {
    /// Returns the desired state of the named server. A server without a name gets the default.
    pub fn desired_for(&self, server: Option<&str>) -> Desired {
        let selection = *server.and_then(|server| self.servers.get(server)).unwrap_or(&self.default);
        Desired { owner: self.owner.clone(), generation: self.generation, selection }
    }
}

/// A request to switch versions manually. Only a server without an owner accepts it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SwitchRequest {
    /// The version to serve. Default: the pinned, ready or announced version.
    pub version: Option<VersionId>,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn entry_of_a_server_replaces_the_whole_default() {
        let (old, new) = ("000001-0000000a", "000002-0000000b");
        let text = json!({
            "owner": "uid", "generation": 7, "serve": old, "prepare": new,
            "servers": { "kv-2": { "serve": new, "fallback": old } },
        });
        let assignment: Assignment = serde_json::from_value(text.clone()).unwrap();
        assert_eq!(json!(assignment), text);

        let default = json!({ "owner": "uid", "generation": 7, "serve": old, "prepare": new });
        assert_eq!(json!(assignment.desired_for(None)), default);
        assert_eq!(json!(assignment.desired_for(Some("kv-0"))), default);
        let canary = json!({ "owner": "uid", "generation": 7, "serve": new, "fallback": old });
        assert_eq!(json!(assignment.desired_for(Some("kv-2"))), canary);
    }

    #[test]
    fn owner_generation_and_valid_versions_are_required() {
        for invalid in [
            json!({ "generation": 1, "serve": null }),
            json!({ "owner": "uid", "serve": null }),
            json!({ "owner": "uid", "generation": -1, "serve": null }),
            json!({ "owner": "uid", "generation": 1, "version": "000001-0000000a" }),
            json!({ "owner": "uid", "generation": 1, "serve": "latest" }),
        ] {
            assert!(serde_json::from_value::<Desired>(invalid.clone()).is_err(), "{invalid}");
        }
    }
}

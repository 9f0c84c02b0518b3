//! Requests that tell a key-value server which dataset version to serve.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::VersionId;

/// Environment variable with the path of the [`DesiredFile`]. Setting it lets an external controller (the owner), such
/// as the operator, choose the dataset versions to serve.
///
/// This is a variable rather than a flag because older servers would reject an unknown flag.
pub const DESIRED_FILE_ENV: &str = "DRAGNET_KV_DESIRED_FILE";

/// Environment variable with the server's name, which selects its entry in [`Assignment::servers`].
pub const SERVER_NAME_ENV: &str = "DRAGNET_KV_SERVER_NAME";

/// The dataset version that one server should serve, and the version that it should download in advance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// The dataset version to serve. The server keeps serving its current version until the requested version is open.
    /// `None` also keeps the current version.
    ///
    /// The JSON field may be `null` but is required, so that a misspelled field name is an error.
    #[serde(deserialize_with = "Option::deserialize")]
    pub serve: Option<VersionId>,
    /// A dataset version to download, verify and open, but not serve yet. This work starts only after the version in
    /// `serve` is being served or has failed to load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prepare: Option<VersionId>,
    /// A dataset version to serve after a restart, until the `serve` version is available on disk. The fallback is
    /// never downloaded, so it must already be on disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fallback: Option<VersionId>,
}

/// The desired state of one dataset on one server. The server's owner, such as the operator, writes it.
///
/// The server accepts a new desired state if the generation is higher or the owner has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Desired {
    /// The ID of the controller that wrote this desired state. The operator uses the UID of the BatchDataset.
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
    /// The dataset versions for every server that has no entry in `servers`.
    #[serde(flatten)]
    pub default: Selection,
    /// The dataset versions for individual servers, such as canaries, keyed by server name. An entry replaces all
    /// fields of `default`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub servers: BTreeMap<String, Selection>,
}

/// The contents of the `--desired-file`: the desired state of each dataset, keyed by dataset name.
pub type DesiredFile = BTreeMap<String, Assignment>;

impl Assignment {
    /// Returns the desired state of the named server. A server without a name gets the default.
    pub fn desired_for(&self, server: Option<&str>) -> Desired {
        let selection = *server.and_then(|server| self.servers.get(server)).unwrap_or(&self.default);
        Desired { owner: self.owner.clone(), generation: self.generation, selection }
    }
}

/// A request to switch dataset versions manually. The server rejects the request if an owner, such as the operator,
/// controls its versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SwitchRequest {
    /// The dataset version to serve. If `None`, the server chooses the pinned, prepared or announced version. A
    /// prepared version is open but not yet served.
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

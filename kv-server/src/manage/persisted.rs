//! Manager state that survives restarts, stored in `announced.json`.

use kv_admin::Announcement;
use serde::{Deserialize, Serialize};

use super::{
    disk::{self, DatasetDir, read_json, write_json},
    retry::Failures,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PersistedState {
    /// The announcement that the server last read from storage. It stays in effect while storage is unreachable.
    pub(crate) announcement: Option<Announcement>,
    pub(crate) failures: Failures,
}

const FILE: &str = "announced.json";

impl PersistedState {
    pub(crate) fn read(dataset_dir: &DatasetDir) -> Self {
        let mut persisted: Self = read_json(&dataset_dir.path().join(FILE));
        persisted.failures.clear_storage_failures();
        persisted
    }

    pub(crate) fn save(&self, dataset_dir: &DatasetDir) -> Result<(), disk::Error> {
        write_json(&dataset_dir.path().join(FILE), self)
    }
}

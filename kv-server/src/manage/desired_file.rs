//! Reads the `--desired-file`, in which the server's owner (such as the operator) selects the version of each dataset.
//!
//! The file lets a server start correctly while the owner is down. If the file is missing or invalid, the server keeps
//! the desired state that it last saved.

use std::{
    fs::File,
    io::{self, Read as _},
    path::PathBuf,
};

use kv_admin::DesiredFile;
use telemetry::chain;
use tracing::warn;

use super::Datasets;

/// Maximum size of the `--desired-file` in bytes. This is ample, because a ConfigMap holds at most 1 MiB.
const MAX_BYTES: u64 = 4 << 20;

/// Settings for reading the `--desired-file`. The server's owner, such as the operator, uses that file to select
/// dataset versions.
#[derive(Clone, Debug)]
pub struct OwnerConfig {
    pub file: PathBuf,
    /// The name under which the `--desired-file` lists this server.
    pub server_name: Option<String>,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error("the file is larger than 4 MiB")]
    TooLarge,
    #[error("expected a JSON object with an owner, a generation and a version to serve for each dataset")]
    Invalid(#[from] serde_json::Error),
}

/// Reads the `--desired-file`, and applies it whenever the contents change.
pub struct DesiredFileReader {
    config: OwnerConfig,
    /// The result of the previous read of the file. Kept so that unchanged contents are not applied again, and an
    /// unchanged error is not logged again.
    last: Option<Result<DesiredFile, String>>,
}

impl DesiredFileReader {
    pub fn new(config: OwnerConfig) -> Self {
        Self { config, last: None }
    }

    /// Reads the `--desired-file`. If the contents have changed, applies them to `datasets`. May block on the disk.
    pub fn reload(&mut self, datasets: &Datasets) {
        let read = self.read().map_err(|error| chain(&error));
        if self.last.as_ref() == Some(&read) {
            return;
        }
        match &read {
            Ok(assignments) => self.apply(assignments, datasets),
            Err(error) => {
                warn!(path = %self.config.file.display(), error, "failed to read the desired file; keeping the current desired state");
            }
        }
        self.last = Some(read);
    }

    fn read(&self) -> Result<DesiredFile, Error> {
        let mut bytes = Vec::new();
        if File::open(&self.config.file)?.take(MAX_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_BYTES {
            return Err(Error::TooLarge);
        }
        Ok(serde_json::from_str(&types::text::decode(bytes)?)?)
    }

    fn apply(&self, assignments: &DesiredFile, datasets: &Datasets) {
        let path = self.config.file.display();
        for versions in datasets.iter() {
            let dataset = versions.name();
            let Some(assignment) = assignments.get(dataset) else {
                warn!(%path, dataset, "the desired file has no entry for the dataset");
                continue;
            };
            versions.set_desired_from_file(assignment.desired_for(self.config.server_name.as_deref()));
        }
    }
}

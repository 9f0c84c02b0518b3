//! Reads the file in which the server's owner stores the desired state of each dataset.
//!
//! The file lets a server start correctly while its owner is down. If the file is missing or invalid, the persisted
//! desired state stays in effect.

use std::{
    fs::File,
    io::{self, Read as _},
    path::PathBuf,
};

use kv_admin::DesiredFile;
use telemetry::chain;
use tracing::warn;

use super::Datasets;

/// Maximum size of the file. A ConfigMap holds at most 1 MiB.
const MAX_BYTES: u64 = 4 << 20;

/// The source of an owned server's desired states.
#[derive(Clone, Debug)]
pub struct OwnerConfig {
    pub file: PathBuf,
    /// The server's key in the file's per-server selections.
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

/// Applies the file each time that its contents change.
pub struct DesiredFileReader {
    config: OwnerConfig,
    /// The result of the last read, so that each change is applied or logged once.
    last: Option<Result<DesiredFile, String>>,
}

impl DesiredFileReader {
    pub fn new(config: OwnerConfig) -> Self {
        Self { config, last: None }
    }

    /// Reads the file and applies it to `datasets` if it has changed. May block on the disk.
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
        let mut text = String::new();
        if File::open(&self.config.file)?.take(MAX_BYTES + 1).read_to_string(&mut text)? as u64 > MAX_BYTES {
            return Err(Error::TooLarge);
        }
        Ok(serde_json::from_str(text.trim_start_matches('\u{feff}'))?)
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

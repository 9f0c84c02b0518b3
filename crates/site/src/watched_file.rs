//! Rereads the site file when it changes.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::time::Instant;
use tracing::{error, info};
use types::Lock as _;

use crate::{OpenError, SiteFile};

/// Minimum interval between reads of the file.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The most recent valid content of a site file.
pub(crate) struct WatchedFile {
    /// The state for reloading the file, or `None` if the content is fixed.
    source: Option<Mutex<Source>>,
    current: Mutex<Arc<SiteFile>>,
}

struct Source {
    path: PathBuf,
    read_at: Instant,
    /// The last error, which is logged only once.
    error: Option<String>,
}

impl WatchedFile {
    pub(crate) fn fixed(file: SiteFile) -> Self {
        Self { source: None, current: Mutex::new(Arc::new(file)) }
    }

    pub(crate) fn open(path: &Path) -> Result<Self, OpenError> {
        let invalid = |reason| OpenError::File { path: path.to_owned(), reason };
        let path = std::path::absolute(path).map_err(|error| invalid(error.to_string()))?;
        let current = Mutex::new(Arc::new(read(&path).map_err(invalid)?));
        Ok(Self { source: Some(Mutex::new(Source { path, read_at: Instant::now(), error: None })), current })
    }

    pub(crate) fn get(&self) -> Arc<SiteFile> {
        // Other threads use the current content while one of them reads the file.
        if let Some(Ok(mut source)) = self.source.as_ref().map(Mutex::try_lock)
            && source.read_at.elapsed() >= RELOAD_INTERVAL
        {
            self.reload(&mut source);
        }
        Arc::clone(&self.current.locked())
    }

    fn reload(&self, source: &mut Source) {
        source.read_at = Instant::now();
        let current = Arc::clone(&self.current.locked());
        let result = read(&source.path).and_then(|file| match file.storage == current.storage {
            true => Ok(file),
            false => Err("changing the storage requires a restart".to_owned()),
        });
        let path = source.path.display();
        match &result {
            Ok(file) if *file != *current => {
                info!(%path, "site file reloaded");
                *self.current.locked() = Arc::new(file.clone());
            }
            Err(error) if source.error.as_ref() != Some(error) => {
                error!(%path, error, "invalid site file; keeping the previous settings");
            }
            Ok(_) | Err(_) => {}
        }
        source.error = result.err();
    }
}

fn read(path: &Path) -> Result<SiteFile, String> {
    let text = fs::read(path).and_then(types::text::decode).map_err(|error| error.to_string())?;
    SiteFile::parse(&text, path.parent().unwrap_or(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_changes_take_effect() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("site.yaml");
        let text = |storage: &str, threshold: &str| {
            format!("storage: {storage}\nisolate_above_files: {threshold}\ncells: {{a: {{addresses: ['a:1']}}}}")
        };
        fs::write(&path, text("here", "1")).unwrap();
        let file = WatchedFile::open(&path).unwrap();
        for (storage, threshold, expected) in
            [("here", "2", 2), ("here", "many", 2), ("there", "3", 2), ("here", "4", 4)]
        {
            fs::write(&path, text(storage, threshold)).unwrap();
            file.reload(&mut file.source.as_ref().unwrap().locked());
            assert_eq!(file.get().isolate_above_files, expected);
        }
    }
}

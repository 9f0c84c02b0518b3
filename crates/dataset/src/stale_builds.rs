//! Removes stale temporary directories from a local dataset. A build leaves its directory behind if it is killed.

use std::{
    io,
    path::Path,
    time::{Duration, SystemTime},
};

use types::Timestamp;

use crate::{Repository, layout, repository::Error};

/// The temporary directory of a killed build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StaleBuild {
    /// The directory's name within the dataset's root directory.
    pub dir: String,
    pub files: u64,
    pub bytes: u64,
}

impl Repository {
    /// Returns the build directories that have not changed for longer than `grace_period`, sorted by name.
    ///
    /// Returns nothing for a remote dataset, whose builds use a temporary directory shared with other datasets.
    pub async fn stale_builds(&self, grace_period: Duration, now: Timestamp) -> Result<Vec<StaleBuild>, Error> {
        let Some(root) = self.local_root() else { return Ok(Vec::new()) };
        let search_root = root.clone();
        let found = tokio::task::spawn_blocking(move || find_stale(&search_root, grace_period, now)).await;
        let found = found.map_err(io::Error::other).flatten();
        let mut builds = Vec::new();
        for dir in found.map_err(|source| Error::StaleBuilds { dir: root, source })? {
            let files = self.store().list(&dir).await?;
            let bytes = files.iter().map(|file| file.bytes).sum();
            builds.push(StaleBuild { dir, files: files.len() as u64, bytes });
        }
        Ok(builds)
    }

    pub async fn remove_stale_build(&self, build: &StaleBuild) -> Result<(), Error> {
        Ok(self.store().remove_dir(&build.dir).await?)
    }
}

fn find_stale(root: &Path, grace_period: Duration, now: Timestamp) -> io::Result<Vec<String>> {
    let now = SystemTime::UNIX_EPOCH + Duration::from_millis(now.0);
    let (mut names, mut has_other_files) = (Vec::new(), false);
    for entry in root.read_dir()? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !name.starts_with(layout::BUILD_DIR_PREFIX) || entry.file_type().is_ok_and(|kind| !kind.is_dir()) {
            has_other_files |= name != layout::BUILDS;
            continue;
        }
        match entry.metadata().and_then(|dir| dir.modified()) {
            // A modification time in the future indicates clock skew, so the directory is kept.
            Ok(changed) if now.duration_since(changed).is_ok_and(|age| age > grace_period) => names.push(name),
            Ok(_) => {}
            // The build has just finished.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    // A mistyped URL must not delete anything in a directory that is not a dataset.
    if has_other_files && !root.join(layout::SEQUENCES).is_dir() {
        names.clear();
    }
    names.sort_unstable();
    Ok(names)
}

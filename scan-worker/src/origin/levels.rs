//! Lists the first levels of a location breadth-first, so that one large directory does not hide its siblings.

use futures::future::join_all;

use super::{Error, Origin};

/// Number of directories that are listed at once.
const CONCURRENT_DIRS: usize = 16;

impl Origin {
    /// Appends the keys in the first `levels` levels to `keys`, until it has `limit`. Directories end with a slash.
    ///
    /// Also after an error or a cancellation, all levels above that of the last key are complete.
    pub(crate) async fn list_levels(&self, levels: usize, limit: usize, keys: &mut Vec<Vec<u8>>) -> Result<(), Error> {
        let mut dirs: Vec<Vec<u8>> = vec![Vec::new()];
        for _ in 0..levels {
            let first = keys.len();
            for batch in dirs.chunks(CONCURRENT_DIRS) {
                let batch: Vec<_> = batch.iter().map(|dir| self.children(dir.clone(), limit)).collect();
                for children in join_all(batch).await {
                    let mut children = children?;
                    children.sort_unstable();
                    keys.append(&mut children);
                    if keys.len() >= limit {
                        keys.truncate(limit);
                        return Ok(());
                    }
                }
            }
            dirs = keys[first..].iter().filter(|key| key.ends_with(b"/")).cloned().collect();
        }
        Ok(())
    }

    /// Returns all entries of a directory, or at least `limit`.
    async fn children(&self, dir: Vec<u8>, limit: usize) -> Result<Vec<Vec<u8>>, Error> {
        match self.clone() {
            Self::Directory(source) => Ok(crate::stall::blocking(move || source.children(&dir, limit)).await??),
            Self::Bucket(bucket) => {
                // One of the keys may be Dragnet's own storage.
                let mut keys = bucket.store.children(&String::from_utf8_lossy(&dir), limit + 1).await?;
                keys.retain(|key| !bucket.own_objects.contains(key));
                Ok(keys.into_iter().map(String::into_bytes).collect())
            }
            Self::Uploaded(_) => Ok(Vec::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use corpus::Source;

    use super::*;

    #[tokio::test]
    async fn levels_are_listed_in_turn_without_links_and_own_state() {
        let dir = tempfile::tempdir().unwrap();
        for path in ["a/1/x/deep", "b/2", "state/log", "notes"].map(|key| dir.path().join(key)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        symlink("a", dir.path().join("link")).unwrap();
        let source = Source::open(&format!("file://{}", dir.path().display())).unwrap();
        let origin = Origin::Directory(source).exclude(vec![dir.path().join("state")], "");
        for (limit, expected) in [(100, "a/ b/ notes a/1/ b/2 a/1/x/"), (4, "a/ b/ notes a/1/")] {
            let mut keys = Vec::new();
            origin.list_levels(3, limit, &mut keys).await.unwrap();
            assert_eq!(String::from_utf8(keys.join(&b' ')).unwrap(), expected);
        }
    }
}

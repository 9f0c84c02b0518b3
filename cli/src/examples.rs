//! Writes the bundled example rules and samples to a directory.

use std::{fs, path::Path};

use anyhow::{Context as _, Result};
use authoring::examples::files;
pub use authoring::examples::{masked, unmasked};

/// Writes all examples to `dir`, with the same layout as the repository's `examples` directory. Overwrites existing
/// files.
pub fn write_all(dir: &Path) -> Result<()> {
    write("", dir)
}

/// Writes the rulesets, one per directory, and their README. Overwrites existing files.
pub fn write_rules(dir: &Path) -> Result<()> {
    write("rules/", dir)
}

fn write(prefix: &str, dir: &Path) -> Result<()> {
    for (path, text) in files(prefix) {
        let path = dir.join(path);
        let written = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&path, text));
        written.with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, path::PathBuf};

    use super::*;

    /// The example directories that are not embedded in the binary. They hold Kubernetes manifests and the Spark
    /// module.
    const NOT_EMBEDDED: [&str; 6] = ["production", "quickstart", "site", "spark", "tour", "uploads"];

    fn list(root: &Path, dir: &Path, into: &mut BTreeMap<PathBuf, Vec<u8>>) {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                list(root, &path, into);
            } else {
                into.insert(path.strip_prefix(root).unwrap().to_owned(), fs::read(&path).unwrap());
            }
        }
    }

    #[test]
    fn embedded_examples_match_the_repository() {
        let root = testkit::package_path("../examples");
        let mut on_disk = BTreeMap::new();
        list(&root, &root, &mut on_disk);
        on_disk.retain(|path, _| !NOT_EMBEDDED.iter().any(|dir| path.starts_with(dir)));
        let dir = tempfile::tempdir().unwrap();
        write_all(dir.path()).unwrap();
        let mut written = BTreeMap::new();
        list(dir.path(), dir.path(), &mut written);
        assert_eq!(written.keys().collect::<Vec<_>>(), on_disk.keys().collect::<Vec<_>>());
        assert_eq!(written, on_disk);
    }
}

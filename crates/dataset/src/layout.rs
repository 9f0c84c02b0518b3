//! The object keys under a dataset's URL. No other module knows the layout.

use crate::{VersionId, manifest::shard_dir_name};

pub(crate) const ANNOUNCEMENT: &str = "announced.json";
pub(crate) const VERSIONS: &str = "versions";

pub(crate) fn version(version: VersionId) -> String {
    format!("{VERSIONS}/{version}")
}

pub(crate) fn manifest(version: VersionId) -> String {
    format!("{VERSIONS}/{version}/manifest.json")
}

pub(crate) fn shard(version: VersionId, shard: u16) -> String {
    format!("{VERSIONS}/{version}/{}", shard_dir_name(shard))
}

pub(crate) fn file(version: VersionId, shard: u16, name: &str) -> String {
    format!("{VERSIONS}/{version}/{}/{name}", shard_dir_name(shard))
}

/// Returns the key that permanently reserves a sequence number for one builder.
pub(crate) fn sequence(sequence: u32) -> String {
    format!("sequences/{sequence:06}.json")
}
pub(crate) const SEQUENCES: &str = "sequences";

/// Prefix of the markers for versions that are being removed.
pub(crate) const REMOVED: &str = "removed";

/// Returns the key of a version's removal marker. Pruning writes the marker before it deletes the manifest, and deletes
/// the marker after the last file.
pub(crate) fn removal_marker(version: VersionId) -> String {
    format!("{REMOVED}/{version}.json")
}

/// Name prefix of the temporary build directories in a local dataset.
pub(crate) const BUILD_DIR_PREFIX: &str = ".build-";

/// Prefix of the intermediate results of distributed builds.
pub(crate) const BUILDS: &str = "builds";

pub(crate) fn build(id: &str) -> String {
    format!("{BUILDS}/{id}")
}

/// Returns the prefix of one attempt's files. Each attempt has its own prefix, because several machines may build the
/// same shard.
pub(crate) fn attempt(id: &str, shard: u16, attempt: &str) -> String {
    format!("{BUILDS}/{id}/{}/{attempt}", shard_dir_name(shard))
}

pub(crate) fn part_file(id: &str, shard: u16, attempt: &str, name: &str) -> String {
    format!("{BUILDS}/{id}/{}/{attempt}/{name}", shard_dir_name(shard))
}

/// Returns the key of a shard's completion record, written by the first machine that uploads all its files.
pub(crate) fn part(id: &str, shard: u16) -> String {
    format!("{BUILDS}/{id}/{}.json", shard_dir_name(shard))
}

/// Returns the key of a build's finish plan. The first attempt to finish the build stores its choices there, such as
/// the sequence number, so that retries reuse them.
pub(crate) fn finish_plan(id: &str) -> String {
    format!("{BUILDS}/{id}/finish.json")
}

/// Returns the key that records which version a build produced. It outlives the build's other objects.
pub(crate) fn finished(id: &str) -> String {
    format!("finished/{id}.json")
}

//! The object keys under a dataset's URL. No other module knows the layout.

use crate::{VersionId, manifest::shard_dir_name};

pub(crate) const ANNOUNCEMENT: &str = "announced.json";
pub(crate) const VERSIONS: &str = "versions";

/// Returns whether the local directory `dir` is where a dataset stores its versions.
pub fn is_versions_dir(dir: &std::path::Path) -> bool {
    dir.canonicalize().is_ok_and(|dir| dir.ends_with(VERSIONS) && dir.with_file_name(SEQUENCES).is_dir())
}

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

/// Returns the key of the object that permanently reserves a version's sequence number for one build.
pub(crate) fn sequence(sequence: u32) -> String {
    format!("sequences/{sequence:06}.json")
}
pub(crate) const SEQUENCES: &str = "sequences";

/// Prefix of the markers for versions that are being removed.
pub(crate) const REMOVED: &str = "removed";

/// Returns the key of the marker that exists while a dataset version is being removed. It is written first and deleted
/// last, so that the next prune can resume an interrupted removal.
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

/// Returns the key prefix for the files from one attempt to build a shard. Each attempt has its own prefix, because
/// several machines may build the same shard.
pub(crate) fn attempt(id: &str, shard: u16, attempt: &str) -> String {
    format!("{BUILDS}/{id}/{}/{attempt}", shard_dir_name(shard))
}

pub(crate) fn part_file(id: &str, shard: u16, attempt: &str, name: &str) -> String {
    format!("{BUILDS}/{id}/{}/{attempt}/{name}", shard_dir_name(shard))
}

/// Returns the key of a shard's completion record. The first machine to upload all of the shard's files writes the
/// record.
pub(crate) fn part(id: &str, shard: u16) -> String {
    format!("{BUILDS}/{id}/{}.json", shard_dir_name(shard))
}

/// Returns the key of the object in which the first attempt to finish a build records its choices, such as the sequence
/// number. Retries reuse them, so that they write the same manifest.
pub(crate) fn finish_plan(id: &str) -> String {
    format!("{BUILDS}/{id}/finish.json")
}

/// Returns the key of the object that records which dataset version a build produced. It outlives the build's other
/// objects, so that a retry can tell that the build has finished.
pub(crate) fn finished(id: &str) -> String {
    format!("finished/{id}.json")
}

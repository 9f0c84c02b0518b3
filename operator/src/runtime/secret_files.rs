//! Mounts the keys of Secrets as files.
//!
//! The kubelet updates the files when a Secret changes. The mounts do not use `subPath`, which would disable these
//! updates.

use crd::LocalRef;
use k8s_openapi::api::core::v1::{
    Container, KeyToPath, ProjectedVolumeSource, SecretProjection, Volume, VolumeProjection,
};

use super::pods;

/// Mounts `sources` into one directory of the container, and returns the directory's path.
pub(crate) fn mount(
    container: &mut Container,
    volumes: &mut Vec<Volume>,
    name: &str,
    sources: Vec<VolumeProjection>,
) -> String {
    let dir = format!("/etc/dragnet/{name}");
    container.volume_mounts.get_or_insert_default().push(pods::mount(name, &dir));
    let projected = ProjectedVolumeSource { sources: Some(sources), default_mode: None };
    volumes.push(Volume { name: name.to_owned(), projected: Some(projected), ..Volume::default() });
    dir
}

/// Projects keys of a Secret to files. The projection is marked `optional`, so the pod starts even if the Secret or a
/// key is missing. The container then fails with an error that names the missing file. Without `optional`, the pod
/// would wait for the volume and give no useful error.
pub(crate) fn project_keys(secret: &str, files: &[(&str, &str)]) -> VolumeProjection {
    let items =
        files.iter().map(|(key, path)| KeyToPath { key: (*key).to_owned(), path: (*path).to_owned(), mode: None });
    let secret = SecretProjection { name: secret.to_owned(), items: Some(items.collect()), optional: Some(true) };
    VolumeProjection { secret: Some(secret), ..VolumeProjection::default() }
}

/// Like [`project_keys`], for every key of the Secret.
pub(crate) fn project_all(secret: &LocalRef) -> VolumeProjection {
    let secret = SecretProjection { name: secret.name.clone(), items: None, optional: Some(true) };
    VolumeProjection { secret: Some(secret), ..VolumeProjection::default() }
}

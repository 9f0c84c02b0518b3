//! Mounts a ScanWorker's storage profiles and their credentials.

use crd::StorageProfiles;
use k8s_openapi::api::core::v1::{Container, ProjectedVolumeSource, Volume};

use crate::runtime::{pods, secret_files};

/// Key of the profiles in their Secret, and the name of the mounted file.
const FILE: &str = "profiles.yaml";
/// Directory that has one subdirectory for each Secret with credentials.
const CREDENTIALS_DIR: &str = "/etc/dragnet/storage-credentials";

/// Mounts the Secrets, and returns the worker's flag.
pub(super) fn configure(profiles: &StorageProfiles, container: &mut Container, volumes: &mut Vec<Volume>) -> String {
    for (number, secret) in profiles.credentials_secrets.iter().enumerate() {
        // A Secret's name may be too long for a volume.
        let name = format!("storage-credentials-{number}");
        let mount = pods::mount(&name, &format!("{CREDENTIALS_DIR}/{}", secret.name));
        container.volume_mounts.get_or_insert_default().push(mount);
        let sources = Some(vec![secret_files::project_all(secret)]);
        let projected = Some(ProjectedVolumeSource { sources, default_mode: None });
        volumes.push(Volume { name, projected, ..Volume::default() });
    }
    let file = secret_files::project_keys(&profiles.secret.name, &[(FILE, FILE)]);
    let dir = secret_files::mount(container, volumes, "storage-profiles", vec![file]);
    format!("--storage-profiles={dir}/{FILE}")
}

//! Opens the location to check, and explains the errors of its storage.

use std::{env, path::Path, time::Duration};

use store::{Store, profiles::Profiles};
use tokio::time::timeout;
use types::Tenant;

use super::{identity, report::Failure};
use crate::commands::{
    corpus::{bucket_url, file_url, resolve_dir},
    scan::bucket_advice,
};

/// Time limit of one check. Without it, the client would retry for minutes.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct Location {
    pub(super) store: Store,
    has_profile: bool,
}

impl Location {
    /// Opens a directory or bucket without changing it. Sets `identity` as soon as that is known.
    pub(super) fn open(
        location: &Path,
        profiles: &Profiles,
        tenant: &Tenant,
        identity: &mut Option<String>,
    ) -> Result<Self, Failure> {
        let Some(url) = bucket_url(location) else {
            *identity = Some(identity::of_process());
            let opened = resolve_dir(location).and_then(|dir| Ok(Store::open_existing(&file_url(&dir)?)?));
            let remedy = "check the path, and create or mount the directory";
            let store = opened.map_err(|error| Failure::new(format!("{error:#}"), remedy))?;
            return Ok(Self { store, has_profile: false });
        };
        let denied = |denied: store::profiles::Denied| {
            Failure::new(denied.to_string(), "correct the file of profiles, or select another tenant with --tenant")
        };
        let profile = profiles.select(tenant, &url).map_err(denied)?;
        let variables =
            env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        *identity = Some(match profile {
            Some(profile) => identity::of_profile(&url, profile),
            None => identity::of_variables(&url, &variables.collect::<Vec<_>>()),
        });
        let opened = profile.map_or_else(|| Store::open(&url), |profile| profile.open(&url));
        let remedy = "correct the URL, or the setting that the error names";
        let store = opened.map_err(|error| Failure::new(error.summary(), remedy))?;
        Ok(Self { store, has_profile: profile.is_some() })
    }

    /// Runs the requests of one check with a time limit. `permission` is the S3 action that they need.
    pub(super) async fn request<T>(
        &self,
        permission: &str,
        requests: impl Future<Output = Result<T, store::Error>>,
    ) -> Result<T, Failure> {
        match timeout(CHECK_TIMEOUT, Box::pin(requests)).await {
            Ok(result) => result.map_err(|error| Failure::new(error.summary(), self.remedy(&error, permission))),
            Err(_) => Err(Failure::new(format!("no result within {} s", CHECK_TIMEOUT.as_secs()), self.advice(""))),
        }
    }

    fn remedy(&self, error: &store::Error, permission: &str) -> String {
        let summary = error.summary();
        let has_any = |texts: &[&str]| texts.iter().any(|text| summary.contains(text));
        if matches!(error, store::Error::NoConditionalWrites { .. } | store::Error::NoCompareAndSwap { .. }) {
            "keep the cluster's own data elsewhere; a corpus needs no conditional writes".to_owned()
        } else if error.is_full() {
            "free some space, or raise the quota".to_owned()
        } else if has_any(&["501 Not Implemented", "the listing is incomplete"]) {
            "upgrade the server, or use another one".to_owned()
        } else if has_any(&["(AccessDenied)", "(AuthorizationPermissionMismatch)"]) {
            format!("grant the identity {permission} on this location, or the equivalent in your cloud")
        } else if has_any(&["invalid peer certificate"]) {
            let setting = if self.has_profile { "ca_file in the profile" } else { "AWS_CA_BUNDLE" };
            format!("check the endpoint's host name, and set {setting} to the certificate of the server's CA")
        } else {
            self.advice(&summary)
        }
    }

    fn advice(&self, summary: &str) -> String {
        if self.has_profile {
            return "check the bucket's name, the network, and the profile's endpoint, region and credentials"
                .to_owned();
        }
        let local = || "check that the volume is mounted, and that this user may write to the directory".to_owned();
        bucket_advice(self.store.url(), summary).unwrap_or_else(local)
    }
}

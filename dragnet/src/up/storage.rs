//! `dragnet up --storage`: keeps the cluster's object storage outside of the data directory.
//!
//! Only the URL is stored. The endpoint and the credentials come from the environment, which child processes inherit.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail};
use cli::report::UsageError;
use futures::TryStreamExt as _;
use store::{Store, keys};
use tokio::time::timeout;
use url::Url;

use super::layout::{Layout, Settings};

/// Timeout for a whole check, including credentials and retries.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);
/// The schemes in which the user name is an Azure container.
const AZURE_SCHEMES: [&str; 3] = ["az", "abfs", "abfss"];

impl Settings {
    /// Sets the storage from `--storage`. Fails if the data directory has a cluster with another storage.
    pub(crate) fn with_storage(self, given: Option<&str>, layout: &Layout) -> Result<Self> {
        let refuse = |message: String| Err(UsageError(message).into());
        let default = layout.storage_url()?;
        let storage = match given {
            Some(given) => Some(parse_url(given)?).filter(|url| *url != default),
            None => self.storage.clone(),
        };
        if self.bootstrapped && storage != self.storage {
            let current = self.storage.as_ref().unwrap_or(&default);
            return refuse(format!(
                "the cluster in this directory keeps its data in {current}, which cannot change; omit --storage, or \
                 start a new cluster in another directory with --dir"
            ));
        }
        match (storage, self.is_site()) {
            (Some(url), true) => refuse(format!(
                "a local site keeps its data in its directory, not in {url}; start it in another directory with --dir"
            )),
            (None, true) => Ok(self),
            (None, false) => Ok(Self { format: Self::FORMAT, storage: None, ..self }),
            (storage @ Some(_), false) => Ok(Self { format: Self::STORAGE_FORMAT, storage, ..self }),
        }
    }
}

/// Returns a storage URL without trailing slashes. Errors do not repeat the URL, which may contain a secret.
fn parse_url(text: &str) -> Result<String, UsageError> {
    let refuse = |message: &str| Err(UsageError(format!("--storage: {message}")));
    let Ok(url) = Url::parse(text) else {
        return refuse("expected a URL without credentials, such as s3://BUCKET/PREFIX or file:///DIR");
    };
    let has_user = !url.username().is_empty() && !AZURE_SCHEMES.contains(&url.scheme());
    if has_user || url.password().is_some() || url.query().is_some() || url.fragment().is_some() {
        return refuse(
            "the URL must not contain credentials or options; use environment variables such as AWS_ACCESS_KEY_ID",
        );
    }
    if url.port().is_some() {
        return refuse("the URL names a bucket, not a server; use s3://BUCKET/PREFIX, and set AWS_ENDPOINT");
    }
    Ok(text.trim_end_matches('/').to_owned())
}

/// Returns the directory of a `file://` URL.
pub(super) fn local_dir(url: &str) -> Option<PathBuf> {
    Url::parse(url).ok().filter(|url| url.scheme() == "file")?.to_file_path().ok()
}

/// Checks that a new cluster can use the storage: no other cluster has data there, and conditional writes work.
pub(super) async fn check_new(url: &str) -> Result<()> {
    let store = Store::open_existing(url)?;
    if diagnose(url, has_cluster(&store)).await? {
        bail!(UsageError(format!(
            "{url} already has the data of a cluster; start that cluster with its own --dir, or choose another prefix. \
             If that cluster no longer exists, delete its objects first"
        )));
    }
    // `up` restricts the directory's permissions, which must not affect other files.
    if store.local_root().is_some_and(|dir| has_other_files(&dir)) {
        bail!(UsageError(format!("{url} is not empty; choose an empty or new directory")));
    }
    // A corpus cannot be in the cluster's storage, and garbage collection must not meet other objects.
    if local_dir(url).is_none() && diagnose(url, has_other_objects(&store)).await? {
        bail!(UsageError(format!("{url} is not empty; choose a new prefix")));
    }
    let store = Store::open(url)?.requiring_conditional_writes();
    diagnose(url, store.put_new(keys::CONDITIONAL_WRITE_PROBE, Vec::new().into())).await.map(drop)
}

/// Checks that the storage can be read with this process's environment.
pub(super) async fn check_access(url: &str) -> Result<()> {
    diagnose(url, has_cluster(&Store::open_existing(url)?)).await.map(drop)
}

/// Returns whether any cluster has left its marker or heartbeat in the storage.
async fn has_cluster(store: &Store) -> Result<bool, store::Error> {
    let markers = keys::marker("");
    Ok(!store.list(markers.trim_end_matches('/')).await?.is_empty() || !store.list(keys::HEARTBEATS).await?.is_empty())
}

/// Returns whether a bucket's prefix has objects other than folder markers and the probe of a failed start.
async fn has_other_objects(store: &Store) -> Result<bool, store::Error> {
    let is_other = |key: &str| !key.is_empty() && !key.ends_with('/') && key != keys::CONDITIONAL_WRITE_PROBE;
    store.entries().try_any(|entry| std::future::ready(is_other(&entry.key))).await
}

fn has_other_files(dir: &Path) -> bool {
    fs::read_dir(dir).into_iter().flatten().flatten().any(|entry| entry.file_name() != keys::CONDITIONAL_WRITE_PROBE)
}

/// Runs storage requests with a timeout, and adds advice to their error.
async fn diagnose<T>(url: &str, requests: impl Future<Output = Result<T, store::Error>>) -> Result<T> {
    let cause = match timeout(CHECK_TIMEOUT, Box::pin(requests)).await {
        Ok(Ok(value)) => return Ok(value),
        Ok(Err(error @ (store::Error::NoConditionalWrites { .. } | store::Error::NoCompareAndSwap { .. }))) => {
            return Err(error.into());
        }
        Ok(Err(error)) => error.summary(),
        Err(_) => format!("no response within {} s", CHECK_TIMEOUT.as_secs()),
    };
    let advice = match local_dir(url) {
        Some(_) => "check the directory's permissions",
        None => {
            "check the URL, and the endpoint and credentials in the environment; see `dragnet storage check --help`"
        }
    };
    Err(anyhow!("{cause}; {advice}")).with_context(|| format!("failed to use the storage {url}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str = "s3://bucket/dragnet";

    fn with_storage(stored: &Settings, given: Option<&str>) -> Result<Settings> {
        let dir = tempfile::tempdir().unwrap();
        Settings::merge(Some(stored.clone()), None, None)?.with_storage(given, &Layout::create(dir.path()).unwrap())
    }

    fn fresh() -> Settings {
        Settings::merge(None, None, None).unwrap()
    }

    #[test]
    fn storage_is_fixed_at_bootstrap() {
        let first = with_storage(&fresh(), Some("s3://mistyped")).unwrap();
        let cluster = Settings { bootstrapped: true, ..with_storage(&first, Some(URL)).unwrap() };
        assert_eq!((cluster.storage.as_deref(), cluster.format), (Some(URL), 3));
        for given in [None, Some(URL), Some("s3://bucket/dragnet/")] {
            assert_eq!(with_storage(&cluster, given).unwrap(), cluster);
        }
        let error = with_storage(&cluster, Some("s3://bucket/other")).unwrap_err();
        assert!(error.is::<UsageError>() && error.to_string().contains(URL), "{error}");
    }

    #[test]
    fn directory_of_an_earlier_release_keeps_the_default_storage() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::create(dir.path()).unwrap();
        let stored: Settings =
            serde_json::from_str(r#"{"format":1,"port":7601,"orchestrators":3,"bootstrapped":true}"#).unwrap();
        let default = layout.storage_url().unwrap();
        for given in [None, Some(default.as_str())] {
            assert_eq!(stored.clone().with_storage(given, &layout).unwrap(), stored);
        }
        let error = stored.with_storage(Some(URL), &layout).unwrap_err().to_string();
        assert!(error.contains(&default) && error.contains("--dir"), "{error}");
    }

    #[test]
    fn site_keeps_its_format_and_has_no_other_storage() {
        let site = fresh().with_cells(Some(2)).unwrap();
        assert_eq!(with_storage(&site, None).unwrap(), site);
        assert!(with_storage(&site, Some(URL)).unwrap_err().is::<UsageError>());
    }

    #[test]
    fn credentials_are_rejected_and_not_repeated() {
        for url in [
            "s3://key:SECRET@bucket/a",
            "s3://key:SECRET/x@bucket/a",
            "s3://key:1/SECRET@bucket/a",
            "s3://SECRET@bucket/a",
            "az://container:SECRET@account.blob.core.windows.net",
            "az://container@account.blob.core.windows.net/a?sig=SECRET",
        ] {
            assert!(!parse_url(url).unwrap_err().0.contains("SECRET"), "{url}");
        }
        let azure = "az://container@account.blob.core.windows.net/a";
        assert_eq!(parse_url(azure).unwrap(), azure);
    }
}

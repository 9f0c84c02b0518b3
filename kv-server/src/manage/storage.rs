//! Opens a dataset's object storage lazily, because the storage may be unavailable at startup. A typical cause is a
//! directory that is mounted later.

use std::sync::Arc;

use dataset::Repository;
use tokio::sync::OnceCell;

use super::error::Error;

/// A handle to a dataset's object storage. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Storage(Arc<Inner>);

struct Inner {
    url: String,
    opened: OnceCell<Repository>,
}

impl Storage {
    /// Creates a handle to the storage at `url`. Fails only if the URL is invalid. If the storage cannot be opened for
    /// another reason, the next use tries again.
    pub(crate) fn new(url: &str) -> Result<Self, Error> {
        let opened = match Repository::open(url) {
            Ok(repository) => OnceCell::new_with(Some(repository)),
            Err(source @ store::Error::Url { .. }) => return Err(failed(url)(source)),
            Err(_) => OnceCell::new(),
        };
        Ok(Self(Arc::new(Inner { url: url.to_owned(), opened })))
    }

    pub(crate) fn url(&self) -> &str {
        &self.0.url
    }

    pub(crate) async fn repository(&self) -> Result<Repository, Error> {
        let Inner { url, opened } = &*self.0;
        let open = || async {
            let owned_url = url.clone();
            let opening = tokio::task::spawn_blocking(move || Repository::open(&owned_url)).await;
            opening.map_err(|panic| Error::Panicked { reason: panic.to_string() })?.map_err(failed(url))
        };
        opened.get_or_try_init(open).await.cloned()
    }
}

fn failed(url: &str) -> impl FnOnce(store::Error) -> Error {
    move |source| Error::Repository { url: url.to_owned(), source }
}

//! The site's own object storage, which holds the placement and the progress of moves.

use std::time::Duration;

use store::{CasResult, Store};
use tonic::Status;

use crate::Reply;

/// Time limit of one request to the site's storage.
pub(crate) const STORAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Storage for small objects that several routers and controllers update concurrently.
pub trait SiteStore: Send + Sync {
    /// Reads an object. Returns `None` if it does not exist.
    fn get<'a>(&'a self, key: &'a str) -> Reply<'a, Option<Vec<u8>>>;

    /// Replaces an object if its content equals `expected`, and returns whether the object was written. If `expected`
    /// is `None`, the object must not exist.
    fn compare_and_swap<'a>(&'a self, key: &'a str, expected: Option<&'a [u8]>, new: Vec<u8>) -> Reply<'a, bool>;
}

impl SiteStore for Store {
    fn get<'a>(&'a self, key: &'a str) -> Reply<'a, Option<Vec<u8>>> {
        Box::pin(async move { Ok(self.get_optional(key).await.map_err(failure)?.map(Vec::from)) })
    }

    fn compare_and_swap<'a>(&'a self, key: &'a str, expected: Option<&'a [u8]>, new: Vec<u8>) -> Reply<'a, bool> {
        Box::pin(async move {
            let (content, version) = self.get_versioned(key).await.map_err(failure)?.unzip();
            if content.as_deref() != expected {
                return Ok(false);
            }
            let result = Store::compare_and_swap(self, key, version.as_ref(), new.into()).await;
            Ok(result.map_err(failure)? == CasResult::Done)
        })
    }
}

fn failure(error: store::Error) -> Status {
    protocol::client::failing(format!("the site's storage is unavailable: {}", error.summary()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn swap_requires_the_expected_content() {
        let dir = tempfile::tempdir().unwrap();
        let store: &dyn SiteStore = &Store::open(&format!("file://{}", dir.path().display())).unwrap();
        assert!(!store.compare_and_swap("k", Some(b"0"), b"1".to_vec()).await.unwrap());
        assert!(store.compare_and_swap("k", None, b"1".to_vec()).await.unwrap());
        assert!(!store.compare_and_swap("k", None, b"2".to_vec()).await.unwrap());
        assert!(store.compare_and_swap("k", Some(b"1"), b"3".to_vec()).await.unwrap());
        assert_eq!(store.get("k").await.unwrap().unwrap(), b"3");
    }
}

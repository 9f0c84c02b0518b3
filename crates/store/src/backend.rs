//! Opens a store on a backend that the caller implements.

use std::sync::Arc;

use object_store::ObjectStore;

use crate::{Store, store::Inner};

impl Store {
    /// Creates a store that is backed by `objects`, such as a simulated bucket. `url` serves only as the store's name.
    pub fn with_backend(url: &str, objects: Box<dyn ObjectStore>) -> Self {
        let (probe_passed, has_access) = Default::default();
        let inner = Inner {
            url: url.to_owned(),
            objects,
            dirs: None,
            server: None,
            pager: None,
            lifecycle: None,
            probe_passed,
            has_access,
        };
        Self { inner: Arc::new(inner), probes_before_write: false, marker: None }
    }
}

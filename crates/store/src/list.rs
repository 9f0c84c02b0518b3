//! Lists and removes objects.

use std::{fmt, io};

use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use object_store::{
    ObjectMeta, ObjectStore as _, ObjectStoreExt as _,
    list::{PaginatedListOptions, PaginatedListStore},
    path::Path,
};

use crate::{
    Error, Store, key_escaping,
    store::{local_error, parse_key},
};

/// An object's key and size.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedObject {
    pub key: String,
    pub bytes: u64,
}

/// An object's key, size and modification time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectInfo {
    pub key: String,
    pub bytes: u64,
    /// The modification time in milliseconds since the Unix epoch, by the storage's clock, or 0 if unknown.
    pub written_at_ms: u64,
}

impl ObjectInfo {
    fn from_meta(object: &ObjectMeta) -> Self {
        let written_at_ms = u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0);
        Self { key: object.location.to_string(), bytes: object.size, written_at_ms }
    }
}

/// A client for single pages of a bucket's listing.
pub(crate) struct Pager {
    pub(crate) bucket: Box<dyn PaginatedListStore>,
    pub(crate) prefix: Path,
}

impl fmt::Debug for Pager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pager").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl Store {
    /// Requests one page of at most `max_keys` objects, to test a server's pagination. Returns their keys in the bucket,
    /// and the token of the next page. Fails for a directory.
    pub async fn list_page(
        &self,
        token: Option<String>,
        max_keys: usize,
    ) -> Result<(Vec<String>, Option<String>), Error> {
        let to_error = |source| Error::List { prefix: String::new(), source: Box::new(source) };
        let Pager { bucket, prefix } = self.pager().map_err(to_error)?;
        let prefix = (!prefix.as_ref().is_empty()).then(|| format!("{prefix}/"));
        let options = PaginatedListOptions { max_keys: Some(max_keys), page_token: token, ..Default::default() };
        let page = bucket.list_paginated(prefix.as_deref(), options).await.map_err(to_error)?;
        let keys = page.result.objects.iter().map(|object| key_escaping::unescape(object.location.as_ref()));
        Ok((keys.collect(), page.page_token))
    }

    /// Returns the keys of the objects and directories in `dir`, which is empty or ends with a slash, as do the keys of
    /// directories. Requests no further page once it has `limit` keys. Fails unless the storage is a bucket.
    pub async fn children(&self, dir: &str, limit: usize) -> Result<Vec<String>, Error> {
        let to_error = |source| Error::List { prefix: dir.to_owned(), source: Box::new(source) };
        let Pager { bucket, prefix } = self.pager().map_err(to_error)?;
        let root = if prefix.as_ref().is_empty() { String::new() } else { format!("{prefix}/") };
        let prefix = Some(format!("{root}{dir}")).filter(|prefix| !prefix.is_empty());
        let (mut keys, mut page_token) = (Vec::new(), None);
        loop {
            let options = PaginatedListOptions { delimiter: Some("/".into()), page_token, ..Default::default() };
            let page = bucket.list_paginated(prefix.as_deref(), options).await.map_err(to_error)?;
            let files = page.result.objects.iter().map(|object| key_escaping::unescape(object.location.as_ref()));
            for key in page.result.common_prefixes.iter().map(|path| format!("{path}/")).chain(files) {
                // A directory's placeholder has the directory's own key.
                keys.extend(key.strip_prefix(&root).filter(|key| key.len() > dir.len()).map(str::to_owned));
            }
            page_token = page.page_token;
            if page_token.is_none() || keys.len() >= limit {
                return Ok(keys);
            }
        }
    }

    fn pager(&self) -> Result<&Pager, object_store::Error> {
        let unsupported = || object_store::Error::NotSupported { source: "only buckets have pages".into() };
        self.inner.pager.as_ref().ok_or_else(unsupported)
    }

    /// Streams all objects under `dir`.
    pub fn list_with_times(&self, dir: &str) -> BoxStream<'static, Result<ObjectInfo, Error>> {
        let prefix = dir.to_owned();
        let to_error = move |source| Error::List { prefix: prefix.clone(), source: Box::new(source) };
        match parse_key(dir) {
            Ok(path) => self
                .inner
                .objects
                .list(Some(&path))
                .map_ok(|object| ObjectInfo::from_meta(&object))
                .map_err(to_error)
                .boxed(),
            Err(source) => stream::iter([Err(to_error(source))]).boxed(),
        }
    }

    /// Returns an object's current metadata, or `None` if it does not exist.
    ///
    /// Some servers truncate the time to seconds here, but not in [`Store::list_with_times`].
    pub async fn stat(&self, key: &str) -> Result<Option<ObjectInfo>, Error> {
        let to_error = |source| Error::Get { key: key.to_owned(), source: Box::new(source) };
        match self.inner.objects.head(&parse_key(key).map_err(to_error)?).await {
            Ok(object) => Ok(Some(ObjectInfo::from_meta(&object))),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(source) => Err(to_error(source)),
        }
    }

    /// Returns the sorted names of the immediate subdirectories of `dir`.
    pub async fn list_dirs(&self, dir: &str) -> Result<Vec<String>, Error> {
        let to_error = |source| Error::List { prefix: dir.to_owned(), source: Box::new(source) };
        let path = parse_key(dir).map_err(to_error)?;
        let listed = self.inner.objects.list_with_delimiter(Some(&path)).await.map_err(to_error)?;
        let names = listed.common_prefixes.iter().filter_map(|path| path.filename());
        let mut names: Vec<_> = names.map(str::to_owned).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Returns all objects under `dir`, sorted by key.
    pub async fn list(&self, dir: &str) -> Result<Vec<ListedObject>, Error> {
        let to_error = |source| Error::List { prefix: dir.to_owned(), source: Box::new(source) };
        let path = parse_key(dir).map_err(to_error)?;
        let objects = self.inner.objects.list(Some(&path));
        let listed = objects.map_ok(|object| ListedObject { key: object.location.to_string(), bytes: object.size });
        let mut listed: Vec<_> = listed.try_collect().await.map_err(to_error)?;
        if listed.is_empty() {
            self.ensure_marker().await?;
        }
        listed.sort_unstable();
        Ok(listed)
    }

    /// Returns the top-level objects, sorted by key.
    pub async fn list_root(&self) -> Result<Vec<ListedObject>, Error> {
        let to_error = |source| Error::List { prefix: String::new(), source: Box::new(source) };
        let listed = self.inner.objects.list_with_delimiter(None).await.map_err(to_error)?;
        let objects = listed.objects.into_iter();
        let mut listed: Vec<_> =
            objects.map(|object| ListedObject { key: object.location.to_string(), bytes: object.size }).collect();
        listed.sort_unstable();
        Ok(listed)
    }

    /// Returns all objects, sorted by key, except for the empty directory placeholders in a bucket.
    pub async fn list_all(&self) -> Result<Vec<ListedObject>, Error> {
        let to_error = |source| Error::List { prefix: String::new(), source: Box::new(source) };
        let objects = self.inner.objects.list(None);
        let listed = objects.map_ok(|object| ListedObject { key: object.location.to_string(), bytes: object.size });
        let mut listed: Vec<_> = listed.try_collect().await.map_err(to_error)?;
        listed.retain(|object| object.bytes > 0 || self.is_local() || !key_escaping::is_dir_placeholder(&object.key));
        listed.sort_unstable();
        Ok(listed)
    }

    /// Removes one object. Succeeds if it does not exist.
    pub async fn remove(&self, key: &str) -> Result<(), Error> {
        let to_error = |source| Error::Remove { key: key.to_owned(), source: Box::new(source) };
        let path = parse_key(key).map_err(to_error)?;
        self.ensure_marker().await?;
        match self.inner.objects.delete(&path).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => {}
            Err(source) => return Err(to_error(source)),
        }
        if let Some(lock) = self.local_path(key).as_deref().map(crate::cas::lock_path) {
            // Only objects that were swapped have a lock file.
            drop(tokio::task::spawn_blocking(move || std::fs::remove_file(lock)).await);
        }
        Ok(())
    }

    /// Removes all objects under `dir`, for example after an unfinished write.
    pub async fn remove_dir(&self, dir: &str) -> Result<(), Error> {
        self.ensure_marker().await?;
        if let Some(local) = self.local_path(dir) {
            let removed = tokio::task::spawn_blocking(move || std::fs::remove_dir_all(local)).await;
            return match removed.map_err(io::Error::other).flatten() {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    Err(Error::Remove { key: dir.to_owned(), source: Box::new(local_error(error)) })
                }
                _ => Ok(()),
            };
        }
        for object in self.list(dir).await? {
            match self.inner.objects.delete(&Path::from(object.key.as_str())).await {
                Ok(()) | Err(object_store::Error::NotFound { .. }) => {}
                Err(source) => return Err(Error::Remove { key: object.key, source: Box::new(source) }),
            }
        }
        Ok(())
    }
}

//! Lists users' objects starting at a given key, and looks up individual objects.

use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use object_store::{ObjectMeta, ObjectStore as _, ObjectStoreExt as _, path::Path};

use crate::{Entry, Error, Store, Version, entries::entry, key_escaping, version::is_strong};

impl Store {
    /// Like [`Store::entries`], but asks the server to skip the keys before `start`. Some of those keys may still
    /// appear.
    ///
    /// Keys arrive in the server's order. That is byte order on S3, Google Cloud Storage and Azure, but not on S3
    /// Express or in Azure's hierarchical namespaces.
    pub fn entries_from(&self, start: &[u8]) -> BoxStream<'static, Result<Entry, Error>> {
        self.entries_after(&offset_before(start))
    }

    /// Like [`Store::entries`], but asks the server to skip the keys up to and including `offset`, in the server's
    /// order. An offset that is not a [valid offset](valid_offset) skips nothing.
    pub fn entries_after(&self, offset: &str) -> BoxStream<'static, Result<Entry, Error>> {
        let Some(offset) = parse_offset(offset) else { return self.entries() };
        let to_error = |source| Error::List { prefix: String::new(), source: Box::new(source) };
        let is_local = self.is_local();
        let listed = self.inner.objects.list_with_offset(None, &offset);
        listed.map(move |listed| listed.map(|object| entry(&object, is_local)).map_err(to_error)).boxed()
    }

    /// Like [`Store::entries`], but only for the keys that start with `prefix`, which is empty or ends with a slash.
    pub fn entries_under(&self, prefix: &str) -> BoxStream<'static, Result<Entry, Error>> {
        // A prefix such as `a//b/` cannot be sent, so list the closest ancestor that can, and filter its keys.
        let dir = prefix.rmatch_indices('/').find_map(|(at, _)| parse_offset(&prefix[..at]));
        let (prefix, is_local) = (prefix.to_owned(), self.is_local());
        let keep = move |listed: object_store::Result<ObjectMeta>| match listed {
            Ok(object) => Some(entry(&object, is_local)).filter(|entry| entry.key.starts_with(&prefix)).map(Ok),
            Err(source) => Some(Err(Error::List { prefix: prefix.clone(), source: Box::new(source) })),
        };
        self.inner.objects.list(dir.as_ref()).map(keep).filter_map(std::future::ready).boxed()
    }

    /// Returns the first object at or after `start`.
    pub async fn first_entry_from(&self, start: &[u8]) -> Result<Option<Entry>, Error> {
        let mut entries = self.entries_from(start);
        while let Some(entry) = entries.try_next().await? {
            if entry.key.as_bytes() >= start {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    /// Returns what a listing says about one object, or `None` if it does not show the object. Costs one page of a
    /// listing, and requires that the server lists in byte order.
    pub async fn listed_version(&self, key: &str) -> Result<Option<Version>, Error> {
        let mut listed = match parse_offset(&offset_before(key.as_bytes())) {
            Some(offset) => self.inner.objects.list_with_offset(None, &offset),
            None => self.inner.objects.list(None),
        };
        let to_error = |source| Error::List { prefix: String::new(), source: Box::new(source) };
        while let Some(object) = listed.try_next().await.map_err(to_error)? {
            let found = entry(&object, self.is_local()).key;
            if found.as_str() >= key {
                return Ok((found == key).then(|| Version::of(&object)));
            }
        }
        Ok(None)
    }

    /// Returns the listing entry for one object, or `None` if the object or the bucket does not exist. Usually costs
    /// one `HEAD` request.
    pub async fn entry(&self, key: &str) -> Result<Option<Entry>, Error> {
        let is_local = self.is_local();
        let name = if is_local { key.to_owned() } else { key_escaping::escape(key) };
        let Ok(path) = Path::parse(name) else { return Ok(None) };
        match self.inner.objects.head(&path).await {
            Ok(found) if found.e_tag.as_ref().is_some_and(|etag| is_strong(etag)) => {
                Ok(Some(Entry { key: key.to_owned(), ..entry(&found, is_local) }))
            }
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            // Fall back to a listing. `HEAD` fails for some objects that can be listed, such as those encrypted with a
            // customer's key. Without a strong ETag, a `HEAD` response may also differ from the listing.
            Ok(_) | Err(_) => Ok(self.first_entry_from(key.as_bytes()).await?.filter(|first| first.key == key)),
        }
    }
}

/// Returns a listing offset that sorts shortly before `start` in byte order, or an empty string if there is none.
/// Servers list only the keys *after* the offset, so using `start` itself would skip that key.
pub fn offset_before(start: &[u8]) -> String {
    let text = utf8_prefix(start);
    let offset = text.char_indices().rev().find_map(|(at, last)| {
        // Decrement the last character. If that makes the path invalid, for example with a double slash, decrement it
        // once more.
        let lower = (1..=2).filter_map(|step| char::from_u32(u32::from(last).checked_sub(step)?));
        lower.map(|lower| format!("{}{lower}\u{fffd}", &text[..at])).find(|name| parse_offset(name).is_some())
    });
    offset.unwrap_or_default()
}

/// Returns the longest prefix of `key` that can be sent as a listing offset. It may be empty.
pub fn valid_offset(key: &[u8]) -> &str {
    let text = utf8_prefix(key);
    let mut prefixes = text.char_indices().rev().map(|(at, last)| &text[..at + last.len_utf8()]);
    prefixes.find(|prefix| parse_offset(prefix).is_some()).unwrap_or_default()
}

fn parse_offset(name: &str) -> Option<Path> {
    Path::parse(name).ok().filter(|path| !name.is_empty() && path.as_ref() == name)
}

fn utf8_prefix(bytes: &[u8]) -> &str {
    bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_is_valid_and_sorts_just_before_the_start() {
        for (start, expected) in [
            (&b"dir/b"[..], Some("dir/a\u{fffd}")),
            (b"dir0", Some("dir/\u{fffd}")),
            (b"dir/0", Some("dir/.\u{fffd}")),
            (b"0", Some(".\u{fffd}")),
            (b"dir/", Some("dir.\u{fffd}")),
            (b"a//b", Some("a/.\u{fffd}")),
            (b"b\n", Some("a\u{fffd}")),
            (b"b\xff", Some("a\u{fffd}")),
            (b" ", None),
            (b"", None),
        ] {
            let offset = Some(offset_before(start)).filter(|offset| !offset.is_empty());
            assert_eq!(offset.as_deref(), expected, "{start:?}");
            assert!(offset.is_none_or(|offset| offset.as_bytes() < start));
        }
    }
}

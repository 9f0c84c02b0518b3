//! Parses the URL of an object or a prefix.

use std::{
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::cloud::{CLOUDS, Cloud};
use crate::{commands::scan::escaped, report::UsageError};

/// The characters that a URL parser would decode, remove or treat as the end of the path.
const RESERVED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'#').add(b'?');

/// A URL such as `s3://bucket/key`.
///
/// The key is literal, as in results and in the providers' command-line tools, so `%`, `#` and `?` have no special
/// meaning.
#[derive(Debug)]
pub(in crate::commands::scan) struct ObjectUrl {
    pub(super) cloud: &'static Cloud,
    /// The URL of the bucket, without a trailing slash.
    pub(super) bucket: String,
    pub(super) key: String,
}

impl ObjectUrl {
    /// Parses a target of a scan. Returns `None` if it is a local path.
    pub(in crate::commands::scan) fn parse(target: &Path) -> Option<Result<Self, UsageError>> {
        let (cloud, rest) = CLOUDS.iter().find_map(|cloud| {
            let (scheme, rest) = target.as_os_str().as_bytes().split_at_checked(cloud.scheme.len())?;
            scheme.eq_ignore_ascii_case(cloud.scheme.as_bytes()).then_some((cloud, rest))
        })?;
        Some(Self::new(cloud, rest).map_err(|reason| UsageError(format!("invalid URL {}: {reason}", escaped(target)))))
    }

    fn new(cloud: &'static Cloud, rest: &[u8]) -> Result<Self, String> {
        let rest = str::from_utf8(rest).map_err(|_| "it is not UTF-8")?;
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty() || !bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._@$".contains(&byte)) {
            return Err(format!("expected {}BUCKET/PREFIX", cloud.scheme));
        }
        if !is_addressable(key) {
            return Err("a key must not have '.' or '..' as a component".to_owned());
        }
        Ok(Self { cloud, bucket: format!("{}{bucket}", cloud.scheme), key: key.to_owned() })
    }

    /// Returns whether the URL may name an object. A bucket, or a URL with a trailing slash, names only a prefix.
    pub(super) fn may_be_object(&self) -> bool {
        !self.key.is_empty() && !self.key.ends_with('/')
    }

    /// Returns the prefix of the keys below the URL. It is empty or ends with a slash.
    pub(super) fn prefix(&self) -> String {
        if self.may_be_object() { format!("{}/", self.key) } else { self.key.clone() }
    }

    /// Returns the part of a listed key that `--include` and `--exclude` match: the path below the prefix, or the name
    /// of the object that the URL names.
    pub(super) fn relative<'k>(&self, key: &'k str) -> &'k str {
        match key.strip_prefix(self.key.as_str()) {
            Some(below) if !self.may_be_object() => below,
            below => below.and_then(|below| below.strip_prefix('/')).or_else(|| key.rsplit('/').next()).unwrap_or(key),
        }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.path_of(&self.key)
    }

    /// Returns the URL of an object in the same bucket, as results show it and rules see it.
    pub(super) fn path_of(&self, key: &str) -> PathBuf {
        format!("{}/{key}", self.bucket).into()
    }

    /// Returns the URL with percent-encoding, which the location of a corpus needs.
    pub(super) fn to_corpus_url(&self) -> String {
        format!("{}/{}", self.bucket, utf8_percent_encode(&self.key, RESERVED))
    }
}

/// Returns whether a request can name the key. HTTP clients resolve `.` and `..`, and would read another object.
pub(super) fn is_addressable(key: &str) -> bool {
    !key.split('/').any(|component| matches!(component, "." | ".."))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> ObjectUrl {
        ObjectUrl::parse(Path::new(text)).unwrap().unwrap()
    }

    #[test]
    fn keys_are_literal() {
        let url = parse("S3://samples/a b/%20#?");
        assert_eq!((url.bucket.as_str(), url.key.as_str()), ("s3://samples", "a b/%20#?"));
        assert_eq!(url.to_corpus_url(), "s3://samples/a%20b/%2520%23%3F");
        assert_eq!(parse("az://in@acme.blob.core.windows.net").bucket, "az://in@acme.blob.core.windows.net");
    }

    #[test]
    fn rejects_invalid_urls_and_ignores_paths() {
        for invalid in ["s3://", "gs:///key", "s3://a?b/key", "s3://samples/a/../b"] {
            assert!(ObjectUrl::parse(Path::new(invalid)).unwrap().is_err(), "{invalid}");
        }
        for path in ["s3", "s3:/samples", "./s3://samples"] {
            assert!(ObjectUrl::parse(Path::new(path)).is_none(), "{path}");
        }
    }

    #[test]
    fn patterns_match_below_the_prefix_or_the_name() {
        for (url, prefix, relative) in [
            ("gs://b", "", "in/sub/a"),
            ("gs://b/", "", "in/sub/a"),
            ("gs://b/in", "in/", "sub/a"),
            ("gs://b/in/", "in/", "sub/a"),
            ("gs://b/in/sub/a", "in/sub/a/", "a"),
        ] {
            assert_eq!((parse(url).prefix().as_str(), parse(url).relative("in/sub/a")), (prefix, relative), "{url}");
        }
    }
}

//! Normalizes bucket URLs, so that all spellings of a location select the same profile.

use object_store::{ObjectStoreScheme, path::Path};
use percent_encoding::percent_decode_str;
use url::Url;

use crate::key_escaping;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cloud {
    Amazon,
    Google,
    Azure,
}

/// A key prefix in a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) cloud: Cloud,
    /// The scope in which the bucket's name is unique: an Azure storage account, or the host name of Cloudflare R2 or
    /// Microsoft Fabric. Empty for S3 and Google.
    pub(super) account: String,
    bucket: String,
    pub(super) path: Path,
}

impl Location {
    /// Parses a URL as `object_store` does. `azure_account` applies to Azure URLs that name only a container.
    pub(super) fn parse(url: &Url, azure_account: &str) -> Option<Self> {
        let (scheme, path) = ObjectStoreScheme::parse(url).ok()?;
        let host = url.host_str()?;
        let (cloud, (account, bucket)) = match scheme {
            ObjectStoreScheme::AmazonS3 => (Cloud::Amazon, amazon_bucket(url, host)?),
            ObjectStoreScheme::GoogleCloudStorage => (Cloud::Google, ("", host)),
            ObjectStoreScheme::MicrosoftAzure => (Cloud::Azure, azure_container(url, host, azure_account)?),
            _ => return None,
        };
        let bucket = percent_decode_str(bucket).decode_utf8().ok()?.to_ascii_lowercase();
        let is_name = bucket.bytes().any(|byte| byte.is_ascii_alphanumeric())
            && bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._$".contains(&byte));
        // Requests unescape their path, which could turn a segment into `..` or into another profile's prefix.
        let is_literal = key_escaping::unescape(path.as_ref()) == path.as_ref();
        (is_name && is_literal).then(|| Self { cloud, account: account.to_ascii_lowercase(), bucket, path })
    }

    /// Returns whether `other` is this location or below it. Only whole path segments match.
    pub(super) fn contains(&self, other: &Self) -> bool {
        (self.cloud, &self.account, &self.bucket) == (other.cloud, &other.account, &other.bucket)
            && other.path.prefix_matches(&self.path)
    }
}

fn amazon_bucket<'u>(url: &'u Url, host: &'u str) -> Option<(&'u str, &'u str)> {
    if url.scheme() != "https" {
        return Some(("", host));
    }
    match host.splitn(4, '.').collect::<Vec<_>>()[..] {
        _ if !host.ends_with(".amazonaws.com") => Some((host, url.path_segments()?.next()?)),
        ["s3", _, "amazonaws", "com"] | ["s3", "dualstack", ..] => Some(("", url.path_segments()?.next()?)),
        [bucket, "s3", ..] => Some(("", bucket)),
        _ => None,
    }
}

fn azure_container<'u>(url: &'u Url, host: &'u str, default_account: &'u str) -> Option<(&'u str, &'u str)> {
    let domains = [".blob.core.windows.net", ".dfs.core.windows.net"];
    let account = domains.into_iter().find_map(|domain| host.strip_suffix(domain)).unwrap_or(host);
    match url.scheme() {
        "https" => Some((account, url.path_segments()?.next()?)),
        "az" | "abfs" | "abfss" if !url.username().is_empty() => Some((account, url.username())),
        _ => Some((default_account, host)),
    }
}

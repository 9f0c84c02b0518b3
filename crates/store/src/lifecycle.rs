//! Reads the lifecycle rules of an S3 bucket, to find out whether old versions expire.

use std::time::Duration;

use object_store::{
    ClientOptions,
    aws::{AmazonS3, AmazonS3ConfigKey},
    client::{HttpRequest, HttpRequestBody},
    path::Path,
    signer::{Method, SignedUrlOptions, Signer as _},
};
use serde::Deserialize;
use tokio::time::timeout;

use crate::{Store, http_client, s3_config};

const TIMEOUT: Duration = Duration::from_secs(2);
/// Validity of the request's signature. It matches the clock skew that S3 allows for other requests.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(15 * 60);

/// Sends `GetBucketLifecycleConfiguration`, which `object_store` can only sign.
#[derive(Debug)]
pub(crate) struct LifecycleClient {
    bucket: AmazonS3,
    options: ClientOptions,
}

impl LifecycleClient {
    /// Creates a client with the HTTP settings that `bucket` got from `variables`.
    pub(crate) fn new(bucket: AmazonS3, variables: &[(String, String)]) -> Result<Self, object_store::Error> {
        let mut options = s3_config::client_options(variables)?;
        for (name, value) in variables {
            let name = name.to_ascii_lowercase();
            if name.starts_with("aws_")
                && let Ok(AmazonS3ConfigKey::Client(key)) = name.parse()
            {
                options = options.with_config(key, value);
            }
        }
        Ok(Self { bucket, options })
    }

    /// Returns the body of the response, whatever its status. Errors are dropped, because they may quote the signature.
    async fn fetch(&self) -> Option<String> {
        let query = SignedUrlOptions::new().with_query([("lifecycle", "")]);
        let url = self.bucket.signed_url_opts(Method::GET, &Path::default(), SIGNATURE_LIFETIME, &query).await.ok()?;
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.uri_mut() = url.as_str().parse().ok()?;
        // The client belongs to no store, so that its request is not reported as a pending read.
        let response = http_client::connect(&self.options, "").ok()?.execute(request).await.ok()?;
        let body = response.into_body().bytes().await.ok()?;
        Some(String::from_utf8_lossy(&body).into_owned())
    }
}

impl Store {
    /// Returns whether a lifecycle rule of the bucket removes the old versions of a small, untagged object.
    ///
    /// Returns `None` unless this is an S3 bucket whose rules can be read within 2 s.
    pub async fn expires_old_versions(&self, key: &str) -> Option<bool> {
        let response = timeout(TIMEOUT, self.inner.lifecycle.as_ref()?.fetch()).await.ok()??;
        let prefix = &self.inner.pager.as_ref()?.prefix;
        let key = if prefix.as_ref().is_empty() { key.to_owned() } else { format!("{prefix}/{key}") };
        has_expiration(&response, &key)
    }
}

#[derive(Deserialize)]
struct Configuration {
    #[serde(rename = "Rule", default)]
    rules: Vec<Rule>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Rule {
    /// Google's rules have another form, and fail to parse because they lack this.
    status: String,
    /// The deprecated form of a filter.
    #[serde(default)]
    prefix: String,
    #[serde(default)]
    filter: Filter,
    #[serde(default)]
    noncurrent_version_expiration: Expiration,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Filter {
    prefix: String,
    tag: Vec<Tag>,
    object_size_greater_than: u64,
    and: Option<Box<Filter>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Tag {
    key: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Expiration {
    noncurrent_days: u32,
    newer_noncurrent_versions: u32,
}

impl Rule {
    fn expires(&self, key: &str) -> bool {
        let Expiration { noncurrent_days, newer_noncurrent_versions } = self.noncurrent_version_expiration;
        let has_limit = noncurrent_days > 0 || newer_noncurrent_versions > 0;
        has_limit && self.status == "Enabled" && key.starts_with(&self.prefix) && self.filter.matches(key)
    }
}

impl Filter {
    fn matches(&self, key: &str) -> bool {
        key.starts_with(&self.prefix)
            && self.tag.iter().all(|tag| tag.key.is_empty())
            && self.object_size_greater_than == 0
            && self.and.as_ref().is_none_or(|and| and.matches(key))
    }
}

/// Returns whether a `response` has a rule that removes the old versions of `key`, or `None` if it does not tell.
fn has_expiration(response: &str, key: &str) -> Option<bool> {
    if response.contains("<Code>NoSuchLifecycleConfiguration</Code>") {
        return Some(false);
    }
    // A server without lifecycle rules may ignore the parameter, and send a listing.
    if !response.contains("<LifecycleConfiguration") {
        return None;
    }
    let configuration: Configuration = quick_xml::de::from_str(response).ok()?;
    Some(configuration.rules.iter().any(|rule| rule.expires(key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "state/clusters/main";
    const ENABLED: &str = "<Status>Enabled</Status>";
    const EXPIRES: &str =
        "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>";

    fn expires(rule: &str) -> Option<bool> {
        let other = format!("<Rule><ID>logs</ID>{ENABLED}<Prefix>logs/</Prefix>{EXPIRES}</Rule>");
        has_expiration(&format!("<LifecycleConfiguration>{other}<Rule>{rule}</Rule></LifecycleConfiguration>"), KEY)
    }

    #[test]
    fn rule_counts_only_if_its_filter_matches() {
        for (filter, expected) in [
            ("", true),
            ("<Filter/>", true),
            ("<Filter><Prefix></Prefix></Filter>", true),
            ("<Filter><Prefix>state/</Prefix></Filter>", true),
            ("<Filter><And><Prefix>st</Prefix><ObjectSizeLessThan>999</ObjectSizeLessThan></And></Filter>", true),
            ("<Filter><Prefix>state/findings/</Prefix></Filter>", false),
            ("<Filter><And><Prefix>st</Prefix><Tag><Key>a</Key><Value>b</Value></Tag></And></Filter>", false),
            ("<Filter><ObjectSizeGreaterThan>4096</ObjectSizeGreaterThan></Filter>", false),
        ] {
            assert_eq!(expires(&format!("{ENABLED}{filter}{EXPIRES}")), Some(expected), "{filter}");
        }
    }

    #[test]
    fn rule_must_be_enabled_and_expire_old_versions() {
        assert_eq!(expires(&format!("<Status>Disabled</Status>{EXPIRES}")), Some(false));
        assert_eq!(expires(&format!("{ENABLED}<Expiration><Days>1</Days></Expiration>")), Some(false));
    }

    #[test]
    fn only_a_clear_response_shows_that_there_is_no_rule() {
        assert_eq!(has_expiration("<Error><Code>NoSuchLifecycleConfiguration</Code></Error>", KEY), Some(false));
        assert_eq!(has_expiration("<Error><Code>AccessDenied</Code></Error>", KEY), None);
        assert_eq!(has_expiration("<ListBucketResult></ListBucketResult>", KEY), None);
        assert_eq!(expires("<Action><Delete/></Action><Condition><IsLive>false</IsLive></Condition>"), None);
    }
}

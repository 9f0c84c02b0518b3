//! Object storage locations and credentials.

use kube_derive::KubeSchema;
use serde::{Deserialize, Serialize};

use super::LocalRef;
use crate::schemas;

/// An object storage location and its credentials.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.endpoint) || !self.endpoint.startsWith('http://') || (has(self.allowHttp) && self.allowHttp)", "endpoint is unencrypted (http://); use https://, or set allowHttp: true"))]
#[x_kube(validation = ("self.url.startsWith('s3://') || !(has(self.endpoint) || has(self.region) || has(self.credentialsSecret))", "endpoint, region and credentialsSecret are for s3://; for gs:// and az://, pods authenticate as the ServiceAccount in spec.pods.serviceAccountName"))]
pub struct StorageLocation {
    /// Location: `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container@account.blob.core.windows.net/prefix`.
    /// For GCS and Azure, pods authenticate with their ServiceAccount (workload identity).
    #[schemars(length(max = 1024))]
    #[x_kube(validation = (schemas::IS_BUCKET, "url must be s3://bucket/prefix, gs://bucket/prefix or az://container@account.blob.core.windows.net/prefix; pods share no files, so file:// cannot work"))]
    pub url: String,
    /// Endpoint of an S3-compatible service, such as `https://s3.example.org`. Default: AWS.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    #[x_kube(validation = ("self.matches('^https?://[^/?#]+/?$')", "endpoint must be https://host or https://host:port, without a path"))]
    pub endpoint: Option<String>,
    /// AWS region.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub region: Option<String>,
    /// Allows an unencrypted `http://` endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow_http: Option<bool>,
    /// Secret with the keys `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. Default:
    /// pods authenticate with their ServiceAccount.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials_secret: Option<LocalRef>,
    /// Secret whose `ca.crt` key holds the endpoint's CA certificates in PEM format. Not needed for a publicly trusted
    /// CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_secret: Option<LocalRef>,
}

/// Object storage credentials, for URLs that are specified elsewhere.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.endpoint) || !self.endpoint.startsWith('http://') || (has(self.allowHttp) && self.allowHttp)", "endpoint is unencrypted (http://); use https://, or set allowHttp: true"))]
pub struct ObjectCredentials {
    /// Endpoint of an S3-compatible service, such as `https://s3.example.org`. Default: AWS.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    #[x_kube(validation = ("self.matches('^https?://[^/?#]+/?$')", "endpoint must be https://host or https://host:port, without a path"))]
    pub endpoint: Option<String>,
    /// AWS region.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub region: Option<String>,
    /// Allows an unencrypted `http://` endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow_http: Option<bool>,
    /// Secret with the keys `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials_secret: Option<LocalRef>,
    /// Secret whose `ca.crt` key holds the endpoint's CA certificates in PEM format. Not needed for a publicly trusted
    /// CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_secret: Option<LocalRef>,
}

impl StorageLocation {
    /// Returns the endpoint and credentials, without the URL.
    pub fn credentials(&self) -> ObjectCredentials {
        let Self { url: _, endpoint, region, allow_http, credentials_secret, ca_secret } = self.clone();
        ObjectCredentials { endpoint, region, allow_http, credentials_secret, ca_secret }
    }

    /// Copies the endpoint and credentials of `from`, if this location has only a URL and both URLs have the same
    /// scheme. Settings are never mixed, so credentials cannot reach an endpoint that they were not written for.
    pub fn inherit(&mut self, from: &Self) {
        let has_same_scheme = self.url.split(':').next() == from.url.split(':').next();
        if has_same_scheme && self.credentials() == ObjectCredentials::default() {
            *self = Self { url: std::mem::take(&mut self.url), ..from.clone() };
        }
    }

    /// Returns the URL with `path` appended.
    pub fn below(&self, path: &str) -> String {
        format!("{}/{path}", self.url.trim_end_matches('/'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bare_url_with_the_same_scheme_inherits() {
        let bare = |url: &str| StorageLocation { url: url.to_owned(), ..StorageLocation::default() };
        let complete = |url: &str| StorageLocation {
            url: url.to_owned(),
            endpoint: Some("http://s3.example.org".to_owned()),
            region: Some("eu".to_owned()),
            allow_http: Some(true),
            credentials_secret: Some(LocalRef { name: "keys".to_owned() }),
            ca_secret: Some(LocalRef { name: "ca".to_owned() }),
        };
        let inherited = |mut location: StorageLocation| {
            location.inherit(&complete("s3://state/main"));
            location
        };
        assert_eq!(inherited(bare("s3://facts/known")), complete("s3://facts/known"));
        assert_eq!(inherited(bare("gs://facts/known")), bare("gs://facts/known"));
        let regional = StorageLocation { region: Some("us".to_owned()), ..bare("s3://facts/known") };
        assert_eq!(inherited(regional.clone()), regional);
    }
}

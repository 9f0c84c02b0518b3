//! The S3 requests for tags. They use the destination's own client and credentials, and address buckets by path.

use std::sync::Arc;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use md5::{Digest as _, Md5};
use object_store::{
    aws::{AwsAuthorizer, AwsCredential},
    client::HttpRequest,
};
use outbound::{Client, Url};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use quick_xml::escape::escape;
use reqwest::{Method, header::HeaderValue};
use serde::{Deserialize, de::DeserializeOwned};
use store::Version;

use crate::{
    endpoint::Endpoint,
    response::{Attempt, Response},
};

/// The characters that Signature Version 4 encodes.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const RESERVED_IN_PATH: &AsciiSet = &RESERVED.remove(b'/');
/// The version ID of an object that was stored while versioning was off.
pub(super) const NULL_VERSION: &str = "null";
/// A version ID that no object has.
const NO_VERSION: &str = "00000000-0000-4000-8000-000000000000";
/// The errors with a status below 500 that concern every object.
const BUCKET_ERRORS: [&str; 9] = [
    "NoSuchBucket",
    "InvalidAccessKeyId",
    "SignatureDoesNotMatch",
    "AuthorizationHeaderMalformed",
    "RequestTimeTooSkewed",
    "ExpiredToken",
    "InvalidToken",
    "InvalidTokenId",
    "TokenRefreshRequired",
];

/// The location of a corpus on an S3 server.
pub(crate) struct Bucket<'a> {
    client: &'a Client,
    url: Url,
    credential: Arc<AwsCredential>,
    name: String,
    /// The start of the corpus's keys. It is empty or ends with a slash.
    prefix: Vec<u8>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("the server does not have this version; it was deleted, or the URL is not that of the corpus's server")]
    NotFound,
    /// The server responded with 403, which may or may not concern other objects.
    #[error("{0}")]
    Denied(String),
    /// The request failed for this object.
    #[error("{0}")]
    Refused(String),
    /// The request would fail for any object.
    #[error("{}", .0.message)]
    Unavailable(Attempt),
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Tag {
    pub(super) key: String,
    #[serde(default)]
    pub(super) value: String,
}

/// The documents in responses, named after their root elements.
#[derive(Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
enum Document {
    Tagging { tag_set: Option<TagSet> },
    VersioningConfiguration { status: Option<String> },
    Error { code: String },
}

#[derive(Default, Deserialize)]
struct TagSet {
    #[serde(default, rename = "Tag")]
    tags: Vec<Tag>,
}

impl<'a> Bucket<'a> {
    /// Locates the corpus at `corpus_url` on the destination's server, if that URL is approved. The error is a message
    /// for users.
    pub(crate) async fn open(endpoint: &'a Endpoint, corpus_url: &str) -> Result<Self, String> {
        outbound::check_location(endpoint.secrets.location.as_deref(), corpus_url)?;
        let corpus = Url::parse(corpus_url).ok().filter(|url| url.scheme() == "s3");
        let corpus = corpus.ok_or("only a corpus with an s3:// URL can be tagged; use verdict events instead")?;
        let credential = endpoint.s3_credential().await?;
        let mut prefix: Vec<_> = percent_decode_str(corpus.path().trim_matches('/')).collect();
        prefix.extend((!prefix.is_empty()).then_some(b'/'));
        Ok(Self {
            client: &endpoint.client,
            url: endpoint.secrets.url().map_err(|error| error.to_string())?,
            credential,
            name: corpus.host_str().unwrap_or_default().to_owned(),
            prefix,
        })
    }

    /// Checks that the bucket has versioning. Only a version ID keeps a tag off content that replaced the scanned one.
    pub(crate) async fn check_versioning(&self) -> Result<(), String> {
        let name = &self.name;
        let response = self.send(Method::GET, name.as_bytes(), "versioning=", String::new()).await;
        match parse(&response.map_err(|error| format!("failed to get the versioning of bucket {name}: {error}"))?) {
            Some(Document::VersioningConfiguration { status }) if status.as_deref() == Some("Enabled") => Ok(()),
            Some(Document::VersioningConfiguration { .. }) => Err(format!(
                "bucket {name} has no versioning, so a tag could land on content that was not scanned; \
                 turn versioning on"
            )),
            Some(_) | None => Err(not_s3().to_string()),
        }
    }

    /// Returns the tags of one version of an object. Fails if the server would apply them to another version.
    pub(super) async fn tags(&self, key: &[u8], version: &str) -> Result<Vec<Tag>, Error> {
        let response = self.tagging(Method::GET, key, version, String::new()).await?;
        if response.headers.get("x-amz-version-id").is_none_or(|id| id != version) {
            match self.tagging(Method::GET, key, NO_VERSION, String::new()).await {
                Ok(_) => return Err(unavailable("the server ignores version IDs in requests for tags; upgrade it")),
                Err(error @ Error::Unavailable(_)) => return Err(error),
                Err(Error::NotFound | Error::Denied(_) | Error::Refused(_)) => {}
            }
        }
        let Some(Document::Tagging { tag_set }) = parse(&response) else { return Err(not_s3()) };
        Ok(tag_set.unwrap_or_default().tags)
    }

    /// Replaces all tags of one version of an object.
    pub(super) async fn put_tags(&self, key: &[u8], version: &str, tags: &[Tag]) -> Result<(), Error> {
        self.tagging(Method::PUT, key, version, encode(tags)).await.map(drop)
    }

    /// Returns the metadata of an object's version `null`, or `None` if it has no such version.
    pub(super) async fn head_null_version(&self, key: &[u8]) -> Result<Option<Version>, Error> {
        let (path, query) = (self.path(key), format!("versionId={NULL_VERSION}"));
        let response = self.fetch(Method::HEAD, &path, &query, String::new()).await?;
        let header = |name: &str| response.headers.get(name).and_then(|value| value.to_str().ok());
        // The response has no body, and therefore no error code.
        match response.status.as_u16() {
            // MinIO omits the header for this version.
            200 if header("x-amz-version-id").is_none_or(|id| id == NULL_VERSION) => Ok(Some(Version {
                etag: header("etag").unwrap_or_default().to_owned(),
                bytes: header("content-length").and_then(|length| length.parse().ok()),
                modified_secs: header("last-modified")
                    .and_then(outbound::http_date)
                    .map_or(0, |at| (at.0 / 1000).cast_signed()),
                ..Version::default()
            })),
            200 | 404 => Ok(None),
            403 => Err(Error::Refused(
                "the object is older than versioning, and checking its ETag was denied; allow s3:GetObjectVersion \
                 for the version null"
                    .to_owned(),
            )),
            _ => Err(error_of(&response)),
        }
    }

    fn path(&self, key: &[u8]) -> Vec<u8> {
        [self.name.as_bytes(), b"/", &self.prefix, key].concat()
    }

    async fn tagging(&self, method: Method, key: &[u8], version: &str, body: String) -> Result<Response, Error> {
        let query = format!("tagging=&versionId={}", percent_encode(version.as_bytes(), RESERVED));
        self.send(method, &self.path(key), &query, body).await
    }

    async fn send(&self, method: Method, path: &[u8], query: &str, body: String) -> Result<Response, Error> {
        let response = self.fetch(method, path, query, body).await?;
        if response.status.is_success() { Ok(response) } else { Err(error_of(&response)) }
    }

    /// Signs and sends a request. Returns `Ok` even if the response has an error status.
    async fn fetch(&self, method: Method, path: &[u8], query: &str, body: String) -> Result<Response, Error> {
        let path = format!("/{}", percent_encode(path, RESERVED_IN_PATH));
        let mut signed = HttpRequest::new(body.clone().into());
        *signed.method_mut() = method.clone();
        *signed.uri_mut() = format!("{}{path}?{query}", outbound::origin(&self.url)).parse().map_err(unavailable)?;
        if !body.is_empty() {
            let checksum = HeaderValue::try_from(BASE64_STANDARD.encode(Md5::digest(&body))).map_err(unavailable)?;
            signed.headers_mut().insert("content-md5", checksum);
        }
        let region = outbound::s3_region(&self.url).unwrap_or_default();
        AwsAuthorizer::new(&self.credential, "s3", region).try_authorize(&mut signed, None).map_err(unavailable)?;
        let request = self.client.request(method, &path, query).headers(signed.into_parts().0.headers).body(body);
        Response::fetch(self.client, request).await.map_err(unavailable)
    }
}

fn encode(tags: &[Tag]) -> String {
    let element =
        |Tag { key, value }: &Tag| format!("<Tag><Key>{}</Key><Value>{}</Value></Tag>", escape(key), escape(value));
    let tags: String = tags.iter().map(element).collect();
    format!(r#"<Tagging xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><TagSet>{tags}</TagSet></Tagging>"#)
}

fn parse<T: DeserializeOwned>(response: &Response) -> Option<T> {
    quick_xml::de::from_reader(response.body.as_deref()?).ok()
}

fn error_of(response: &Response) -> Error {
    let code: String = match parse(response) {
        Some(Document::Error { code }) => code.chars().filter(char::is_ascii_alphanumeric).take(64).collect(),
        Some(_) | None => "no S3 error".to_owned(),
    };
    let advice = match response.status.as_u16() {
        401 | 403 => "; check the access key or role, its permissions and the bucket's policy",
        300..=399 | 404 => "; check the URL and its region",
        _ if code == "AuthorizationHeaderMalformed" => "; add the bucket's region to the URL, as ?region=NAME",
        _ => "",
    };
    let message = format!("the server responded with {} ({code}){advice}", response.status);
    match response.status.as_u16() {
        _ if matches!(code.as_str(), "NoSuchKey" | "NoSuchVersion") => Error::NotFound,
        403 if !BUCKET_ERRORS.contains(&code.as_str()) => Error::Denied(message),
        // S3 reports a damaged object as an internal error.
        400 | 405 | 409 | 500 if !BUCKET_ERRORS.contains(&code.as_str()) => Error::Refused(message),
        _ => Error::Unavailable(Attempt { message, ..response.attempt() }),
    }
}

fn not_s3() -> Error {
    unavailable("the server's response is not one of S3; check the URL")
}

fn unavailable(reason: impl ToString) -> Error {
    Error::Unavailable(Attempt::unavailable(reason.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags_of(xml: &str) -> Option<Vec<Tag>> {
        let Document::Tagging { tag_set } = quick_xml::de::from_str(xml).ok()? else { return None };
        Some(tag_set.unwrap_or_default().tags)
    }

    #[test]
    fn other_tags_keep_their_exact_text() {
        let tags = [("a<b>&", " 'x' "), ("größe", ""), ("blank", " ")]
            .map(|(key, value)| Tag { key: key.into(), value: value.into() });
        assert_eq!(tags_of(&encode(&tags)).unwrap(), tags);
    }

    #[test]
    fn expired_token_concerns_every_object() {
        let errors = [(400, "ExpiredToken"), (403, "InvalidTokenId"), (403, "AccessDenied")].map(|(status, code)| {
            let (status, body) =
                (reqwest::StatusCode::from_u16(status).unwrap(), format!("<Error><Code>{code}</Code></Error>"));
            error_of(&Response { status, headers: Default::default(), body: Some(body.into()) })
        });
        assert!(matches!(errors, [Error::Unavailable(_), Error::Unavailable(_), Error::Denied(_)]), "{errors:?}");
    }

    #[test]
    fn only_a_whole_tag_set_counts_as_empty() {
        assert_eq!(tags_of("<?xml version=\"1.0\"?>\n<Tagging>\n <TagSet/>\n</Tagging>"), Some(Vec::new()));
        assert_eq!(["", "<html></html>", "<Tagging><TagSet>"].map(tags_of), [None, None, None]);
    }
}

//! Configures the S3 client from the environment.
//!
//! Only variables that start with `AWS_` are used, so generic names such as `TOKEN` and `TIMEOUT` are ignored. Two
//! variables name files:
//!
//! - `AWS_CA_BUNDLE` holds CA certificates to trust in addition to the default roots.
//! - `AWS_CREDENTIALS_FOLDER` is a directory with one file per credential variable, as in a mounted Kubernetes Secret.
//!
//! The credential files are reloaded periodically, so keys can be rotated without a restart.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::future::BoxFuture;
use object_store::{
    Certificate, ClientOptions, CredentialProvider,
    aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential},
};
use tokio::time::Instant;
use types::Lock as _;
use url::Url;

use crate::http_client;

const CA_BUNDLE_VAR: &str = "AWS_CA_BUNDLE";
const CREDENTIALS_DIR_VAR: &str = "AWS_CREDENTIALS_FOLDER";
const KEY_ID_VAR: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY_VAR: &str = "AWS_SECRET_ACCESS_KEY";
const TOKEN_VAR: &str = "AWS_SESSION_TOKEN";

/// Minimum interval between reloads of the key files. Noticing a rotation this late is harmless, because old keys
/// normally stay valid for minutes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// Returns whether a variable supplies access keys.
pub(crate) fn supplies_keys(variable: &str) -> bool {
    [CREDENTIALS_DIR_VAR, KEY_ID_VAR].contains(&variable)
}

/// Returns a builder for the bucket's client, without an HTTP connector. Fails if the CA bundle is unusable.
pub(crate) fn builder(url: &Url, options: Vec<(String, String)>) -> Result<AmazonS3Builder, object_store::Error> {
    let files = path_option(&options, CREDENTIALS_DIR_VAR)
        .map(KeyFiles::new)
        .filter(|files| files.dir.join(KEY_ID_VAR).exists());
    let mut builder = AmazonS3Builder::new().with_url(url.to_string()).with_client_options(client_options(&options)?);
    for (name, value) in options {
        let name = name.to_ascii_lowercase();
        if name.starts_with("aws_")
            && let Ok(key) = name.parse()
        {
            builder = builder.with_config(key, value);
        }
    }
    let builder = configure_express(builder, url);
    Ok(match files {
        Some(files) => builder.with_credentials(Arc::new(files)),
        None => builder,
    })
}

/// Enables S3 Express sessions for a directory bucket, which is recognized by its name, and disables them for others.
///
/// With a custom endpoint, `AWS_S3_EXPRESS` decides for directory buckets, because sessions always come from Amazon.
fn configure_express(builder: AmazonS3Builder, url: &Url) -> AmazonS3Builder {
    let Some(bucket) = url.host_str().filter(|_| url.scheme() != "https") else { return builder };
    let is_directory_bucket = bucket.ends_with("--x-s3") || bucket.ends_with("--xa-s3");
    let endpoints = [AmazonS3ConfigKey::Endpoint, AmazonS3ConfigKey::S3Endpoint];
    let has_endpoint = endpoints.iter().any(|key| builder.get_config_value(key).is_some());
    if is_directory_bucket && has_endpoint { builder } else { builder.with_s3_express(is_directory_bucket) }
}

/// Returns the HTTP client options shared by all cloud providers.
pub(crate) fn client_options(options: &[(String, String)]) -> Result<ClientOptions, object_store::Error> {
    match path_option(options, CA_BUNDLE_VAR) {
        Some(file) => add_root_certificates(http_client::options(), &file)
            .map_err(|error| file_error(CA_BUNDLE_VAR, &file, error)),
        None => Ok(http_client::options()),
    }
}

fn path_option(options: &[(String, String)], wanted: &str) -> Option<PathBuf> {
    let mut matching = options.iter().filter(|(name, value)| name.eq_ignore_ascii_case(wanted) && !value.is_empty());
    matching.next().map(|(_, value)| PathBuf::from(value))
}

fn add_root_certificates(
    options: ClientOptions,
    file: &Path,
) -> Result<ClientOptions, Box<dyn std::error::Error + Send + Sync>> {
    let certificates = Certificate::from_pem_bundle(&types::text::to_utf8(&fs::read(file)?))?;
    if certificates.is_empty() {
        return Err("no PEM certificate found".into());
    }
    Ok(certificates.into_iter().fold(options, ClientOptions::with_root_certificate))
}

fn file_error(
    variable: &str,
    file: &Path,
    error: impl Into<Box<dyn std::error::Error + Send + Sync>>,
) -> object_store::Error {
    let message = format!("failed to load {} (set by {variable}): {}", file.display(), error.into());
    object_store::Error::Generic { store: "bucket", source: message.into() }
}

/// A credential provider that reads keys from files, which may be rotated at any time.
#[derive(Debug)]
struct KeyFiles {
    dir: PathBuf,
    cached: Mutex<Option<(Instant, Arc<AwsCredential>)>>,
}

impl KeyFiles {
    fn new(dir: PathBuf) -> Self {
        Self { dir, cached: Mutex::default() }
    }

    /// Returns the cached credentials, reloading them if they are stale. If the reload fails, keeps the previous ones.
    fn current(&self, now: Instant) -> Result<Arc<AwsCredential>, object_store::Error> {
        let mut cached = self.cached.locked();
        if let Some((_, credential)) =
            cached.as_ref().filter(|(at, _)| now.saturating_duration_since(*at) < RELOAD_INTERVAL)
        {
            return Ok(Arc::clone(credential));
        }
        let credential = match (self.read(), cached.take()) {
            (Ok(credential), _) => Arc::new(credential),
            (Err(_), Some((_, previous))) => previous,
            (Err(error), None) => return Err(file_error(CREDENTIALS_DIR_VAR, &self.dir, error)),
        };
        *cached = Some((now, Arc::clone(&credential)));
        Ok(credential)
    }

    fn read(&self) -> io::Result<AwsCredential> {
        // Kubernetes updates a Secret atomically by swapping a directory symlink. Resolve it once to read a consistent
        // set.
        let key = fs::canonicalize(self.dir.join(KEY_ID_VAR))?;
        let dir = key.parent().unwrap_or(&self.dir);
        let text = |name: &str| Ok::<_, io::Error>(types::text::decode(fs::read(dir.join(name))?)?.trim().to_owned());
        let token = match text(TOKEN_VAR) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            token => token.ok().filter(|token| !token.is_empty()),
        };
        Ok(AwsCredential { key_id: text(KEY_ID_VAR)?, secret_key: text(SECRET_KEY_VAR)?, token })
    }
}

impl CredentialProvider for KeyFiles {
    type Credential = AwsCredential;

    fn get_credential<'s, 'f>(&'s self) -> BoxFuture<'f, Result<Arc<AwsCredential>, object_store::Error>>
    where
        's: 'f,
        Self: 'f,
    {
        // Blocking is fine here: the 3 files are tiny, and Kubernetes keeps them in memory.
        Box::pin(std::future::ready(self.current(Instant::now())))
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn options(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn bucket_with(pairs: &[(&str, &str)]) -> Result<AmazonS3Builder, object_store::Error> {
        builder(&Url::parse("s3://bucket").unwrap(), options(pairs))
    }

    #[test]
    fn ignores_variables_without_the_aws_prefix() {
        let others = [("TOKEN", "theirs"), ("REGION", "theirs"), ("TIMEOUT", "soon"), ("ENDPOINT", "http://theirs")];
        let builder = bucket_with(&others).unwrap();
        for key in [AmazonS3ConfigKey::Token, AmazonS3ConfigKey::Region, AmazonS3ConfigKey::Endpoint] {
            assert_eq!(builder.get_config_value(&key), None);
        }
        let builder = bucket_with(&[("REGION", "theirs"), ("AWS_REGION", "eu-north-1")]).unwrap();
        assert_eq!(builder.get_config_value(&AmazonS3ConfigKey::Region).as_deref(), Some("eu-north-1"));
    }

    #[test]
    fn only_the_general_endpoint_variable_redirects_s3() {
        let endpoints = |variable: &str| {
            let builder = bucket_with(&[(variable, "https://sqs.invalid")]).unwrap();
            [AmazonS3ConfigKey::Endpoint, AmazonS3ConfigKey::S3Endpoint].map(|key| builder.get_config_value(&key))
        };
        assert_eq!(endpoints("AWS_ENDPOINT_URL_SQS"), [None, None]);
        assert_eq!(endpoints("AWS_ENDPOINT_URL"), [Some("https://sqs.invalid".to_owned()), None]);
    }

    #[test]
    fn s3_express_depends_on_the_bucket() {
        let is_express = |url: &str, pairs: &[(&str, &str)]| {
            let builder = builder(&Url::parse(url).unwrap(), options(pairs)).unwrap();
            builder.get_config_value(&AmazonS3ConfigKey::S3Express).unwrap() == "true"
        };
        let (directory, endpoint) = ("s3://fast--usw2-az1--x-s3/in", ("AWS_ENDPOINT", "https://s3.invalid"));
        assert!(is_express(directory, &[]));
        assert!(!is_express("s3://ordinary", &[("AWS_S3_EXPRESS", "true")]));
        assert!(!is_express(directory, &[endpoint]));
        assert!(is_express(directory, &[endpoint, ("AWS_S3_EXPRESS", "true")]));
    }

    #[test]
    fn invalid_ca_bundle_error_names_the_file() {
        let dir = TempDir::new().unwrap();
        let file = dir.path().join("ca.crt");
        let file = file.to_str().unwrap();
        for content in [None, Some("no certificate")] {
            if let Some(content) = content {
                fs::write(file, content).unwrap();
            }
            let error = bucket_with(&[(CA_BUNDLE_VAR, file)]).unwrap_err().to_string();
            assert!(error.contains(file) && error.contains(CA_BUNDLE_VAR), "{error}");
        }
    }

    /// Replaces all key files atomically, as Kubernetes does.
    fn write(dir: &Path, generation: &str, token: Option<&str>) {
        let data = dir.join(generation);
        fs::create_dir(&data).unwrap();
        fs::write(data.join(KEY_ID_VAR), format!("{generation}-id\n")).unwrap();
        fs::write(data.join(SECRET_KEY_VAR), format!("{generation}-secret")).unwrap();
        if let Some(token) = token {
            fs::write(data.join(TOKEN_VAR), token).unwrap();
        }
        std::os::unix::fs::symlink(generation, dir.join("next")).unwrap();
        fs::rename(dir.join("next"), dir.join("data")).unwrap();
    }

    #[test]
    fn reloads_rotated_keys() {
        let dir = TempDir::new().unwrap();
        write(dir.path(), "old", None);
        for name in [KEY_ID_VAR, SECRET_KEY_VAR, TOKEN_VAR] {
            std::os::unix::fs::symlink(format!("data/{name}"), dir.path().join(name)).unwrap();
        }
        let files = KeyFiles::new(dir.path().to_owned());
        let start = Instant::now();
        let keys = |intervals: u32| {
            let credential = files.current(start + RELOAD_INTERVAL * intervals).unwrap();
            (credential.key_id.clone(), credential.secret_key.clone(), credential.token.clone())
        };
        let expected = |name: &str, token: Option<&str>| {
            (format!("{name}-id"), format!("{name}-secret"), token.map(str::to_owned))
        };
        assert_eq!(keys(0), expected("old", None));
        write(dir.path(), "new", Some("token"));
        assert_eq!(keys(0), expected("old", None));
        assert_eq!(keys(1), expected("new", Some("token")));
        fs::remove_dir_all(dir.path().join("new")).unwrap();
        assert_eq!(keys(2), expected("new", Some("token")), "the previous keys are kept if reloading fails");
    }
}

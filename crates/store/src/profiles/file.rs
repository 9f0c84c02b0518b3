//! Parses and validates the file of storage profiles.

use std::path::{Path, PathBuf};

use serde::Deserialize;
use types::Tenant;
use url::Url;

use super::{
    Error, Profile, Rule, credentials,
    location::{Cloud, Location},
};
use crate::assume_role::Role;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    profiles: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    prefix: String,
    tenants: Vec<Tenant>,
    region: Option<String>,
    endpoint: Option<String>,
    #[serde(default)]
    allow_http: bool,
    ca_file: Option<PathBuf>,
    credentials_dir: Option<PathBuf>,
    #[serde(default)]
    worker_identity: bool,
    #[serde(default)]
    anonymous: bool,
    #[serde(default)]
    request_payer: bool,
    #[serde(default)]
    virtual_hosted: bool,
    role_arn: Option<String>,
    external_id: Option<String>,
    sts_endpoint: Option<String>,
    sqs_endpoint: Option<String>,
    azure_client_id: Option<String>,
    azure_tenant_id: Option<String>,
}

/// Parses the file's text, and reads the credentials that it names. Relative paths start at `dir`.
pub(super) fn parse(text: &str, dir: &Path, environment: &[(String, String)]) -> Result<Vec<Rule>, Error> {
    let document: Document = yaml_serde::from_str(text).map_err(|error| Error::Syntax(error.to_string()))?;
    let mut rules: Vec<Rule> = Vec::new();
    for entry in &document.profiles {
        let invalid = |reason| Error::Invalid { prefix: entry.prefix.clone(), reason };
        let rule = entry.to_rule(dir, environment).map_err(invalid)?;
        if let Some(other) = rules.iter().find(|other| other.location == rule.location) {
            return Err(invalid(format!("{} is the same location; list all tenants in one profile", other.prefix)));
        }
        rules.push(rule);
    }
    Ok(rules)
}

impl Entry {
    fn to_rule(&self, dir: &Path, environment: &[(String, String)]) -> Result<Rule, String> {
        let (prefix, location) = parse_prefix(&self.prefix).ok_or(
            "prefix must be s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER@ACCOUNT.blob.core.windows.net/PATH, \
             without wildcards; the path is optional",
        )?;
        let cloud = location.cloud;
        self.check_fields_apply(cloud)?;
        self.check_identity()?;
        self.check_addresses(cloud)?;
        let endpoint = self.bucket_endpoint(&prefix)?;
        let credentials_dir = self.credentials_dir.as_ref().map(|path| dir.join(path));
        let identity = match &credentials_dir {
            Some(dir) => credentials::read(cloud, dir, self.azure_client_id.is_some()),
            None if self.anonymous => Ok(vec![credentials::anonymous(cloud)]),
            None => Ok(credentials::of_worker(cloud, environment)),
        };
        let profile = identity.map(|mut variables| {
            variables.extend(self.variables(cloud, endpoint, dir)); // a later variable overrides an earlier one
            Profile { prefix: prefix.clone(), cloud, variables, role: self.role() }
        });
        Ok(Rule { prefix, location, tenants: self.tenants.clone(), credentials_dir, profile })
    }

    fn check_fields_apply(&self, cloud: Cloud) -> Result<(), String> {
        let fields = [
            ("region", &self.region, Cloud::Amazon, "s3"),
            ("role_arn", &self.role_arn, Cloud::Amazon, "s3"),
            ("sqs_endpoint", &self.sqs_endpoint, Cloud::Amazon, "s3"),
            ("azure_client_id", &self.azure_client_id, Cloud::Azure, "az"),
            ("azure_tenant_id", &self.azure_tenant_id, Cloud::Azure, "az"),
        ];
        for (field, value, only, scheme) in fields {
            match value {
                Some(_) if only != cloud => return Err(format!("{field} applies only to {scheme}://; remove it")),
                Some(value) if value.is_empty() => return Err(format!("{field} is empty; set it or remove it")),
                Some(_) | None => {}
            }
        }
        for (field, is_set) in [("request_payer", self.request_payer), ("virtual_hosted", self.virtual_hosted)] {
            if is_set && cloud != Cloud::Amazon {
                return Err(format!("{field} applies only to s3://; remove it"));
            }
        }
        Ok(())
    }

    fn check_identity(&self) -> Result<(), &'static str> {
        let identities = [self.credentials_dir.is_some(), self.worker_identity, self.anonymous];
        if identities.into_iter().filter(|is_set| *is_set).count() != 1 {
            return Err("set either credentials_dir or `worker_identity: true`, or else `anonymous: true`");
        }
        let signed = [&self.role_arn, &self.sqs_endpoint, &self.azure_client_id];
        if self.anonymous && (self.request_payer || signed.iter().any(|field| field.is_some())) {
            return Err("an anonymous profile cannot have request_payer, role_arn, sqs_endpoint or azure_client_id");
        }
        if self.azure_client_id.is_some() != self.azure_tenant_id.is_some() {
            return Err("set both azure_client_id and azure_tenant_id");
        }
        match &self.role_arn {
            Some(arn) if !arn.starts_with("arn:") => Err("role_arn must look like arn:aws:iam::123456789012:role/NAME"),
            None if self.external_id.is_some() || self.sts_endpoint.is_some() => {
                Err("external_id and sts_endpoint need role_arn")
            }
            Some(_) | None => Ok(()),
        }
    }

    fn check_addresses(&self, cloud: Cloud) -> Result<(), String> {
        let is_region = |region: &str| region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if !self.region.as_deref().map_or(cloud != Cloud::Amazon || self.endpoint.is_some(), is_region) {
            return Err("set region to the bucket's region, such as eu-west-1".to_owned());
        }
        let endpoints =
            [("endpoint", &self.endpoint), ("sts_endpoint", &self.sts_endpoint), ("sqs_endpoint", &self.sqs_endpoint)];
        for (field, endpoint) in endpoints {
            let Some(endpoint) = endpoint else { continue };
            let is_plain = |url: &Url| url.username().is_empty() && url.query().is_none() && url.fragment().is_none();
            let is_ascii = endpoint.bytes().all(|byte| byte.is_ascii_graphic());
            match Url::parse(endpoint).ok().filter(|url| is_ascii && is_plain(url)) {
                Some(_) if endpoint.starts_with("https://") => {}
                Some(_) if endpoint.starts_with("http://") && self.allow_http => {}
                Some(_) if endpoint.starts_with("http://") => {
                    return Err(format!("{field} is unencrypted; use https://, or set `allow_http: true`"));
                }
                Some(_) | None => return Err(format!("{field} must be a URL such as https://HOST:PORT")),
            }
        }
        Ok(())
    }

    /// Returns the client's endpoint. For virtual-hosted requests, the client expects the bucket in its host name.
    fn bucket_endpoint(&self, prefix: &Url) -> Result<Option<String>, &'static str> {
        let Some(endpoint) = self.endpoint.as_ref().filter(|_| self.virtual_hosted) else {
            return Ok(self.endpoint.clone());
        };
        let with_bucket = Url::parse(endpoint).ok().and_then(|mut url| {
            let host = format!("{}.{}", prefix.host_str()?, url.domain()?);
            url.set_host(Some(&host)).ok()?;
            Some(String::from(url))
        });
        with_bucket.map(Some).ok_or("virtual_hosted needs an endpoint with a host name, not an IP address")
    }

    /// Returns the settings as the environment variables that configure a client.
    fn variables(&self, cloud: Cloud, endpoint: Option<String>, dir: &Path) -> impl Iterator<Item = (String, String)> {
        let (endpoint_variable, allow_http) = match cloud {
            Cloud::Amazon => ("AWS_ENDPOINT", "AWS_ALLOW_HTTP"),
            Cloud::Google => ("GOOGLE_BASE_URL", "GOOGLE_ALLOW_HTTP"),
            Cloud::Azure => ("AZURE_STORAGE_ENDPOINT", "AZURE_ALLOW_HTTP"),
        };
        let variables = [
            (endpoint_variable, endpoint.map(|url| url.trim_end_matches('/').to_owned())),
            (allow_http, self.allow_http.then(|| "true".to_owned())),
            ("AWS_CA_BUNDLE", self.ca_file.as_ref().map(|path| dir.join(path).to_string_lossy().into_owned())),
            ("AWS_REGION", self.region.clone()),
            ("AWS_REQUEST_PAYER", self.request_payer.then(|| "true".to_owned())),
            ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", self.virtual_hosted.then(|| "true".to_owned())),
            ("AWS_ENDPOINT_URL_SQS", self.sqs_endpoint.clone()),
            ("AZURE_CLIENT_ID", self.azure_client_id.clone()),
            ("AZURE_TENANT_ID", self.azure_tenant_id.clone()),
        ];
        variables.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)))
    }

    fn role(&self) -> Option<Role> {
        Some(Role::new(
            self.role_arn.clone()?,
            self.external_id.clone(),
            self.region.clone(),
            self.sts_endpoint.clone(),
        ))
    }
}

fn parse_prefix(text: &str) -> Option<(Url, Location)> {
    let url = Url::parse(text).ok().filter(|_| !text.contains(['*', '?', '#']))?;
    let location = Location::parse(&url, "")?;
    let is_valid = match url.scheme() {
        "s3" | "gs" => url.username().is_empty(),
        "az" => !url.username().is_empty() && !location.account.contains('.'),
        _ => false,
    };
    (is_valid && url.password().is_none() && url.port().is_none()).then_some((url, location))
}

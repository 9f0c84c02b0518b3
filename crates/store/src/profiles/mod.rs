//! Storage profiles: the endpoint and identity for each URL prefix, and the tenants that may use them.
//!
//! [`Profiles`] is one version of the administrator's file. Reloading the file and caching connections are left to the
//! caller.

mod credentials;
mod file;
mod location;

#[cfg(test)]
mod tests;

use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
};

use object_store::aws::AwsCredentialProvider;
use types::Tenant;
use url::Url;

use self::location::{Cloud, Location};
use crate::{
    AwsClient, Store,
    assume_role::{self, Role},
    clouds, store,
};

/// An error in the file of profiles.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("failed to read {}: {reason}", path.display())]
    Read { path: PathBuf, reason: String },
    #[error("expected YAML or JSON with a list `profiles`: {0}")]
    Syntax(String),
    #[error("invalid profile {prefix:?}: {reason}")]
    Invalid { prefix: String, reason: String },
}

/// The reason why a tenant cannot read a URL. Tenants see the message, so it never names another tenant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    #[error("the storage profile for {prefix} does not allow the tenant {tenant}; ask an administrator to add it")]
    Tenant { prefix: String, tenant: Tenant },
    #[error(
        "the corpus contains {prefix}, whose storage profile does not allow the tenant {tenant}; use a narrower URL, \
         or ask an administrator to add the tenant"
    )]
    Contains { prefix: String, tenant: Tenant },
    #[error("the storage profile for {prefix} is unusable: {reason}; ask an administrator to repair it")]
    Unusable { prefix: String, reason: String },
    #[error("{url:?} cannot be compared with the storage profiles; use a plain URL such as s3://bucket/prefix")]
    Url { url: String },
}

/// A set of storage profiles. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profiles {
    rules: Vec<Rule>,
    /// The storage account of Azure URLs that name none.
    azure_account: String,
}

/// A prefix, the tenants that may read it, and its profile.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    prefix: Url,
    location: Location,
    tenants: Vec<Tenant>,
    credentials_dir: Option<PathBuf>,
    /// The profile, or the reason why it cannot be used.
    profile: Result<Profile, String>,
}

impl Profiles {
    /// Reads a file of profiles, and the credentials that it names. Blocks the calling thread.
    ///
    /// Unreadable credentials disable only their own profile; see [`Profiles::problems`].
    pub fn read(path: &Path) -> Result<Self, Error> {
        let failed = |error: io::Error| Error::Read { path: path.to_owned(), reason: error.to_string() };
        // A pipe or device cannot be read repeatedly.
        if !path.metadata().map_err(failed)?.is_file() {
            return Err(failed(io::Error::other("not a regular file")));
        }
        let text = fs::read(path).and_then(types::text::decode).map_err(failed)?;
        let absolute = std::path::absolute(path).map_err(failed)?;
        Self::parse(&text, absolute.parent().unwrap_or(&absolute), &store::env_pairs())
    }

    /// Like [`Profiles::read`], for a file's text. Relative paths start at `dir`, and `environment` holds the worker's
    /// own identity.
    pub fn parse(text: &str, dir: &Path, environment: &[(String, String)]) -> Result<Self, Error> {
        let account = environment.iter().find(|(name, _)| name == clouds::ACCOUNT_VAR);
        let azure_account = account.map(|(_, account)| account.clone()).unwrap_or_default();
        Ok(Self { rules: file::parse(text, dir, environment)?, azure_account })
    }

    /// Returns these profiles with all access denied. It replaces them while their file is invalid, because the invalid
    /// version may have been meant to revoke access.
    #[must_use]
    pub fn suspended(&self) -> Self {
        let mut suspended = self.clone();
        for rule in &mut suspended.rules {
            rule.profile = Err("the file of profiles is invalid, as the worker's log explains".to_owned());
        }
        suspended
    }

    /// Returns the profile with the longest prefix of `url`, or `None` if no profile covers it.
    ///
    /// Fails unless that profile and all profiles below `url` allow `tenant`.
    pub fn select(&self, tenant: &Tenant, url: &str) -> Result<Option<&Profile>, Denied> {
        if self.rules.is_empty() {
            return Ok(None);
        }
        let location = Url::parse(url).ok().and_then(|url| Location::parse(&url, &self.azure_account));
        let location = location.ok_or_else(|| Denied::Url { url: url.to_owned() })?;
        let covering = self.rules.iter().filter(|rule| rule.location.contains(&location));
        let longest = covering.max_by_key(|rule| rule.location.path.as_ref().len());
        if let Some(rule) = longest.filter(|rule| !rule.tenants.contains(tenant)) {
            return Err(Denied::Tenant { prefix: rule.prefix.to_string(), tenant: tenant.clone() });
        }
        for rule in self.rules.iter().filter(|rule| location.contains(&rule.location)) {
            if !rule.tenants.contains(tenant) {
                return Err(Denied::Contains { prefix: rule.prefix.to_string(), tenant: tenant.clone() });
            }
            rule.usable()?;
        }
        longest.map(Rule::usable).transpose()
    }

    /// Returns an error for each profile whose credentials could not be read.
    pub fn problems(&self) -> impl Iterator<Item = Denied> {
        self.rules.iter().filter_map(|rule| rule.usable().err())
    }

    /// Returns the directories that hold the profiles' credentials.
    pub fn credential_dirs(&self) -> Vec<PathBuf> {
        self.rules.iter().filter_map(|rule| rule.credentials_dir.clone()).collect()
    }
}

impl Rule {
    fn usable(&self) -> Result<&Profile, Denied> {
        let unusable = |reason: &String| Denied::Unusable { prefix: self.prefix.to_string(), reason: reason.clone() };
        self.profile.as_ref().map_err(unusable)
    }
}

/// An endpoint and an identity. Equal profiles can share connections. The `Debug` output omits the credentials.
#[derive(Clone, PartialEq, Eq)]
pub struct Profile {
    prefix: Url,
    cloud: Cloud,
    variables: Vec<(String, String)>,
    role: Option<Role>,
}

impl Profile {
    /// Opens `url`, for which [`Profiles::select`] returned this profile. Sends no request.
    pub fn open(&self, url: &str) -> Result<Store, crate::Error> {
        let invalid = || crate::Error::Url { url: url.to_owned(), reason: format!("it is not in {}", self.prefix) };
        let location = Url::parse(url).ok().and_then(|url| Location::parse(&url, "")).ok_or_else(invalid)?;
        // Take only the path from `url`. An https:// URL would otherwise override the profile's endpoint and region.
        let mut target = self.prefix.clone();
        target.path_segments_mut().map_err(|()| invalid())?.clear().extend(location.path.parts());
        let failed = |source| crate::Error::Open { url: url.to_owned(), source: Box::new(source) };
        let credentials = self.role_credentials().map_err(failed)?;
        Ok(Store::from_inner(store::open_remote(url, &target, self.variables.clone(), credentials)?))
    }

    /// Returns the URL prefix that the profile covers.
    pub fn prefix(&self) -> &str {
        self.prefix.as_str()
    }

    /// Returns the role that the profile assumes.
    pub fn role_arn(&self) -> Option<&str> {
        self.role.as_ref().map(|role| role.arn.as_str())
    }

    /// Returns the profile's settings and credentials as environment variables. They do not include its role.
    pub fn variables(&self) -> &[(String, String)] {
        &self.variables
    }

    /// Returns a client for other AWS services that has the profile's identity. Sends no request.
    pub fn aws_client(&self, allow_http: bool) -> Result<AwsClient, object_store::Error> {
        // A client without credentials would use the machine's identity.
        if self.cloud != Cloud::Amazon || self.variables.contains(&credentials::anonymous(self.cloud)) {
            let message = format!("the storage profile for {} has no AWS identity", self.prefix);
            return Err(object_store::Error::Generic { store: "AWS", source: message.into() });
        }
        match self.role_credentials()? {
            Some(credentials) => AwsClient::with_credentials(credentials, &self.variables, allow_http),
            None => AwsClient::new(self.variables.clone(), allow_http),
        }
    }

    fn role_credentials(&self) -> Result<Option<AwsCredentialProvider>, object_store::Error> {
        self.role.clone().map(|role| assume_role::provider(role, self.variables.clone())).transpose()
    }
}

impl fmt::Debug for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Profile").field("prefix", &self.prefix.as_str()).finish_non_exhaustive()
    }
}

//! Clients for Google Cloud Storage and Azure Blob Storage, configured by the providers' standard environment
//! variables.
//!
//! Pods with workload identity need no configuration. Credentials come from the GKE metadata server, or from the token
//! file and variables that Azure's webhook injects.

use std::str::FromStr;

use object_store::{
    azure::{MicrosoftAzure, MicrosoftAzureBuilder},
    gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder},
};
use url::Url;

use crate::{key_escaping, s3_config};

pub(crate) const ACCOUNT_VAR: &str = "AZURE_STORAGE_ACCOUNT_NAME";
const AUTHORITY_HOST_VAR: &str = "AZURE_AUTHORITY_HOST";

/// Returns a client for a bucket such as `gs://bucket`.
pub(crate) fn google(url: &Url, options: &[(String, String)]) -> Result<GoogleCloudStorage, object_store::Error> {
    let builder = GoogleCloudStorageBuilder::new()
        .with_url(url.as_str())
        .with_client_options(s3_config::client_options(options)?);
    let recognized = recognized_options(options, "GOOGLE_");
    key_escaping::connect_google(recognized.fold(builder, |builder, (key, value)| builder.with_config(key, value)))
}

/// Returns a client for a container such as `az://container@account.blob.core.windows.net`.
pub(crate) fn azure(url: &Url, options: &[(String, String)]) -> Result<MicrosoftAzure, object_store::Error> {
    let builder =
        MicrosoftAzureBuilder::new().with_url(url.as_str()).with_client_options(s3_config::client_options(options)?);
    let recognized = recognized_options(options, "AZURE_");
    key_escaping::connect_azure(recognized.fold(builder, |builder, (key, value)| builder.with_config(key, value)))
}

/// Returns a hint for the user if neither the URL nor the environment names the storage account.
pub(crate) fn missing_account_hint(url: &Url, options: &[(String, String)]) -> Option<String> {
    let is_in_env = options.iter().any(|(name, value)| name == ACCOUNT_VAR && !value.is_empty());
    let is_in_url = !url.username().is_empty() || url.scheme() == "https";
    let container = url.host_str().unwrap_or("container");
    let hint = || format!("use az://{container}@ACCOUNT.blob.core.windows.net{}, or set {ACCOUNT_VAR}", url.path());
    (!is_in_env && !is_in_url).then(hint)
}

/// Converts the environment variables that start with `prefix` to client options. Omits empty variables and options
/// unknown to the storage client.
fn recognized_options<K: FromStr>(options: &[(String, String)], prefix: &str) -> impl Iterator<Item = (K, String)> {
    let matching = options.iter().filter(move |(name, value)| name.starts_with(prefix) && !value.is_empty());
    matching.filter_map(|(name, value)| {
        // Azure's webhook adds a trailing slash, and the client would append another.
        let value = if name == AUTHORITY_HOST_VAR { value.trim_end_matches('/') } else { value };
        Some((name.to_ascii_lowercase().parse().ok()?, value.to_owned()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_account_yields_a_hint() {
        let hint_for = |url: &str, account: &str| {
            missing_account_hint(&Url::parse(url).unwrap(), &[(ACCOUNT_VAR.to_owned(), account.to_owned())])
        };
        let hint = hint_for("az://samples/2026", "").unwrap();
        assert!(hint.starts_with("use az://samples@ACCOUNT.blob.core.windows.net/2026, or"), "{hint}");
        assert_eq!(hint_for("az://samples/2026", "acme"), None);
        assert_eq!(hint_for("az://samples@acme.blob.core.windows.net/2026", ""), None);
    }
}

//! The supported clouds, and advice on configuring access to each.

use std::env;

/// A provider of object storage.
#[derive(Debug)]
pub(super) struct Cloud {
    /// The start of its URLs.
    pub(super) scheme: &'static str,
    /// The prefix of its environment variables.
    variable_prefix: &'static str,
    endpoint_variable: &'static str,
    how_to_log_in: &'static str,
}

pub(super) static CLOUDS: [Cloud; 3] = [
    Cloud {
        scheme: "s3://",
        variable_prefix: "AWS_",
        endpoint_variable: "AWS_ENDPOINT",
        how_to_log_in: "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, which `aws configure export-credentials \
                        --format env` prints for a profile, or AWS_SKIP_SIGNATURE=true for a public bucket",
    },
    Cloud {
        scheme: "gs://",
        variable_prefix: "GOOGLE_",
        endpoint_variable: "GOOGLE_BASE_URL",
        how_to_log_in: "set GOOGLE_APPLICATION_CREDENTIALS or run `gcloud auth application-default login`, or set \
                        GOOGLE_SKIP_SIGNATURE=true for a public bucket",
    },
    Cloud {
        scheme: "az://",
        variable_prefix: "AZURE_",
        endpoint_variable: "AZURE_STORAGE_ENDPOINT",
        how_to_log_in: "set AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_KEY, or AZURE_USE_AZURE_CLI=true after \
                        `az login`, or AZURE_SKIP_SIGNATURE=true for a public container",
    },
];

/// Words in the names of the variables that supply credentials or make them unnecessary.
const CREDENTIAL_WORDS: [&str; 7] =
    ["KEY", "SECRET", "TOKEN", "CREDENTIAL", "SERVICE_ACCOUNT", "_CLI", "SKIP_SIGNATURE"];

impl Cloud {
    /// Returns whether the environment has credentials. Without them, the client asks the machine's metadata service.
    pub(super) fn has_credentials(&self) -> bool {
        let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        let mut names = names.filter(|name| name.starts_with(self.variable_prefix));
        names.any(|name| CREDENTIAL_WORDS.iter().any(|word| name.contains(word)))
    }

    pub(super) fn missing_credentials(&self) -> String {
        format!("no credentials were found; {}", self.how_to_log_in)
    }

    /// Explains a failed first request, and says what to change. `summary` is from [`store::Error::summary`].
    pub(super) fn advice(&self, summary: &str) -> String {
        let Self { scheme: _, variable_prefix, endpoint_variable, how_to_log_in } = self;
        let has_any = |texts: &[&str]| texts.iter().any(|text| summary.contains(text));
        if has_any(&["(NoSuchBucket)", "(InvalidBucketName)", "(ContainerNotFound)"]) {
            format!("the bucket does not exist; check its name, and {endpoint_variable} if you use another server")
        } else if has_any(&["AuthorizationHeaderMalformed", "IllegalLocationConstraint", "configured region"]) {
            "the bucket is in another region; set AWS_REGION to the bucket's region".to_owned()
        } else if has_any(&["(RequestTimeTooSkewed)"]) {
            "this machine's clock is wrong; correct it".to_owned()
        } else if is_denied(summary) || has_any(&["(ExpiredToken)", "(InvalidToken)"]) {
            format!("the credentials are invalid or may not list and read the bucket; to use others, {how_to_log_in}")
        } else if has_any(&["builder error"]) {
            format!("check {endpoint_variable}, and set {variable_prefix}ALLOW_HTTP=true for a server without TLS")
        } else if self.has_credentials() {
            format!("check the network, and {endpoint_variable} if you use another server")
        } else {
            self.missing_credentials()
        }
    }
}

/// Returns whether the summary of an error shows that the server refused access.
pub(super) fn is_denied(summary: &str) -> bool {
    summary.contains(": 401 Unauthorized") || summary.contains(": 403 Forbidden")
}

//! Collects the environment variables that give a profile its identity.

use std::{fs, io, path::Path};

use super::location::Cloud;

type Variables = Vec<(String, String)>;

/// Returns the variables of `environment` that hold the process's identity. Endpoints of buckets are not among them.
pub(super) fn of_worker(cloud: Cloud, environment: &[(String, String)]) -> Variables {
    let names: &[&str] = match cloud {
        Cloud::Amazon => &[
            "AWS_ACCESS_KEY_ID",
            "AWS_SECRET_ACCESS_KEY",
            "AWS_SESSION_TOKEN",
            "AWS_CREDENTIALS_FOLDER",
            "AWS_ROLE_ARN",
            "AWS_ROLE_SESSION_NAME",
            "AWS_WEB_IDENTITY_TOKEN_FILE",
            "AWS_ENDPOINT_URL_STS",
            "AWS_CONTAINER_CREDENTIALS_FULL_URI",
            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            "AWS_METADATA_ENDPOINT",
        ],
        Cloud::Google => &[
            "GOOGLE_APPLICATION_CREDENTIALS",
            "GOOGLE_SERVICE_ACCOUNT",
            "GOOGLE_SERVICE_ACCOUNT_KEY",
            "GOOGLE_SERVICE_ACCOUNT_PATH",
        ],
        // Account keys and SAS tokens are omitted, because they belong to one storage account.
        Cloud::Azure => &[
            "AZURE_AUTHORITY_HOST",
            "AZURE_CLIENT_ID",
            "AZURE_CLIENT_SECRET",
            "AZURE_FEDERATED_TOKEN_FILE",
            "AZURE_TENANT_ID",
            "IDENTITY_ENDPOINT",
        ],
    };
    environment.iter().filter(|(name, _)| names.contains(&name.as_str())).cloned().collect()
}

/// Returns the variable that makes a client send its requests without credentials.
pub(super) fn anonymous(cloud: Cloud) -> (String, String) {
    let name = match cloud {
        Cloud::Amazon => "AWS_SKIP_SIGNATURE",
        Cloud::Google => "GOOGLE_SKIP_SIGNATURE",
        Cloud::Azure => "AZURE_SKIP_SIGNATURE",
    };
    (name.to_owned(), "true".to_owned())
}

/// Reads a directory with one file per variable, such as a mounted Kubernetes Secret.
///
/// Fails unless the credentials are complete, because a client without credentials would use the machine's identity.
pub(super) fn read(cloud: Cloud, dir: &Path, is_azure_application: bool) -> Result<Variables, String> {
    let optional = |name: &str| read_variable(dir, name);
    let missing = |files: &str| format!("{} needs the file {files}", dir.display());
    let required = |name: &str| optional(name)?.ok_or_else(|| missing(name));
    Ok(match cloud {
        Cloud::Amazon => {
            let keys = [required("AWS_ACCESS_KEY_ID")?, required("AWS_SECRET_ACCESS_KEY")?];
            keys.into_iter().chain(optional("AWS_SESSION_TOKEN")?).collect()
        }
        Cloud::Google => vec![required("GOOGLE_SERVICE_ACCOUNT_KEY")?],
        Cloud::Azure if is_azure_application => vec![required("AZURE_CLIENT_SECRET")?],
        Cloud::Azure => {
            let key = optional("AZURE_STORAGE_ACCOUNT_KEY")?.or(optional("AZURE_STORAGE_SAS_TOKEN")?);
            vec![key.ok_or_else(|| missing("AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN"))?]
        }
    })
}

/// Returns the variable `name` with the content of its file, or `None` if the file is missing or empty.
fn read_variable(dir: &Path, name: &str) -> Result<Option<(String, String)>, String> {
    let path = dir.join(name);
    let text = match fs::read(&path).and_then(types::text::decode) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(format!("failed to read {}: {error}", path.display())),
    };
    let value = text.trim();
    // The signer panics if these are not valid in an HTTP header.
    if name.starts_with("AWS_") && !value.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(format!("{} must contain only the value, on one line", path.display()));
    }
    Ok((!value.is_empty()).then(|| (name.to_owned(), value.to_owned())))
}

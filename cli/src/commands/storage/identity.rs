//! Names the identity that a storage client uses, without any secret.
//!
//! The sources of credentials are tested in the order in which the client prefers them.

use std::{fs, path::Path};

use store::profiles::Profile;

pub(super) fn of_process() -> String {
    format!("user {}", auth::accounts::name(rustix::process::geteuid().as_raw()))
}

pub(super) fn of_profile(url: &str, profile: &Profile) -> String {
    let role = profile.role_arn().map(|arn| format!("role {arn}, assumed with ")).unwrap_or_default();
    format!("{role}{} (storage profile {})", of_variables(url, profile.variables()), profile.prefix())
}

/// Returns the identity that `variables` give a client for the bucket at `url`.
pub(super) fn of_variables(url: &str, variables: &[(String, String)]) -> String {
    let variables = Variables(variables);
    let (prefix, describe): (_, fn(Variables<'_>) -> String) = match url.split(':').next() {
        Some("gs") => ("GOOGLE", google),
        Some("az") => ("AZURE", azure),
        _ => ("AWS", amazon),
    };
    if variables.is_true(&format!("{prefix}_SKIP_SIGNATURE")) { "anonymous".to_owned() } else { describe(variables) }
}

#[derive(Clone, Copy)]
struct Variables<'v>(&'v [(String, String)]);

impl<'v> Variables<'v> {
    /// Returns the value of the last variable that has one of `names` and is not empty.
    fn get(self, names: &[&str]) -> Option<&'v str> {
        let found = self.0.iter().rfind(|(name, value)| names.contains(&name.as_str()) && !value.is_empty());
        found.map(|(_, value)| value.as_str())
    }

    fn has(self, names: &[&str]) -> bool {
        self.get(names).is_some()
    }

    fn is_true(self, name: &str) -> bool {
        self.get(&[name]).is_some_and(|value| ["1", "true", "on", "yes", "y"].contains(&&*value.to_ascii_lowercase()))
    }
}

fn amazon(variables: Variables<'_>) -> String {
    let key_file = variables.get(&["AWS_CREDENTIALS_FOLDER"]).map(|dir| Path::new(dir).join("AWS_ACCESS_KEY_ID"));
    let from_file = key_file.and_then(|file| fs::read(file).and_then(types::text::decode).ok());
    if let Some(id) = from_file.as_deref().or(variables.get(&["AWS_ACCESS_KEY_ID"])) {
        format!("access key {}", id.trim())
    } else if let Some(role) = variables.get(&["AWS_ROLE_ARN"])
        && variables.has(&["AWS_WEB_IDENTITY_TOKEN_FILE"])
    {
        format!("web identity with role {role}")
    } else if variables.has(&["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"]) {
        "the role of this container".to_owned()
    } else {
        "the role of this machine, from the metadata service".to_owned()
    }
}

fn google(variables: Variables<'_>) -> String {
    if variables.has(&["GOOGLE_BEARER_TOKEN"]) {
        return "the token in GOOGLE_BEARER_TOKEN".to_owned();
    }
    let account = |json: &str| {
        let key: serde_json::Value = serde_json::from_str(json).ok()?;
        Some(format!("service account {}", key["client_email"].as_str()?))
    };
    if let Some(key) = variables.get(&["GOOGLE_SERVICE_ACCOUNT_KEY"]) {
        return account(key).unwrap_or_else(|| "the key in GOOGLE_SERVICE_ACCOUNT_KEY".to_owned());
    }
    let named = variables.get(&["GOOGLE_SERVICE_ACCOUNT", "GOOGLE_SERVICE_ACCOUNT_PATH"]);
    let named = named.or(variables.get(&["GOOGLE_APPLICATION_CREDENTIALS"])).map(Into::into);
    let gcloud = std::env::home_dir().map(|home| home.join(".config/gcloud/application_default_credentials.json"));
    let Some(file) = named.or(gcloud.filter(|file| file.exists())) else {
        return "the service account of this machine, from the metadata service".to_owned();
    };
    match fs::read_to_string(&file) {
        Ok(json) => account(&json).unwrap_or_else(|| format!("the credentials in {}", file.display())),
        // The variable may hold a key instead of a path.
        Err(_) => "a credential file that cannot be read".to_owned(),
    }
}

fn azure(variables: Variables<'_>) -> String {
    let client = variables.get(&["AZURE_CLIENT_ID", "AZURE_STORAGE_CLIENT_ID"]);
    let proofs = ["AZURE_FEDERATED_TOKEN_FILE", "AZURE_CLIENT_SECRET", "AZURE_STORAGE_CLIENT_SECRET"];
    let keys = ["AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_ACCESS_KEY", "AZURE_STORAGE_MASTER_KEY"];
    if variables.has(&["AZURE_STORAGE_TOKEN"]) {
        "the token in AZURE_STORAGE_TOKEN".to_owned()
    } else if variables.has(&keys) {
        "the storage account's key".to_owned()
    } else if let Some(client) = client.filter(|_| variables.has(&proofs)) {
        format!("application {client}")
    } else if variables.has(&["AZURE_STORAGE_SAS_KEY", "AZURE_STORAGE_SAS_TOKEN"]) {
        "a SAS token".to_owned()
    } else if variables.is_true("AZURE_USE_AZURE_CLI") {
        "the login of the Azure CLI".to_owned()
    } else if client.is_none() && variables.has(&["AZURE_STORAGE_KEY"]) {
        "the storage account's key".to_owned()
    } else {
        client.map_or_else(|| "the managed identity of this machine".to_owned(), |id| format!("managed identity {id}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_preferred_identity_without_its_secret() {
        let key = r#"GOOGLE_SERVICE_ACCOUNT_KEY={"client_email":"a@b.example","private_key":"secret"}"#;
        for (url, variables, expected) in [
            ("s3://b", "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret AWS_ROLE_ARN=arn", "access key id"),
            ("s3://b", "AWS_ACCESS_KEY_ID=id AWS_SKIP_SIGNATURE=true", "anonymous"),
            ("s3://b", "AWS_ROLE_ARN=arn AWS_WEB_IDENTITY_TOKEN_FILE=token", "web identity with role arn"),
            ("gs://b", key, "service account a@b.example"),
            ("gs://b", "GOOGLE_APPLICATION_CREDENTIALS={secret}", "a credential file that cannot be read"),
            ("az://b", "AZURE_STORAGE_SAS_TOKEN=secret AWS_SKIP_SIGNATURE=true", "a SAS token"),
            ("az://b", "AZURE_CLIENT_ID=id AZURE_TENANT_ID=t AZURE_CLIENT_SECRET=secret", "application id"),
        ] {
            let pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
            let pairs: Vec<_> = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
            assert_eq!(of_variables(url, &pairs), expected);
        }
    }
}

//! Queries and prints a key-value server's state for a dataset.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail};
use dataset::Repository;
use kv_admin::{Desired, Kind, LastError, Selection};
use redis::{
    IntoConnectionInfo as _, ProtocolVersion, RedisConnectionInfo, RedisError, Value, aio::MultiplexedConnection,
};
use serde::Deserialize as _;

use crate::{commands::Context, render::utc};

/// Query timeout. It is short because the server responds from memory.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Credentials for a key-value server.
pub(super) struct KvCredentials {
    user: Option<String>,
    file: PathBuf,
    password: String,
}

impl KvCredentials {
    /// Reads the password from the first line of `file`, as the server does with its own password file.
    pub(super) fn read(user: Option<String>, file: PathBuf) -> Result<Self> {
        let text = fs::read(&file).and_then(types::text::decode);
        let text = text.with_context(|| format!("failed to read the password in {}", file.display()))?;
        let line = text.split('\n').next().unwrap_or_default();
        match line.strip_suffix('\r').unwrap_or(line) {
            "" => bail!("the password in {} is empty", file.display()),
            line => Ok(Self { password: line.to_owned(), user, file }),
        }
    }
}

/// Returns the state of each dataset that the server loads from the URL of `repository`. Several datasets may have the
/// same URL.
///
/// If `ca_file` is given, connects with TLS and verifies the server against the CAs in that file.
pub(super) async fn fetch_states(
    address: &str,
    credentials: Option<&KvCredentials>,
    ca_file: Option<&Path>,
    repository: &Repository,
) -> Result<Vec<serde_json::Value>> {
    let query = async {
        let mut settings = RedisConnectionInfo::default().set_protocol(ProtocolVersion::RESP3);
        if let Some(KvCredentials { user, password, .. }) = credentials {
            settings = settings.set_password(password);
            if let Some(user) = user {
                settings = settings.set_username(user);
            }
        }
        let datasets = redis::cmd("KV.DATASETS");
        match ca_file {
            Some(ca_file) => {
                let stream = auth::tls::connect(address, ca_file).await?;
                let (mut connection, driver) = MultiplexedConnection::new(&settings, stream).await?;
                tokio::select! {
                    response = datasets.query_async::<Value>(&mut connection) => response,
                    () = driver => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                }
            }
            None => {
                let connection_info = format!("redis://{address}").into_connection_info()?.set_redis_settings(settings);
                let mut connection = redis::Client::open(connection_info)?.get_multiplexed_async_connection().await?;
                datasets.query_async::<Value>(&mut connection).await
            }
        }
    };
    let response = tokio::time::timeout(QUERY_TIMEOUT, query)
        .await
        .map_err(|_| anyhow!("no response within {QUERY_TIMEOUT:?}"))?;
    let serde_json::Value::Array(states) =
        to_json(response.map_err(|error| explain_error(error, address, credentials))?)
    else {
        return Err(anyhow!("{address} is not a Dragnet key-value server"));
    };
    let is_ours = |state: &serde_json::Value| {
        let url = state["url"].as_str().map(|url| url.trim_end_matches('/'));
        url == Some(repository.url())
    };
    Ok(states.into_iter().filter(is_ours).collect())
}

/// Converts a Redis error, and adds advice for authentication failures.
fn explain_error(error: RedisError, address: &str, credentials: Option<&KvCredentials>) -> anyhow::Error {
    match (error.code(), credentials) {
        (Some("NOAUTH"), None) => {
            anyhow!("the server requires a password; pass --password-file, and --user if it has named users")
        }
        (Some("WRONGPASS"), Some(KvCredentials { user: Some(user), file, .. })) => {
            anyhow!("the server rejected the password in {} for user {user:?}", file.display())
        }
        (Some("WRONGPASS"), Some(KvCredentials { file, .. })) => anyhow!(
            "the server rejected the password in {}; pass the server's own password with --password-file",
            file.display()
        ),
        _ => anyhow::Error::new(error).context(format!("failed to query {address}")),
    }
}

pub(super) fn show(address: &str, states: &[serde_json::Value], ctx: &mut Context) -> Result<()> {
    if states.is_empty() {
        return ctx.out.line(format!("\nserver {address} does not serve this dataset"));
    }
    for state in states {
        ctx.out.line(format!("\nserver       {address}"))?;
        for (name, value) in state.as_object().into_iter().flatten() {
            let text = match value {
                serde_json::Value::Null => continue,
                serde_json::Value::String(text) if text.is_empty() => continue,
                serde_json::Value::String(text) => text.clone(),
                other => format_field(name, other),
            };
            ctx.out.line(format!("  {name:24} {text}"))?;
        }
    }
    Ok(())
}

/// Formats one field of a server's status. A newer server may send a structure that this release cannot parse. Such a
/// field is shown as JSON.
fn format_field(name: &str, value: &serde_json::Value) -> String {
    let formatted = match name {
        "last_error" => LastError::deserialize(value).ok().map(format_error),
        "desired" => Desired::deserialize(value).ok().map(format_desired),
        _ => None,
    };
    formatted.unwrap_or_else(|| value.to_string())
}

/// Formats a server's last error as one line: time, kind, version, file, offset and message.
fn format_error(error: LastError) -> String {
    let kind = match error.kind {
        Kind::Storage => "object storage failed",
        Kind::Verification => "verification failed",
        Kind::NoSpace => "disk full",
        Kind::Local => "local disk or memory failure",
    };
    let details = [
        Some(utc(error.at_ms)),
        Some(kind.to_owned()),
        error.version.map(|version| format!("version {version}")),
        error.file.map(|file| format!("file {file}")),
        error.offset.map(|offset| format!("offset {offset}")),
    ];
    let details: Vec<String> = details.into_iter().flatten().collect();
    format!("{}: {}", details.join(", "), error.error)
}

/// Formats, as one line, the versions that a dataset's owner has asked a server to serve, prepare and fall back to.
fn format_desired(Desired { owner, generation, selection }: Desired) -> String {
    let Selection { serve, prepare, fallback } = selection;
    let parts = [
        Some(serve.map_or_else(|| "no version".to_owned(), |version| format!("serve {version}"))),
        prepare.map(|version| format!("prepare {version}")),
        fallback.map(|version| format!("fallback {version}")),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    format!("{} (generation {generation} of owner {owner:?})", parts.join(", "))
}

fn to_json(value: Value) -> serde_json::Value {
    match value {
        Value::Int(number) => number.into(),
        Value::Double(number) => number.into(),
        Value::Boolean(value) => value.into(),
        Value::BulkString(bytes) => String::from_utf8_lossy(&bytes).into_owned().into(),
        Value::SimpleString(text) => text.into(),
        Value::Array(values) | Value::Set(values) => values.into_iter().map(to_json).collect(),
        Value::Map(fields) => {
            let name = |name| match to_json(name) {
                serde_json::Value::String(name) => name,
                other => other.to_string(),
            };
            fields.into_iter().map(|(field, value)| (name(field), to_json(value))).collect()
        }
        _ => serde_json::Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn last_error_is_formatted_as_one_line() {
        let format_error = |error| format_field("last_error", error);
        let error = json!({
            "at_ms": 1_795_355_063_000_u64, "kind": "no_space", "version": "000002-1f0c22ab", "file": "/data/x.sst",
            "offset": 4_194_304, "error": "failed to write: No space left on device",
        });
        let expected = "2026-11-22 13:44:23Z, disk full, version 000002-1f0c22ab, file /data/x.sst, offset 4194304: \
                    failed to write: No space left on device";
        assert_eq!(format_error(&error), expected);
        let vague = json!({
            "at_ms": 0, "kind": "storage", "version": null, "file": null, "offset": null, "error": "timed out",
        });
        assert_eq!(format_error(&vague), "1970-01-01 00:00:00Z, object storage failed: timed out");
        assert_eq!(format_field("last_error", &json!({ "of": "a later server" })), r#"{"of":"a later server"}"#);
    }

    #[test]
    fn desired_state_is_formatted_as_one_line() {
        let desired =
            json!({ "owner": "a\n", "generation": 7, "serve": "000001-0000000a", "prepare": "000002-0000000b" });
        let expected = r#"serve 000001-0000000a, prepare 000002-0000000b (generation 7 of owner "a\n")"#;
        assert_eq!(format_field("desired", &desired), expected);
    }

    #[test]
    fn password_is_first_line_of_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), "open sesame\r\nand more").unwrap();
        assert_eq!(KvCredentials::read(None, file.path().to_owned()).unwrap().password, "open sesame");
        fs::write(file.path(), "\nopen sesame").unwrap();
        let refused = KvCredentials::read(None, file.path().to_owned()).err().unwrap().to_string();
        assert!(refused.contains("is empty") && refused.contains(file.path().to_str().unwrap()), "{refused}");
    }
}

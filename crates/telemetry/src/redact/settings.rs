//! Redacts command-line arguments and environment variables.

use std::{env, ffi::OsString};

use super::is_identifier;

const WITHHELD: &str = "[withheld]";
/// Limit on the number of settings of a process.
const MAX_SETTINGS: usize = 256;
/// The prefixes of the environment variables that affect Dragnet. Other variables are not even named.
const VARIABLE_PREFIXES: &[&str] =
    &["DRAGNET_", "AWS_", "AZURE_", "GOOGLE_", "OTEL_", "SSL_CERT_", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "TMPDIR"];

/// The settings whose values are numbers, modes, addresses, or the paths of files.
#[rustfmt::skip]
const HARMLESS: &[&str] = &[
    "access", "advertise", "aws-default-region", "aws-region", "cache-dir", "dir", "exclude-dir", "group",
    "home-tenant", "http-listen", "identity", "join", "keep", "keyring", "listen", "local-auth", "log", "log-format",
    "metrics-listen", "metrics-tls", "name", "orchestrators", "tenant", "tmpdir",
];
/// The endings of the names of settings that are limits or periods.
#[rustfmt::skip]
const QUANTITIES: &[&str] = &[
    "-after", "-budget", "-bytes", "-entries", "-interval", "-keep", "-memory", "-mib", "-ms", "-s", "-size", "-space",
    "-timeout", "-ttl", "-wait", "jobs", "retention", "scanners",
];
/// The settings that are locations in object storage.
const LOCATIONS: &[&str] = &["backup-default-url", "backup-url", "datasets", "restore", "storage"];
const STORAGE_SCHEMES: &[&str] = &["az", "file", "gs", "s3"];

/// Returns the value of a flag or an environment variable if it is harmless, and otherwise `[withheld]`.
pub fn setting(name: &str, value: &str) -> String {
    let name = name.trim_start_matches('-').to_ascii_lowercase().replace('_', "-");
    let name = name.strip_prefix("dragnet-").unwrap_or(&name);
    let is_quantity = value.starts_with(|first: char| first.is_ascii_digit()) && value.len() <= 16;
    let is_harmless = if LOCATIONS.contains(&name) {
        // An identifier has no user name, password, query or fragment.
        let parts = value.split_once("://");
        parts.is_some_and(|(scheme, path)| {
            STORAGE_SCHEMES.contains(&scheme) && is_identifier(path) && !path.contains(':')
        })
    } else if name == "log" {
        is_identifier(&value.replace('=', ""))
    } else {
        is_identifier(value)
            && (HARMLESS.contains(&name) || (is_quantity && QUANTITIES.iter().any(|end| name.ends_with(end))))
    };
    if is_harmless { value.to_owned() } else { WITHHELD.to_owned() }
}

/// Returns this process's redacted flags and environment variables, as `NAME` or `NAME=VALUE`.
pub fn process_settings() -> Vec<String> {
    let lossy = |text: OsString| text.to_string_lossy().into_owned();
    let mut variables: Vec<_> = env::vars_os().map(|(name, value)| (lossy(name), lossy(value))).collect();
    variables.sort();
    let mut settings = flags(env::args_os().skip(1).map(lossy));
    settings.extend(variables.iter().filter_map(|(name, value)| variable(name, value)));
    settings.truncate(MAX_SETTINGS);
    settings
}

/// Redacts flags. Drops positional arguments.
fn flags(args: impl Iterator<Item = String>) -> Vec<String> {
    let mut args = args.peekable();
    let mut flags = Vec::new();
    while let Some(arg) = args.next() {
        let (name, value) = match arg.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None if arg.starts_with("--") => (arg.as_str(), args.next_if(|next| !next.starts_with("--"))),
            None => continue,
        };
        if name.starts_with("--") && is_identifier(name) {
            flags.push(value.map_or_else(|| name.to_owned(), |value| format!("{name}={}", setting(name, &value))));
        }
    }
    flags
}

fn variable(name: &str, value: &str) -> Option<String> {
    let upper = name.to_ascii_uppercase();
    let is_relevant = is_identifier(name) && VARIABLE_PREFIXES.iter().any(|prefix| upper.starts_with(prefix));
    is_relevant.then(|| format!("{name}={}", setting(name, value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_keep_only_harmless_values() {
        let line = "SECRET --bootstrap --listen 127.0.0.1:1 --session-ttl=10s --storage s3://b/p --kv a=redis://:SECRET@h \
                    --new-flag SECRET --log info,a=debug SECRET=1";
        let expected = [
            "--bootstrap",
            "--listen=127.0.0.1:1",
            "--session-ttl=10s",
            "--storage=s3://b/p",
            "--kv=[withheld]",
            "--new-flag=[withheld]",
            "--log=info,a=debug",
        ];
        assert_eq!(flags(line.split(' ').map(str::to_owned)), expected);
    }

    #[test]
    fn locations_with_credentials_are_withheld() {
        for url in ["s3://k:SECRET@b/p", "s3://k:SECRET/x", "az://c/p?sig=SECRET", "https://h/SECRET", "SECRET"] {
            assert_eq!(setting("DRAGNET_BACKUP_URL", url), WITHHELD, "{url}");
        }
    }

    #[test]
    fn unrelated_variables_are_dropped_and_numeric_secrets_withheld() {
        assert_eq!(variable("HOME", "/root"), None);
        assert_eq!(variable("DRAGNET_KV_PASSWORD", "1234").unwrap(), "DRAGNET_KV_PASSWORD=[withheld]");
        assert_eq!(variable("https_proxy", "http://u:p@h").unwrap(), "https_proxy=[withheld]");
        assert_eq!(variable("DRAGNET_BACKUP_KEEP", "24").unwrap(), "DRAGNET_BACKUP_KEEP=24");
    }
}

//! Reads a destination's URL, secret, headers and CA certificates. The secrets can come from a file, standard input or
//! the environment. The certificates come from a file.
//!
//! Errors about secrets never print the option's value, because the user may have passed the secret itself by mistake.

use std::{
    env,
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use client::alerts::Secret;
use types::{AlertFormat, MAX_CA_PEM_BYTES};
use url::Url;

use super::headers::HeaderArgs;
use crate::report::UsageError;

/// Maximum size of a file that holds a URL or a secret. The cluster applies lower limits to the URL and secret
/// themselves.
const MAX_SECRET_BYTES: usize = 4096;
pub(super) const STDIN: &str = "-";

#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "URL and secret")]
pub(super) struct SecretArgs {
    /// The receiver's URL. Use only for a URL without a secret, because other users of this machine can see
    /// command-line arguments
    #[arg(long, value_name = "URL", group = "url_source")]
    #[arg(value_parser = |text: &str| Ok::<_, !>(Secret::new(text)))]
    url: Option<Secret>,
    /// Read the URL from a file, or from standard input with -
    #[arg(long, value_name = "FILE", group = "url_source")]
    url_file: Option<PathBuf>,
    /// Read the URL from this environment variable
    #[arg(long, value_name = "VARIABLE", group = "url_source")]
    url_env: Option<String>,
    /// Read the webhook's signing secret, the Splunk token or S3's ACCESS_KEY_ID:SECRET_ACCESS_KEY from a file, or from
    /// standard input with -
    #[arg(long, value_name = "FILE", group = "secret_source")]
    secret_file: Option<PathBuf>,
    /// Read the secret from this environment variable
    #[arg(long, value_name = "VARIABLE", group = "secret_source")]
    secret_env: Option<String>,
    #[command(flatten)]
    headers: HeaderArgs,
}

/// A destination's URL, secret and headers. Each is `None` if the user did not provide it.
#[derive(Debug)]
pub(super) struct Secrets {
    pub(super) url: Option<Secret>,
    pub(super) secret: Option<Secret>,
    pub(super) headers: Option<Vec<(String, Secret)>>,
}

impl SecretArgs {
    pub(super) fn read(self, format: AlertFormat) -> Result<Secrets> {
        let Self { url, url_file, url_env, secret_file, secret_env, headers } = self;
        let from_stdin = [&url_file, &secret_file].iter().filter(|it| it.as_deref() == Some(Path::new(STDIN))).count();
        if from_stdin > 1 {
            return Err(usage("only one of --url-file and --secret-file can read standard input"));
        }
        if from_stdin + headers.count_from_stdin() > 1 {
            return Err(usage("--header-file cannot read standard input, because another option reads it"));
        }
        if url.as_ref().is_some_and(|url| looks_secret(url.expose(), format)) {
            return Err(usage(
                "a Slack URL, or one with a query or a password, is a secret, and other users can see arguments; \
                 pass it with --url-file or --url-env",
            ));
        }
        Ok(Secrets {
            url: url.or(read_source("--url", url_file.as_deref(), url_env.as_deref())?),
            secret: read_source("--secret", secret_file.as_deref(), secret_env.as_deref())?,
            headers: headers.read()?,
        })
    }
}

pub(super) fn usage(message: impl Into<String>) -> anyhow::Error {
    UsageError(message.into()).into()
}

fn looks_secret(url: &str, format: AlertFormat) -> bool {
    let has_credentials = |url: Url| !url.username().is_empty() || url.password().is_some() || url.query().is_some();
    format == AlertFormat::Slack || Url::parse(url).is_ok_and(has_credentials)
}

/// Reads the value of the option `PREFIX-file` or `PREFIX-env`.
pub(crate) fn read_source(prefix: &str, file: Option<&Path>, variable: Option<&str>) -> Result<Option<Secret>> {
    let (option, text) = match (file, variable) {
        (Some(path), _) if path == Path::new(STDIN) => ("file", read_text(io::stdin().lock(), MAX_SECRET_BYTES)),
        (Some(path), _) => ("file", read_file(path, MAX_SECRET_BYTES)),
        (None, Some(variable)) => {
            ("env", env::var(variable).ok().context("the variable is not set; pass its name, not its value"))
        }
        (None, None) => return Ok(None),
    };
    let secret = text.and_then(|text| single_line(&text));
    secret.map(Some).map_err(|error| usage(format!("failed to read {prefix}-{option}: {error:#}")))
}

/// Reads the PEM certificates of `--ca-file`.
pub(crate) fn read_ca(path: &Path) -> Result<String> {
    let pem = read_file(path, MAX_CA_PEM_BYTES).and_then(certificates_only);
    pem.map_err(|error| usage(format!("failed to read --ca-file {}: {error:#}", path.display())))
}

/// Rejects a file that holds a private key, because the cluster stores the CAs unencrypted.
fn certificates_only(pem: String) -> Result<String> {
    ensure!(!pem.contains("PRIVATE KEY"), "it contains a private key; pass only certificates");
    ensure!(pem.contains("-----BEGIN CERTIFICATE-----"), "it contains no certificate in PEM format");
    Ok(pem)
}

/// Reads a text file of at most `max_bytes` bytes.
pub(crate) fn read_file(path: &Path, max_bytes: usize) -> Result<String> {
    read_text(File::open(path)?, max_bytes)
}

/// Reads UTF-8, or UTF-16 with a byte order mark as PowerShell writes it. Removes the mark.
fn read_text(input: impl Read, max_bytes: usize) -> Result<String> {
    let mut bytes = Vec::new();
    input.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
    ensure!(bytes.len() <= max_bytes, "it is larger than {max_bytes} bytes");
    // An ASN.1 sequence with a length of 1 or 2 bytes, which is never valid UTF-8.
    if let [0x30, 0x81 | 0x82, ..] = bytes[..] {
        bail!("it is in DER format; convert it with `openssl x509 -inform der -in FILE`");
    }
    Ok(types::text::decode(bytes)?)
}

fn single_line(text: &str) -> Result<Secret> {
    let text = text.trim();
    ensure!(!text.is_empty(), "it is empty");
    ensure!(!text.contains(char::is_control), "it must be one line of text");
    Ok(Secret::new(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_secret(content: &[u8]) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        let args = SecretArgs { secret_file: Some(file.path().to_owned()), ..SecretArgs::default() };
        let secrets = args.read(AlertFormat::Json).map_err(|error| format!("{error:#}"))?;
        Ok(secrets.secret.unwrap().expose().to_owned())
    }

    #[test]
    fn file_holds_one_line_of_text() {
        assert_eq!(read_secret("\u{feff} hunter2\r\n\r\n".as_bytes()).unwrap(), "hunter2");
        assert_eq!(read_secret(b"\xff\xfeh\0i\0\r\0\n\0").unwrap(), "hi");
        assert_eq!(read_secret(b"\xfe\xff\0h\0i").unwrap(), "hi");
        for (content, reason) in [
            (&b" \n"[..], "it is empty"),
            (b"hunter2\nhunter3", "it must be one line of text"),
            (b"caf\xe9", "it is not text in UTF-8 or UTF-16"),
            (b"\xff\xfeh\0i", "it is not text in UTF-8 or UTF-16"),
            (b"\xff\xfe\0\xd8", "it is not text in UTF-8 or UTF-16"),
            (&[b'a'; MAX_SECRET_BYTES + 1], "it is larger than 4096 bytes"),
        ] {
            assert_eq!(read_secret(content).unwrap_err(), format!("failed to read --secret-file: {reason}"));
        }
        assert!(read_text(io::repeat(b'a'), 10).is_err());
    }

    #[test]
    fn ca_file_holds_only_pem_certificates() {
        let read = |content: &[u8]| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, content).unwrap();
            read_ca(file.path()).map_err(|error| error.to_string())
        };
        let pem = "-----BEGIN CERTIFICATE-----\n";
        assert_eq!(read(pem.as_bytes()).unwrap(), pem);
        assert!(read(format!("{pem}-----BEGIN EC PRIVATE KEY-----").as_bytes()).unwrap_err().contains("private key"));
        assert!(read(b"\x30\x82\x01\x7a").unwrap_err().contains("openssl x509 -inform der"));
        assert!(read(b"").unwrap_err().contains("no certificate"));
    }

    #[test]
    fn misplaced_secrets_are_rejected_and_not_repeated() {
        let url = |text: &str| SecretArgs { url: Some(Secret::new(text)), ..SecretArgs::default() };
        for (args, format) in [
            (url("https://example.com/hunter2"), AlertFormat::Slack),
            (url("https://example.com/?key=hunter2"), AlertFormat::Json),
            (url("https://:hunter2@example.com/"), AlertFormat::Json),
            (SecretArgs { url_file: Some("https://a/hunter2".into()), ..SecretArgs::default() }, AlertFormat::Json),
            (SecretArgs { secret_env: Some("hunter2=".into()), ..SecretArgs::default() }, AlertFormat::Json),
        ] {
            let error = args.read(format).unwrap_err();
            assert!(error.is::<UsageError>() && !format!("{error:#}").contains("hunter2"), "{error:#}");
        }
        let plain = url("https://example.com/in").read(AlertFormat::Json).unwrap();
        assert_eq!(plain.url.unwrap().expose(), "https://example.com/in");
    }

    #[test]
    fn only_one_option_reads_standard_input() {
        for (url_file, header_file) in [(Some(STDIN.into()), &["a=-"][..]), (None, &["a=-", "b=-"])] {
            let header_file = header_file.iter().map(|text| (*text).to_owned()).collect();
            let headers = HeaderArgs { header_file, header_env: Vec::new() };
            let error = SecretArgs { url_file, headers, ..SecretArgs::default() }.read(AlertFormat::Json).unwrap_err();
            assert_eq!(error.to_string(), "--header-file cannot read standard input, because another option reads it");
        }
    }
}

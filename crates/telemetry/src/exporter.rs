//! Configures the OTLP exporter's protocol (gRPC or HTTP) and TLS.
//!
//! The OpenTelemetry library reads most standard environment variables itself. TLS is set up here, because the library
//! ignores the TLS variables and, over gRPC, trusts no CA by default.

use std::{env, error::Error, fs, io, thread, time::Duration};

use opentelemetry_otlp::{
    SpanExporter, WithHttpConfig as _, WithTonicConfig as _,
    tonic_types::transport::{Certificate, ClientTlsConfig, Identity},
};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Default export timeout in milliseconds, from the OpenTelemetry specification.
const DEFAULT_TIMEOUT_MS: &str = "10000";

/// Builds the exporter from the environment variables.
pub(crate) fn from_env() -> Result<SpanExporter> {
    let is_encrypted = otlp_var("ENDPOINT").is_some_and(|endpoint| endpoint.starts_with("https://"));
    // Default to gRPC. The library's own default is HTTP.
    let is_grpc = otlp_var("PROTOCOL").is_none_or(|protocol| protocol == "grpc");
    Ok(match (is_grpc, is_encrypted) {
        (true, true) => SpanExporter::builder().with_tonic().with_tls_config(grpc_tls()?).build()?,
        (true, false) => SpanExporter::builder().with_tonic().build()?,
        (false, true) => SpanExporter::builder().with_http().with_http_client(http_client()?).build()?,
        (false, false) => SpanExporter::builder().build()?,
    })
}

/// Returns whether a collector endpoint is configured.
pub(crate) fn is_configured() -> bool {
    otlp_var("ENDPOINT").is_some()
}

/// Reads an OTLP environment variable. Prefers `OTEL_EXPORTER_OTLP_TRACES_<name>` to `OTEL_EXPORTER_OTLP_<name>`.
fn otlp_var(name: &str) -> Option<String> {
    let with_prefix = |prefix: &str| env::var(format!("{prefix}{name}")).ok().filter(|value| !value.is_empty());
    with_prefix("OTEL_EXPORTER_OTLP_TRACES_").or_else(|| with_prefix("OTEL_EXPORTER_OTLP_"))
}

fn read_otlp_file(name: &str) -> Result<Option<Vec<u8>>> {
    let read = |path: String| {
        fs::read(&path).map_err(|error| io::Error::new(error.kind(), format!("failed to read {path}: {error}")))
    };
    // The PEM parser would skip a section that starts with a byte order mark.
    let unmarked = |pem: Vec<u8>| String::from_utf8_lossy(&pem).replace('\u{feff}', "").into_bytes();
    Ok(otlp_var(name).map(read).transpose()?.map(unmarked))
}

fn grpc_tls() -> Result<ClientTlsConfig> {
    let tls = match read_otlp_file("CERTIFICATE")? {
        Some(ca) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca)),
        None => ClientTlsConfig::new().with_enabled_roots(),
    };
    Ok(match (read_otlp_file("CLIENT_CERTIFICATE")?, read_otlp_file("CLIENT_KEY")?) {
        (Some(certificate), Some(key)) => tls.identity(Identity::from_pem(certificate, key)),
        _ => tls,
    })
}

fn http_client() -> Result<reqwest::blocking::Client> {
    let timeout = otlp_var("TIMEOUT").unwrap_or_else(|| DEFAULT_TIMEOUT_MS.to_owned());
    let timeout =
        timeout.parse().map_err(|error| format!("invalid OTLP timeout {timeout:?}; expected milliseconds: {error}"))?;
    let mut client = reqwest::blocking::Client::builder().timeout(Duration::from_millis(timeout));
    if let Some(ca) = read_otlp_file("CERTIFICATE")? {
        client = client.tls_certs_only(reqwest::Certificate::from_pem_bundle(&ca)?);
    }
    if let (Some(mut certificate), Some(key)) = (read_otlp_file("CLIENT_CERTIFICATE")?, read_otlp_file("CLIENT_KEY")?) {
        certificate.extend_from_slice(&key);
        client = client.identity(reqwest::Identity::from_pem(&certificate)?);
    }
    // The blocking client has its own runtime, which must not be started inside another one.
    Ok(thread::spawn(move || client.build()).join().map_err(|_| "building the OTLP HTTP client panicked")??)
}

//! Logging, plus span export over OTLP when a collector is configured.
//!
//! This module has its own types, so programs that only call [`crate::init`] link none of the span export code. Binary
//! size matters for sidecars, which run by the thousand.

use std::{
    env,
    error::Error,
    io::{IsTerminal as _, stderr},
    process::ExitCode,
    time::Duration,
};

use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::{Resource, trace::SdkTracerProvider};
use tracing::{Subscriber, level_filters::LevelFilter, warn};
use tracing_subscriber::{
    Layer, filter::Targets, layer::SubscriberExt as _, registry::LookupSpan, util::SubscriberInitExt as _,
};

use crate::{Args, Format, Telemetry, chain::Chain, exporter, output::LogWriter, use_colours};

/// Timeout for flushing the remaining spans at shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// [`Telemetry`] that also exports spans. Buffered spans are flushed on drop, so drop this handle before the tokio
/// runtime.
#[derive(Debug)]
#[must_use = "use this to report a fatal error"]
pub struct Traced {
    telemetry: Telemetry,
    provider: Option<SdkTracerProvider>,
}

/// Initializes logging like [`crate::init`], and exports spans to the collector at `OTEL_EXPORTER_OTLP_ENDPOINT`.
/// `service` sets the service name.
///
/// Uses gRPC unless `OTEL_EXPORTER_OTLP_PROTOCOL` selects another protocol. Uses TLS if the endpoint starts with
/// `https://`. All standard OpenTelemetry variables apply (`OTEL_SERVICE_NAME`, `OTEL_TRACES_SAMPLER`,
/// `OTEL_EXPORTER_OTLP_CERTIFICATE`, ...).
///
/// Must be called inside the process's tokio runtime, which drives the connection. If the collector is unreachable,
/// spans are dropped. An invalid endpoint logs a warning and disables tracing.
pub fn init_traced(args: &Args, service: &'static str) -> Traced {
    if !exporter::is_configured() {
        return Traced { telemetry: crate::init(args), provider: None };
    }
    match provider(service) {
        Ok(provider) => {
            let lines = log_layer(args).and_then(crate::recent::Recorder).with_filter(args.log.to_env_filter());
            let subscriber = tracing_subscriber::registry().with(lines).with(span_layer(&provider, service));
            let telemetry = Telemetry::new(subscriber.try_init().is_err());
            Traced { telemetry, provider: Some(provider) }
        }
        Err(error) => {
            let telemetry = crate::init(args);
            warn!(error = %Chain(&*error), "failed to set up the OTLP exporter; tracing is disabled");
            Traced { telemetry, provider: None }
        }
    }
}

impl Traced {
    /// See [`Telemetry::fail`].
    pub fn fail(&self, code: u8, error: &dyn Error) -> ExitCode {
        self.telemetry.fail(code, error)
    }
}

impl Drop for Traced {
    fn drop(&mut self) {
        if let Some(provider) = &self.provider
            && let Err(error) = provider.shutdown_with_timeout(FLUSH_TIMEOUT)
        {
            warn!(%error, "failed to flush spans at shutdown");
        }
    }
}

fn provider(service: &'static str) -> Result<SdkTracerProvider, Box<dyn Error + Send + Sync>> {
    let exporter = exporter::from_env()?;
    let resource = Resource::builder();
    let resource = match env::var_os("OTEL_SERVICE_NAME") {
        Some(_) => resource,
        None => resource.with_service_name(service),
    };
    let version = opentelemetry::KeyValue::new("service.version", crate::build_info());
    let resource = resource.with_attribute(version).build();
    Ok(SdkTracerProvider::builder().with_batch_exporter(exporter).with_resource(resource).build())
}

/// Returns a layer that exports spans at `info` and above. Excludes the spans of openraft and of the libraries that the
/// exporter uses. Exporting the exporter's own spans would loop forever.
fn span_layer<S>(provider: &SdkTracerProvider, service: &'static str) -> impl Layer<S>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    let excluded = [
        "openraft",
        "h2",
        "hyper",
        "hyper_util",
        "tonic",
        "tower",
        "opentelemetry",
        "opentelemetry_sdk",
        "opentelemetry_otlp",
    ];
    let filter = Targets::new().with_default(LevelFilter::INFO);
    let filter = filter.with_targets(excluded.map(|target| (target, LevelFilter::OFF)));
    tracing_opentelemetry::layer().with_tracer(provider.tracer(service)).with_filter(filter)
}

fn log_layer<S>(args: &Args) -> Box<dyn Layer<S> + Send + Sync>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    let layer = tracing_subscriber::fmt::layer().with_writer(LogWriter::default()).log_internal_errors(false);
    match args.format(stderr().is_terminal()) {
        Format::Text => layer.with_ansi(use_colours()).boxed(),
        Format::Json => layer.json().flatten_event(true).boxed(),
    }
}

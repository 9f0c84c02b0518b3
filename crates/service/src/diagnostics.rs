//! Collects this process's part of a diagnostic bundle.

use std::{
    fmt,
    sync::{Arc, Mutex, Weak},
};

use types::Lock as _;

use crate::routes::add_process_metrics;

/// Limit on the size of [`Diagnostics`]: the metrics, 1 MB of log lines and 256 settings of at most 700 bytes.
pub const MAX_BYTES: usize = 3 << 20;
const MAX_METRICS_BYTES: usize = 1792 << 10;

type Encode = dyn Fn(&mut String) -> fmt::Result + Send + Sync;

static METRICS: Mutex<Option<Weak<Encode>>> = Mutex::new(None);

/// Makes the process's metrics part of its diagnostics, as long as this value exists.
pub struct MetricsSource {
    _encode: Arc<Encode>,
}

impl MetricsSource {
    /// Registers a function that appends all metrics in OpenMetrics format.
    pub fn register(encode: impl Fn(&mut String) -> fmt::Result + Send + Sync + 'static) -> Self {
        let encode: Arc<Encode> = Arc::new(encode);
        *METRICS.locked() = Some(Arc::downgrade(&encode));
        Self { _encode: encode }
    }
}

impl fmt::Debug for MetricsSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("MetricsSource(..)")
    }
}

/// A process's version, settings, metrics and recent log lines. See [`telemetry::redact`] for what they omit.
#[derive(Debug)]
pub struct Diagnostics {
    pub program_version: String,
    pub settings: Vec<String>,
    /// `None` if there are no metrics, or if they are too large.
    pub metrics: Option<String>,
    pub log_lines: Vec<String>,
}

/// Collects the diagnostics. Encoding the metrics may block for milliseconds.
pub fn collect() -> Diagnostics {
    Diagnostics {
        program_version: telemetry::build_info().to_owned(),
        settings: telemetry::redact::process_settings(),
        metrics: metrics(),
        log_lines: telemetry::recent::lines(),
    }
}

fn metrics() -> Option<String> {
    let encode = METRICS.locked().as_ref()?.upgrade()?;
    let mut text = String::new();
    encode(&mut text).ok()?;
    add_process_metrics(&mut text);
    (text.len() <= MAX_METRICS_BYTES).then_some(text)
}

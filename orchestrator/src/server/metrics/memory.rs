//! Metrics for the memory budget.

use std::fmt;

use service::budget::{self, Usage};

use super::MetricWriter;

pub(super) fn encode(out: &mut MetricWriter<'_>) -> fmt::Result {
    let Usage { capacity, used, waiting, refused } = budget::process().usage();
    out.gauge("memory_budget_bytes", "Memory for calls and background jobs (--memory-budget)", capacity as u64)?;
    out.gauge("memory_charged_bytes", "Memory that calls and background jobs have reserved", used as u64)?;
    out.gauge("memory_waiting", "Calls and background jobs that wait for the memory budget", waiting as u64)?;
    out.counter("memory_refusals", "Calls that were asked to retry because the memory budget was full", refused)
}

//! Metrics for the health of background jobs. A member exports only the jobs that it runs now.

use std::fmt;

use prometheus_client::{
    encoding::EncodeMetric as _,
    metrics::{MetricType, counter::ConstCounter},
};
use protocol::v1::BackgroundJob;

use super::{MetricWriter, PREFIX};

pub(super) fn encode(jobs: &[BackgroundJob], out: &mut MetricWriter<'_>) -> fmt::Result {
    let series = |value: fn(&BackgroundJob) -> u64| -> Vec<_> {
        jobs.iter().map(|job| ([("job_name", job.name.as_str())], value(job))).collect()
    };
    let help = "1 if a background job has failed or hung since its last success, otherwise 0";
    out.family("background_job_failing", help, &series(|job| job.error.is_some().into()))?;
    let help = "Unix time of a background job's last success on this node, or 0 if there is none";
    out.family("background_job_last_success_timestamp_seconds", help, &series(|job| job.last_success_ms / 1000))?;
    let (name, failures) = (format!("{PREFIX}background_job_failures"), series(|job| job.failures));
    let mut family = out.0.encode_descriptor(&name, "Failed runs of a background job", None, MetricType::Counter)?;
    failures.iter().try_for_each(|(labels, value)| ConstCounter::new(*value).encode(family.encode_family(labels)?))
}

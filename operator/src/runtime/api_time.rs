//! Reads the API server's clock, which dates the creation of resources.

use std::time::Duration;

use axum::http::{Request, header::DATE};
use jiff::{Timestamp, fmt::rfc2822::DateTimeParser};
use kube::client::Body;
use tokio::time::Instant;

use super::{Context, Error};

/// Returns the API server's time. The result errs towards a later time, by about 1 s at most.
pub(crate) async fn now(ctx: &Context) -> Result<Timestamp, Error> {
    let request = Request::get("/version").body(Body::empty()).expect("the path is valid");
    ctx.metrics.request("get");
    let started = Instant::now();
    let response = ctx.client.send(request).await.map_err(Error::api("read the API server's clock"))?;
    let date = response.headers().get(DATE).and_then(|value| value.to_str().ok());
    Ok(estimate(date, started.elapsed(), Timestamp::now()))
}

/// Estimates a server's time from the `Date` header of a response that took `elapsed`.
///
/// The header has whole seconds, so the `local` time is more precise if it agrees with the header.
fn estimate(date: Option<&str>, elapsed: Duration, local: Timestamp) -> Timestamp {
    let Some(Ok(earliest)) = date.map(|date| DateTimeParser::new().parse_timestamp(date)) else { return local };
    let Ok(latest) = earliest.checked_add(elapsed + Duration::from_secs(1)) else { return local };
    if (earliest..=latest).contains(&local) { local } else { latest }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_clock_counts_only_if_it_agrees_with_the_server() {
        let at = |time: &str| format!("2027-01-05T{time}Z").parse::<Timestamp>().unwrap();
        let date = Some("Tue, 05 Jan 2027 12:00:00 GMT");
        for (date, local, expected) in [
            (date, "12:00:00.3", "12:00:00.3"),
            (date, "11:00:00", "12:00:01.1"),
            (date, "13:00:00", "12:00:01.1"),
            (Some("noon"), "13:00:00", "13:00:00"),
            (None, "13:00:00", "13:00:00"),
        ] {
            assert_eq!(estimate(date, Duration::from_millis(100), at(local)), at(expected), "{date:?} {local}");
        }
    }
}

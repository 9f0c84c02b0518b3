//! Tests of the engine with the real state machine, a directory as storage, and HTTP receivers on loopback.

#![cfg(test)]

mod cluster;
mod failures;
mod host;
mod receiver;
mod selection;

use std::time::Duration;

/// Polls until `check` returns a value, for up to 60 seconds.
async fn wait_for<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
    loop {
        if let Some(value) = check() {
            return value;
        }
        assert!(tokio::time::Instant::now() < deadline, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

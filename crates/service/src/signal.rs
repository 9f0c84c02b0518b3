//! Waits for the signals that request a graceful shutdown.

use std::io;

use tokio::signal::unix::{SignalKind, signal};

/// Returns a future that completes on the first SIGTERM or SIGINT after this call. Signals are caught even before the
/// future is first polled.
///
/// Fails if the signal handlers cannot be installed. Must be called inside a tokio runtime.
pub fn try_shutdown() -> io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

/// Like [`try_shutdown`], but never completes if the handlers cannot be installed. The signal's default action then
/// terminates the process.
pub fn shutdown() -> impl Future<Output = ()> {
    let installed = try_shutdown();
    async move {
        match installed {
            Ok(received) => received.await,
            Err(_) => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustix::process::{Signal, getpid, kill_process};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn signal_before_the_first_poll_is_not_lost() {
        let received = shutdown();
        kill_process(getpid(), Signal::TERM).unwrap();
        timeout(Duration::from_secs(30), received).await.unwrap();
    }
}

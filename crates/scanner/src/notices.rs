//! Deduplicates notices about missing sandbox features. Every scanner prints these notices at startup, but each notice
//! is logged only once.

use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) const NO_NAMESPACES: &str = "unprivileged user namespaces are disabled, so only the seccomp filter isolates \
     scanners from the network and other processes";
pub(crate) const NO_LANDLOCK: &str =
    "this kernel has no Landlock, so only the seccomp filter isolates scanners from files and ports";

static LOGGED: [(&str, AtomicBool); 2] =
    [(NO_NAMESPACES, AtomicBool::new(false)), (NO_LANDLOCK, AtomicBool::new(false))];

/// Returns whether `line` is a notice about a missing sandbox feature. Logs each such notice only the first time that
/// it is seen.
pub(crate) fn log_once(line: &str) -> bool {
    let notice = LOGGED.iter().find(|(notice, _)| *notice == line);
    if notice.is_some_and(|(_, is_logged)| !is_logged.swap(true, Ordering::Relaxed)) {
        tracing::info!("{line}");
    }
    notice.is_some()
}

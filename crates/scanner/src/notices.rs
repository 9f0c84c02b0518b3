//! Logs each notice about a missing sandbox feature only once, although every scanner prints the notices at startup.

use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) const NO_NAMESPACES: &str = "unprivileged user namespaces are disabled, so only the seccomp filter isolates \
     scanners from the network and other processes";
pub(crate) const NO_LANDLOCK: &str =
    "this kernel has no Landlock, so only the seccomp filter isolates scanners from files and ports";

static LOGGED: [(&str, AtomicBool); 2] =
    [(NO_NAMESPACES, AtomicBool::new(false)), (NO_LANDLOCK, AtomicBool::new(false))];

/// Returns whether `line` is a known notice, and logs it the first time.
pub(crate) fn log_once(line: &str) -> bool {
    let notice = LOGGED.iter().find(|(notice, _)| *notice == line);
    if notice.is_some_and(|(_, is_logged)| !is_logged.swap(true, Ordering::Relaxed)) {
        tracing::info!("{line}");
    }
    notice.is_some()
}

//! Limits the rate of reloads, which any client may request.

use std::{mem, time::Duration};

use tokio::time::Instant;

const MIN_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Reloads {
    is_requested: bool,
    last: Option<Instant>,
}

impl Reloads {
    pub(crate) fn request(&mut self) {
        self.is_requested = true;
    }

    /// Returns whether to reload at `now`. Requests that come too early share one later reload.
    pub(crate) fn take(&mut self, now: Instant) -> bool {
        let is_due = self.last.is_none_or(|last| now >= last + MIN_INTERVAL) && mem::take(&mut self.is_requested);
        if is_due {
            self.last = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn early_requests_share_one_later_reload() {
        let (mut reloads, start) = (Reloads::default(), Instant::now());
        let due = (0..300).filter(|second| {
            if (5..20).contains(second) {
                reloads.request();
            }
            reloads.take(start + Duration::from_secs(*second))
        });
        assert_eq!(due.collect::<Vec<u64>>(), [5, 65]);
    }
}

//! Coordinates the requests of a destination's two lanes, which go to the same receiver.
//!
//! Both lanes obey `Retry-After`. Once the receiver limits its rate, live alerts go first.

use scheduling::Lane;
use tokio::sync::watch;

/// The receiver's recent responses, indexed by [`Lane`].
#[derive(Default)]
pub(crate) struct Traffic(watch::Sender<[LaneTraffic; 2]>);

#[derive(Clone, Copy, Default)]
struct LaneTraffic {
    /// Number of waves (groups of concurrent requests) that the lane has started. It sends one at a time.
    started: u64,
    /// The latest wave in which the receiver accepted a request, counting from 1.
    accepted: u64,
    /// Whether the lane is waiting for a rate limit, during which the other lane must not send.
    is_throttled: bool,
    /// Whether the lane has a rejected alert, which can fail only after the receiver accepts another.
    has_rejections: bool,
}

impl Traffic {
    pub(crate) fn started(&self, lane: Lane) -> u64 {
        self.0.borrow()[lane as usize].started
    }

    pub(crate) fn start_wave(&self, lane: Lane) {
        self.0.send_modify(|lanes| lanes[lane as usize].started += 1);
    }

    pub(crate) fn accepted(&self, lane: Lane) -> u64 {
        self.0.borrow()[lane as usize].accepted
    }

    pub(crate) fn record_acceptance(&self, lane: Lane) {
        self.0.send_modify(|lanes| lanes[lane as usize].accepted = lanes[lane as usize].started);
    }

    /// Waits until [`Self::accepted`] exceeds `seen`.
    pub(crate) async fn wait_for_acceptance(&self, lane: Lane, seen: u64) {
        _ = self.0.subscribe().wait_for(|lanes| lanes[lane as usize].accepted > seen).await;
    }

    pub(crate) fn set_throttled(&self, lane: Lane, is_throttled: bool) {
        self.0.send_if_modified(|lanes| {
            std::mem::replace(&mut lanes[lane as usize].is_throttled, is_throttled) != is_throttled
        });
    }

    pub(crate) fn has_rejections(&self, lane: Lane) -> bool {
        self.0.borrow()[lane as usize].has_rejections
    }

    pub(crate) fn set_rejections(&self, lane: Lane, has_rejections: bool) {
        self.0.send_if_modified(|lanes| {
            std::mem::replace(&mut lanes[lane as usize].has_rejections, has_rejections) != has_rejections
        });
    }

    /// Returns whether `lane` must stop sending, because the other one is throttled.
    pub(crate) fn must_yield(&self, lane: Lane) -> bool {
        self.0.borrow()[lane.other() as usize].is_throttled
    }

    /// Waits until `lane` may send. If the live lane has to wait, it becomes throttled too, so that it goes next.
    pub(crate) async fn wait_for_turn(&self, lane: Lane) {
        if lane == Lane::Live && self.must_yield(lane) {
            self.set_throttled(lane, true);
        }
        _ = self.0.subscribe().wait_for(|lanes| !lanes[lane.other() as usize].is_throttled).await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn live_lane_obeys_a_rate_limit_and_then_goes_first() {
        let traffic = Traffic::default();
        let has_turn = |lane| traffic.wait_for_turn(lane).now_or_never().is_some();
        traffic.set_throttled(Lane::Retroactive, true);
        assert!(!has_turn(Lane::Live));
        traffic.set_throttled(Lane::Retroactive, false);
        assert_eq!(Lane::ALL.map(has_turn), [false, true]);
        traffic.set_throttled(Lane::Live, false);
        assert_eq!(Lane::ALL.map(has_turn), [true, true]);
    }
}

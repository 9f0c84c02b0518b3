//! Resolves the target's host name periodically, so that the filter follows an agent to a new address without a
//! restart.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tracing::field::display;
use tracing::{info, warn};

use crate::config::{self, Listen, Target};
use crate::metrics::Metrics;
use crate::shared::{Destination, ResolveTrigger, Shared};

/// Minimum interval between DNS lookups. Failed sends trigger lookups, so this interval protects the DNS server while
/// the metrics agent is down.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Resolver {
    pub(crate) shared: Arc<Shared>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) listen: Vec<Listen>,
    pub(crate) interval: Duration,
}

impl Resolver {
    /// Runs until the process stops.
    pub(crate) fn run(self) {
        while !self.shared.is_stopping() {
            let trigger = self.shared.wait_for_trigger(self.interval);
            if self.shared.is_stopping() {
                return;
            }
            self.refresh(trigger);
            self.wait_min_interval();
        }
    }

    fn refresh(&self, trigger: ResolveTrigger) {
        let current = self.shared.current();
        let (Target::Udp { .. }, previous) = (&current.target, current.destination) else { return };
        match resolve(&current.target, previous.as_ref(), trigger, &self.listen) {
            Ok(found) if Some(&found) != previous.as_ref() => {
                let (agent, refused) = (&current.target, trigger == ResolveTrigger::Refused);
                let from = previous.as_ref().map(display);
                info!(%agent, from, to = %found, refused, "target address changed");
                self.metrics.target_changes.fetch_add(1, Ordering::Relaxed);
                self.shared.redirect(&current.target, found);
            }
            Ok(_unchanged) => {}
            Err(error) => {
                warn!(agent = %current.target, error, "failed to resolve the target; keeping its last address")
            }
        }
    }

    fn wait_min_interval(&self) {
        let interval = MIN_INTERVAL.min(self.interval);
        self.shared.wait_for_stop(interval);
    }
}

/// Resolves `target` to the one address to forward to.
///
/// Keeps the previous address as long as DNS still returns that address. If the address refuses traffic, moves to the
/// next address in round-robin order. Skips the filter's own listen addresses, and fails if no other address remains.
pub(crate) fn resolve(
    target: &Target,
    before: Option<&Destination>,
    trigger: ResolveTrigger,
    listen: &[Listen],
) -> Result<Destination, Box<dyn Error>> {
    match target {
        Target::Unix(path) if listen.contains(&Listen::Unix(path.clone())) => {
            Err(config::Error::Loop { target: target.to_string() }.into())
        }
        Target::Unix(path) => Ok(Destination::Unix(path.clone())),
        Target::Udp { host, port } => {
            let addresses = Target::addresses(host, *port)?;
            let (good, ours): (Vec<_>, Vec<_>) =
                addresses.into_iter().partition(|address| Target::check(*address, listen).is_ok());
            if let (true, Some(address)) = (good.is_empty(), ours.first()) {
                Target::check(*address, listen)?;
            }
            Ok(Destination::Udp(choose(&good, before, trigger).ok_or("the host has no address")?))
        }
    }
}

/// Picks the address to use, or returns `None` if `addresses` is empty.
fn choose(addresses: &[SocketAddr], before: Option<&Destination>, trigger: ResolveTrigger) -> Option<SocketAddr> {
    let at = addresses.iter().position(|address| Some(&Destination::Udp(*address)) == before);
    let next = match at {
        Some(at) if trigger == ResolveTrigger::Refused => (at + 1) % addresses.len(),
        Some(at) => at,
        None => 0,
    };
    addresses.get(next).copied()
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;
    use crate::config::Pack;
    use crate::filter::Policy;
    use crate::rules::{Patterns, PrefixList, Rules};
    use crate::shared::ActiveConfig;

    #[test]
    fn replaces_an_address_that_is_no_longer_listed() {
        let resolver = resolver("localhost", Some(udp([192, 0, 2, 1])));
        resolver.refresh(ResolveTrigger::None);
        let Some(Destination::Udp(address)) = resolver.shared.current().destination else {
            unreachable!("the target is UDP")
        };
        assert!(address.ip().is_loopback());
        assert_eq!((resolver.metrics.target_changes.load(Ordering::Relaxed), resolver.shared.generation()), (1, 1));
    }

    #[test]
    fn keeps_an_address_that_is_still_listed() {
        let resolver = resolver("127.0.0.1", Some(udp([127, 0, 0, 1])));
        resolver.refresh(ResolveTrigger::None);
        assert_eq!(resolver.shared.generation(), 0);
    }

    #[test]
    fn keeps_the_last_address_if_the_lookup_fails() {
        let resolver = resolver("agent.invalid", Some(udp([192, 0, 2, 1])));
        resolver.refresh(ResolveTrigger::None);
        assert_eq!(resolver.shared.current().destination, Some(udp([192, 0, 2, 1])));
    }

    #[test]
    fn ignores_a_lookup_for_a_replaced_target() {
        let resolver = resolver("127.0.0.1", None);
        let old = Target::Udp { host: "before".to_owned(), port: 8125 };
        resolver.shared.redirect(&old, udp([192, 0, 2, 1]));
        assert_eq!(resolver.shared.current().destination, None);
    }

    #[test]
    fn rejects_a_target_that_is_the_filter_itself() {
        let ours = [Listen::Udp(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 8125)))];
        let target = Target::Udp { host: "127.0.0.1".to_owned(), port: 8125 };
        assert!(resolve(&target, None, ResolveTrigger::None, &ours).is_err());
        let other = Target::Udp { host: "127.0.0.1".to_owned(), port: 8126 };
        assert!(resolve(&other, None, ResolveTrigger::None, &ours).is_ok());

        let ours = [Listen::Unix("/run/filter.sock".into())];
        let unix = |path: &str| resolve(&Target::Unix(path.into()), None, ResolveTrigger::None, &ours);
        assert!(unix("/run/filter.sock").unwrap_err().to_string().contains("forwarding loop"));
        assert!(unix("/run/agent.sock").is_ok());
    }

    #[test]
    fn moves_to_the_next_address_after_a_refusal() {
        let (first, second) = (SocketAddr::from(([192, 0, 2, 1], 8125)), SocketAddr::from(([192, 0, 2, 2], 8125)));
        let from = |before: SocketAddr, trigger| choose(&[first, second], Some(&Destination::Udp(before)), trigger);
        assert_eq!(
            (from(first, ResolveTrigger::Refused), from(second, ResolveTrigger::Refused)),
            (Some(second), Some(first))
        );
        assert_eq!(
            (from(second, ResolveTrigger::None), from(second, ResolveTrigger::Failed)),
            (Some(second), Some(second))
        );
        assert_eq!(choose(&[first], Some(&Destination::Udp(first)), ResolveTrigger::Refused), Some(first));
    }

    fn udp(ip: [u8; 4]) -> Destination {
        Destination::Udp(SocketAddr::from((IpAddr::from(ip), 8125)))
    }

    fn resolver(host: &str, destination: Option<Destination>) -> Resolver {
        let rules = Rules::new(PrefixList::default(), Patterns::default(), None);
        let current = ActiveConfig {
            policy: Arc::new(Policy { rules, dry_run: false, max_line_bytes: 8192, join_datagrams: true }),
            pack: Pack { max_datagram_bytes: 1432, delay: Duration::ZERO },
            target: Target::Udp { host: host.to_owned(), port: 8125 },
            destination,
        };
        let (shared, metrics) = (Arc::new(Shared::new(current)), Arc::default());
        Resolver { shared, metrics, listen: Vec::new(), interval: Duration::from_secs(30) }
    }
}

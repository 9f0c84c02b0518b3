//! Decides which IP addresses may be contacted.
//!
//! Link-local addresses and cloud metadata services hand out the machine's credentials, so they are never allowed.
//! Names are checked after DNS resolution, and the connection uses the addresses that were checked.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use url::{Host, Url};

use crate::RequestError;

/// Metadata services outside the link-local range: Alibaba Cloud, Azure and Oracle Cloud.
const METADATA_V4: [Ipv4Addr; 3] =
    [Ipv4Addr::new(100, 100, 100, 200), Ipv4Addr::new(168, 63, 129, 16), Ipv4Addr::new(192, 0, 0, 192)];

/// The set of IP addresses that a request may connect to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reach {
    /// Allows public, private and loopback addresses. Use this for URLs that an administrator has approved.
    Internal,
    /// Allows only public addresses. Use this for URLs that a remote server chose, such as redirect targets.
    Public,
}

impl Reach {
    /// Returns whether `address` may be contacted.
    pub fn allows(self, address: IpAddr) -> bool {
        let address = unwrap_ipv4(address);
        !is_forbidden(address) && (self == Self::Internal || !is_internal(address))
    }

    /// Fails unless all `addresses` are allowed. A host name is therefore rejected if even one of its addresses is
    /// forbidden.
    pub(crate) fn check(self, addresses: impl IntoIterator<Item = IpAddr>) -> Result<(), RequestError> {
        match addresses.into_iter().find(|address| !self.allows(*address)) {
            None => Ok(()),
            Some(address) if Self::Internal.allows(address) => Err(RequestError::NotPublic { address }),
            Some(address) => Err(RequestError::Forbidden { address }),
        }
    }
}

/// Resolves a URL's host, and checks that `reach` allows its addresses. The caller must connect to these addresses,
/// because resolving the name again could yield unchecked ones.
pub async fn resolve(url: &Url, reach: Reach) -> Result<Vec<SocketAddr>, RequestError> {
    let port = url.port_or_known_default().unwrap_or_default();
    match literal(url) {
        Some(address) => reach.check([address]).map(|()| vec![SocketAddr::new(address, port)]),
        None => resolve_name(url.host_str().unwrap_or_default(), port, reach).await,
    }
}

pub(crate) async fn resolve_name(name: &str, port: u16, reach: Reach) -> Result<Vec<SocketAddr>, RequestError> {
    let failed = |error: std::io::Error| RequestError::Resolve { host: name.to_owned(), reason: error.to_string() };
    let addresses: Vec<SocketAddr> = tokio::net::lookup_host((name, port)).await.map_err(failed)?.collect();
    reach.check(addresses.iter().map(SocketAddr::ip))?;
    Ok(addresses)
}

/// Returns the URL's host if it is an IP address.
pub(crate) fn literal(url: &Url) -> Option<IpAddr> {
    match url.host()? {
        Host::Ipv4(address) => Some(address.into()),
        Host::Ipv6(address) => Some(address.into()),
        Host::Domain(_) => None,
    }
}

/// Extracts the IPv4 address from an IPv4-mapped, IPv4-compatible, NAT64 or 6to4 address. Returns any other address
/// unchanged.
fn unwrap_ipv4(address: IpAddr) -> IpAddr {
    let IpAddr::V6(v6) = address else { return address };
    let join = |high: u16, low: u16| IpAddr::V4(Ipv4Addr::from(u32::from(high) << 16 | u32::from(low)));
    match v6.segments() {
        _ if v6.is_loopback() => address,
        [0, 0, 0, 0, 0, 0 | 0xffff, high, low] | [0x64, 0xff9b, .., high, low] | [0x2002, high, low, ..] => {
            join(high, low)
        }
        _ => address,
    }
}

fn is_forbidden(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => {
            let is_unicast = !(v4.octets()[0] == 0 || v4.is_multicast() || v4.is_broadcast());
            !is_unicast || v4.is_link_local() || METADATA_V4.contains(&v4)
        }
        IpAddr::V6(v6) => v6.is_multicast() || v6.is_unicast_link_local() || is_metadata_v6(v6),
    }
}

/// Returns whether an address belongs to the metadata services of AWS or Google Cloud.
fn is_metadata_v6(address: Ipv6Addr) -> bool {
    matches!(address.segments(), [0xfd00, 0xec2, ..] | [0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254])
}

fn is_internal(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => {
            // Carrier-grade NAT, protocol assignments, benchmarking and the reserved range. Cluster networks use all of
            // these ranges for internal addresses.
            let is_special =
                matches!(v4.octets(), [100, 64..=127, ..] | [192, 0, 0, _] | [198, 18..=19, ..] | [240..=255, ..]);
            is_special || v4.is_private() || v4.is_loopback()
        }
        // Global unicast addresses are 2000::/3.
        IpAddr::V6(v6) => v6.segments()[0] >> 13 != 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_allowed(addresses: &str, internal: bool, public: bool) {
        for text in addresses.split_whitespace() {
            let address = text.parse().unwrap();
            assert_eq!((Reach::Internal.allows(address), Reach::Public.allows(address)), (internal, public), "{text}");
        }
    }

    #[test]
    fn link_local_and_metadata_addresses_are_never_allowed() {
        assert_allowed("169.254.169.254 169.254.0.0 169.254.255.255 fe80::1 febf::1", false, false);
        assert_allowed("100.100.100.200 168.63.129.16 192.0.0.192 fd00:ec2::254 fd20:ce::254", false, false);
        assert_allowed("0.0.0.0 :: 224.0.0.1 255.255.255.255 ff02::1", false, false);
    }

    #[test]
    fn ipv6_forms_of_an_ipv4_address_are_treated_like_it() {
        assert_allowed("::ffff:169.254.169.254 ::169.254.169.254 64:ff9b::a9fe:a9fe 2002:a9fe:a9fe::1", false, false);
        assert_allowed("::ffff:10.0.0.1 64:ff9b::7f00:1 2002:c0a8:1::", true, false);
        assert_allowed("::ffff:203.0.113.7 64:ff9b::cb00:7107", true, true);
    }

    #[test]
    fn private_addresses_need_internal_reach() {
        assert_allowed("127.0.0.1 ::1 10.1.2.3 172.16.0.1 192.168.0.1 100.64.0.1 240.0.0.1 fd12::1", true, false);
        assert_allowed("203.0.113.7 169.253.255.255 169.255.0.0 172.32.0.1 100.128.0.1 2001:db8::1", true, true);
    }

    #[test]
    fn one_forbidden_address_refuses_the_whole_name() {
        let [public, private, link_local] = ["203.0.113.7", "10.0.0.1", "169.254.1.1"].map(|it| it.parse().unwrap());
        assert_eq!(Reach::Internal.check([public, private]), Ok(()));
        assert_eq!(Reach::Internal.check([public, link_local]), Err(RequestError::Forbidden { address: link_local }));
        assert_eq!(Reach::Public.check([public, private]), Err(RequestError::NotPublic { address: private }));
    }
}

//! Determines the client address behind a proxy. Anyone can send `X-Forwarded-For`, so only the entries appended by
//! trusted proxies count.

use axum::http::HeaderMap;
use ipnet::IpNet;
use std::net::{IpAddr, SocketAddr};

const FORWARDED_FOR: &str = "x-forwarded-for";

/// Parses an IP address or a CIDR range.
pub(super) fn parse_network(text: &str) -> Result<IpNet, &'static str> {
    let text = text.trim();
    let network = text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse());
    network.map_err(|_| "expected an address or a network, such as 10.1.2.3 or 10.0.0.0/8")
}

/// Returns the client address if `peer` is one of `proxies`: the last address in the header that is not a trusted
/// proxy.
pub(super) fn client_address(proxies: &[IpNet], peer: IpAddr, headers: &HeaderMap) -> Option<IpAddr> {
    let is_proxy = |address: IpAddr| proxies.iter().any(|network| network.contains(&address));
    if !is_proxy(peer) {
        return None;
    }
    let lines = headers.get_all(FORWARDED_FOR).iter().rev();
    let mut client = None;
    for hop in lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b',')) {
        let address = parse_hop(hop)?;
        client = Some(address);
        if !is_proxy(address) {
            break;
        }
    }
    client
}

/// Parses one entry of the header. Some load balancers add the port.
fn parse_hop(hop: &[u8]) -> Option<IpAddr> {
    let hop = std::str::from_utf8(hop).ok()?.trim();
    let with_port = || hop.parse::<SocketAddr>().ok().map(|socket| socket.ip());
    Some(hop.parse().ok().or_else(with_port)?.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_contain_addresses_with_their_prefix() {
        for (network, address, expected) in [
            ("10.0.0.0/8", "10.255.0.1", true),
            ("10.0.0.0/8", "11.0.0.0", false),
            ("10.1.2.3", "10.1.2.3", true),
            ("10.1.2.3", "10.1.2.2", false),
            ("0.0.0.0/0", "192.0.2.1", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "fd00::1", true),
            ("fd00::/8", "fe00::1", false),
        ] {
            let found = parse_network(network)
                .unwrap()
                .contains(&address.parse::<IpAddr>().unwrap());
            assert_eq!(found, expected, "{network} {address}");
        }
        for bad in ["", "proxy", "10.0.0.0/33", "10.0.0.0/", "10.0.0.0/8/8", "::/129"] {
            assert!(parse_network(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn only_entries_from_trusted_proxies_are_used() {
        let proxies = ["10.0.0.0/8".parse().unwrap()];
        for (peer, lines, expected) in [
            ("10.0.0.1", &["192.0.2.7"][..], Some("192.0.2.7")),
            ("10.0.0.1", &["192.0.2.66, 192.0.2.7, 10.0.0.2"], Some("192.0.2.7")),
            ("10.0.0.1", &["made up", "192.0.2.7:4711"], Some("192.0.2.7")),
            ("10.0.0.1", &["10.0.0.9"], Some("10.0.0.9")),
            ("10.0.0.1", &["192.0.2.66, unknown"], None),
            ("10.0.0.1", &[], None),
            ("192.0.2.7", &["192.0.2.66"], None),
        ] {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(FORWARDED_FOR, line.parse().unwrap());
            }
            let found = client_address(&proxies, peer.parse().unwrap(), &headers);
            assert_eq!(found, expected.map(|client| client.parse().unwrap()), "{lines:?}");
        }
    }
}

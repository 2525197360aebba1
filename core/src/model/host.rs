//! The brackets of an IPv6 address. `host:port` needs them, but a resolver, a certificate and ssh take the bare address.

use std::net::IpAddr;

/// Removes one pair. A single bracket stays, so that whatever validates the host refuses it.
pub fn without_brackets(host: &str) -> &str {
    host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host)
}

/// The `host` as it is written before a port. Only an IPv6 address has a colon.
pub fn with_brackets(host: &str) -> String {
    if host.contains(':') { format!("[{}]", without_brackets(host)) } else { host.to_owned() }
}

/// `None` for a name.
pub fn ip_address(host: &str) -> Option<IpAddr> {
    without_brackets(host).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_ipv6_address_has_brackets() {
        for (host, bare, before_port, is_address) in [
            ("kafkanode1", "kafkanode1", "kafkanode1", false),
            ("10.0.0.1", "10.0.0.1", "10.0.0.1", true),
            ("fd00::1", "fd00::1", "[fd00::1]", true),
            ("[fd00::1]", "fd00::1", "[fd00::1]", true),
            ("[fe80::1%eth0]", "fe80::1%eth0", "[fe80::1%eth0]", false),
            ("", "", "", false),
        ] {
            assert_eq!(without_brackets(host), bare);
            assert_eq!(with_brackets(host), before_port);
            assert_eq!(ip_address(host).is_some(), is_address, "{host}");
        }
    }

    #[test]
    fn wrong_brackets_make_no_address() {
        for host in ["[::1", "::1]", "[[::1]]", "]::1[", "["] {
            assert_eq!(ip_address(host), None, "{host}");
        }
    }
}

//! The host of an ACL: the wildcard, one IP address, or a range in CIDR notation.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::WILDCARD;

/// The parsed host of an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostPattern {
    Any,
    Address(IpAddr),
    Range {
        network: IpAddr,
        prefix_len: u8,
    },
    /// Not a valid address or range. Kafka also stores such ACLs, and they match no client.
    Invalid,
}

/// An invalid CIDR range. The message matches that of the library that Kafka parses ranges with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidHost(String);

impl fmt::Display for InvalidHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl HostPattern {
    /// Parses the host of an ACL. A host that cannot be parsed matches no address.
    pub fn new(host: &str) -> Self {
        if host == WILDCARD {
            return Self::Any;
        }
        if host.contains('/') {
            return Self::range(host).unwrap_or(Self::Invalid);
        }
        // Java appends the interface to a link-local address. Client addresses here never include it.
        let address = host.split('%').next().unwrap_or_default().parse::<IpAddr>();
        address.map_or(Self::Invalid, |address| Self::Address(address.to_canonical()))
    }

    /// Parses a range such as `10.0.0.0/8` or `2001:db8::/32`. Address bits beyond the prefix are ignored.
    ///
    /// # Errors
    /// [`InvalidHost`] if `host` is not valid CIDR notation.
    pub fn range(host: &str) -> Result<Self, InvalidHost> {
        let (network, prefix_len) =
            if host.contains(':') { ipv6_range(host)? } else { ipv4_range(host)? };
        Ok(Self::Range { network, prefix_len })
    }

    /// Returns whether the pattern matches `address`.
    pub fn contains(&self, address: IpAddr) -> bool {
        match *self {
            Self::Any => true,
            Self::Address(expected) => expected == address,
            Self::Range { network: IpAddr::V4(network), prefix_len } => match address {
                IpAddr::V4(address) => {
                    let differ = network.to_bits() ^ address.to_bits();
                    differ.checked_shr(32 - u32::from(prefix_len)).unwrap_or(0) == 0
                }
                IpAddr::V6(_) => false,
            },
            Self::Range { network: IpAddr::V6(network), prefix_len } => match address {
                IpAddr::V6(address) => {
                    let differ = network.to_bits() ^ address.to_bits();
                    differ.checked_shr(128 - u32::from(prefix_len)).unwrap_or(0) == 0
                }
                IpAddr::V4(_) => false,
            },
            Self::Invalid => false,
        }
    }
}

fn ipv4_range(host: &str) -> Result<(IpAddr, u8), InvalidHost> {
    let parse_error = || InvalidHost(format!("Could not parse [{host}]"));
    let (address, prefix_len) = host.split_once('/').ok_or_else(parse_error)?;
    let number = |text: &str, digits_max: usize| {
        let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let fits = is_number && text.len() <= digits_max;
        fits.then(|| text.parse::<u16>().ok()).flatten().ok_or_else(parse_error)
    };
    // Parse all numbers before checking their ranges, so that syntax errors take precedence.
    let parts = address.split('.').map(|part| number(part, 3)).collect::<Result<Vec<_>, _>>()?;
    let parts = <[u16; 4]>::try_from(parts).map_err(|_| parse_error())?;
    let prefix_len = number(prefix_len, 2)?;
    let within = |value: u16, max: u8| {
        let fits = u8::try_from(value).ok().filter(|value| *value <= max);
        fits.ok_or_else(|| InvalidHost(format!("Value [{value}] not in range [0,{max}]")))
    };
    let mut octets = [0; 4];
    for (octet, part) in octets.iter_mut().zip(parts) {
        *octet = within(part, 255)?;
    }
    Ok((Ipv4Addr::from(octets).into(), within(prefix_len, 32)?))
}

fn ipv6_range(host: &str) -> Result<(IpAddr, u8), InvalidHost> {
    let invalid =
        |input: &str, detail: &str| InvalidHost(format!("Could not parse [{input}]{detail}"));
    let (address, prefix_len) = host.split_once('/').ok_or_else(|| invalid(host, ""))?;
    let prefix_len = prefix_len.parse::<i32>();
    let prefix_len = prefix_len.map_err(|_| invalid(host, " - invalid prefix length"))?;
    let prefix_len = u8::try_from(prefix_len).ok().filter(|len| *len <= 128);
    let prefix_len =
        prefix_len.ok_or_else(|| invalid(host, " - prefix length must be between 0 and 128"))?;
    let bare = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let without_interface = bare.unwrap_or(address).split('%').next().unwrap_or_default();
    let parsed = without_interface.parse::<Ipv6Addr>().map_err(|_| invalid(address, ""))?;
    if parsed.to_ipv4_mapped().is_some() {
        return Err(invalid(address, " - not an IPv6 address"));
    }
    Ok((parsed.into(), prefix_len))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contains(host: &str, address: &str) -> bool {
        HostPattern::new(host).contains(address.parse().unwrap())
    }

    #[test]
    fn matches_wildcard_address_and_range() {
        let cases = [
            ("*", "1.2.3.4", true),
            ("1.2.3.4", "1.2.3.4", true),
            ("1.2.3.4", "1.2.3.5", false),
            ("0:0:0:0:0:0:0:1", "::1", true),
            ("::1", "::1", true),
            ("fe80:0:0:0:0:0:0:1%eth0", "fe80::1", true),
            ("10.0.0.5/8", "10.255.255.255", true),
            ("10.0.0.0/8", "11.0.0.0", false),
            ("0.0.0.0/0", "11.0.0.0", true),
            ("0.0.0.0/0", "::1", false),
            ("1.2.3.4/32", "1.2.3.4", true),
            ("1.2.3.4/32", "1.2.3.5", false),
            ("2001:DB8::/32", "2001:db8::5", true),
            ("2001:db8::/32", "2001:db9::5", false),
            ("::/0", "1:2::", true),
            ("[::1]/128", "::1", true),
            ("localhost", "127.0.0.1", false),
            ("10.0.0.0/33", "10.0.0.0", false),
        ];
        for (host, address, expected) in cases {
            assert_eq!(contains(host, address), expected, "{host} {address}");
        }
    }

    /// The expected messages come from `CidrUtils` in Kafka 4.4.0.
    #[test]
    fn range_errors_match_kafka() {
        let cases = [
            ("10.0.0.0/33", "Value [33] not in range [0,32]"),
            ("300.1.1.400/99", "Value [300] not in range [0,255]"),
            ("10.0.0/8", "Could not parse [10.0.0/8]"),
            ("10.0.0.0/ 8", "Could not parse [10.0.0.0/ 8]"),
            ("1.2.3.4/100", "Could not parse [1.2.3.4/100]"),
            ("10.0.0.0/", "Could not parse [10.0.0.0/]"),
            ("/", "Could not parse [/]"),
            ("gg::/10", "Could not parse [gg::]"),
            ("::1/", "Could not parse [::1/] - invalid prefix length"),
            ("::1/1/2", "Could not parse [::1/1/2] - invalid prefix length"),
            ("::/129", "Could not parse [::/129] - prefix length must be between 0 and 128"),
            ("::ffff:1.2.3.4/128", "Could not parse [::ffff:1.2.3.4] - not an IPv6 address"),
        ];
        for (host, expected) in cases {
            assert_eq!(HostPattern::range(host).unwrap_err().to_string(), expected);
        }
        for host in ["10.0.0.0/08", "010.0.0.0/8", "::1/+1", "::1/064", "::1%lo/64"] {
            assert!(HostPattern::range(host).is_ok(), "{host}");
        }
    }
}

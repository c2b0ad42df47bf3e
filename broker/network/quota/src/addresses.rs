//! Per-IP limits on the connection creation rate.
//!
//! A quota may name a host. A background thread resolves it, because DNS can be slow. Until that succeeds, the previous
//! addresses stay in effect.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;

use controller::image::client_quotas::{ClientQuotasImage, IP, QuotaKey};
use parking_lot::{Mutex, RwLock};
use storage_fs::detached::spawn_detached;

/// The configured connection rate limits per IP address.
#[derive(Debug, Default)]
pub(super) struct IpLimits {
    /// It is written only under the lock of `hosts`.
    limits: RwLock<Limits>,
    hosts: Mutex<Hosts>,
}

/// The limits in connections per second.
#[derive(Debug, Default)]
struct Limits {
    /// The hosts that have each address, with their limits. The last one in alphabetical order applies.
    by_address: HashMap<IpAddr, Vec<(Arc<str>, f64)>>,
    /// The addresses of each host that is in `by_address`.
    resolved: HashMap<Arc<str>, Vec<IpAddr>>,
    /// The limit for each address that has no specific one.
    default: Option<f64>,
}

#[derive(Debug, Default)]
struct Hosts {
    /// The quotas that were applied last.
    quotas: ClientQuotasImage,
    /// The hosts that need to be resolved.
    unresolved: BTreeSet<Arc<str>>,
    /// The hosts that have never been resolved. The next change of any quota retries them.
    failed: BTreeSet<Arc<str>>,
    is_resolving: bool,
}

impl IpLimits {
    /// Applies the quotas from the metadata, without blocking.
    pub(super) fn update(self: &Arc<Self>, quotas: &ClientQuotasImage) {
        if !self.apply(quotas) {
            return;
        }
        let addresses = self.clone();
        let task = move || addresses.resolve_all(resolve);
        if let Err(error) = spawn_detached("quota-hosts", task) {
            self.hosts.lock().is_resolving = false;
            tracing::warn!(
                "Failed to start resolving hostnames, so their connection quotas are not enforced: {error}"
            );
        }
    }

    /// Returns the limit of an address.
    pub(super) fn limit(&self, address: IpAddr) -> Option<f64> {
        let limits = self.limits.read();
        let hosts = limits.by_address.get(&address).into_iter().flatten();
        hosts.max_by(|a, b| a.0.cmp(&b.0)).map(|(_, limit)| *limit).or(limits.default)
    }

    /// Returns whether an address has a specific limit.
    pub(super) fn is_named(&self, address: IpAddr) -> bool {
        self.limits.read().by_address.contains_key(&address)
    }

    /// Applies the limits of known addresses. Returns `true` if the caller must run [`IpLimits::resolve_all`].
    fn apply(&self, quotas: &ClientQuotasImage) -> bool {
        let hosts = &mut *self.hosts.lock();
        let before = std::mem::replace(&mut hosts.quotas, quotas.clone());
        hosts.unresolved.extend(std::mem::take(&mut hosts.failed));
        for entity in quotas.changed_since(&before) {
            let [(kind, name)] = &entity[..] else { continue };
            if **kind != *IP {
                continue;
            }
            let limit = configured_limit(quotas, name.as_ref());
            let mut limits = self.limits.write();
            let Some(host) = name else {
                limits.default = limit;
                continue;
            };
            let previous = limits.remove(host);
            let Some(limit) = limit else {
                hosts.unresolved.remove(host);
                continue;
            };
            let literal = host.parse::<IpAddr>().ok().map(|address| vec![address.to_canonical()]);
            if literal.is_none() {
                hosts.unresolved.insert(host.clone());
            }
            if let Some(addresses) = literal.or(previous) {
                limits.set(host, addresses, limit);
            }
        }
        !hosts.unresolved.is_empty() && !std::mem::replace(&mut hosts.is_resolving, true)
    }

    /// Resolves the pending hosts one by one.
    fn resolve_all(&self, resolve: impl Fn(&str) -> io::Result<Vec<IpAddr>>) {
        loop {
            let host = {
                let mut hosts = self.hosts.lock();
                let Some(host) = hosts.unresolved.pop_first() else {
                    hosts.is_resolving = false;
                    return;
                };
                host
            };
            let found = resolve(&host);
            let mut hosts = self.hosts.lock();
            // The quota may have been removed in the meantime.
            let Some(limit) = configured_limit(&hosts.quotas, Some(&host)) else { continue };
            match found {
                Ok(found) => self.limits.write().set(&host, found, limit),
                Err(error) => {
                    let is_resolved = self.limits.read().resolved.contains_key(&host);
                    let status = if is_resolved {
                        "applies to its previous addresses"
                    } else {
                        hosts.failed.insert(host.clone());
                        "is not enforced"
                    };
                    tracing::warn!(%host, "Failed to resolve the host, so its connection quota {status}: {error}");
                }
            }
        }
    }
}

impl Limits {
    /// Replaces the addresses and the limit of a host.
    fn set(&mut self, host: &Arc<str>, addresses: Vec<IpAddr>, limit: f64) {
        self.remove(host);
        for address in &addresses {
            self.by_address.entry(*address).or_default().push((host.clone(), limit));
        }
        self.resolved.insert(host.clone(), addresses);
    }

    /// Removes the limit of a host, and returns its addresses if they were known.
    fn remove(&mut self, host: &Arc<str>) -> Option<Vec<IpAddr>> {
        let addresses = self.resolved.remove(host)?;
        for address in &addresses {
            let hosts = self.by_address.entry(*address).or_default();
            hosts.retain(|(other, _)| other != host);
            if hosts.is_empty() {
                self.by_address.remove(address);
            }
        }
        Some(addresses)
    }
}

/// Returns the limit that is set for a host, or the default limit for `None`.
fn configured_limit(quotas: &ClientQuotasImage, host: Option<&Arc<str>>) -> Option<f64> {
    let quotas = quotas.get(&vec![(IP.into(), host.cloned())])?;
    quotas.get(QuotaKey::ConnectionCreationRate.name()).copied()
}

fn resolve(host: &str) -> io::Result<Vec<IpAddr>> {
    let addresses = (host, 0).to_socket_addrs()?;
    Ok(addresses.map(|address| address.ip().to_canonical()).collect())
}

#[cfg(test)]
mod tests {
    use controller::image::client_quotas::USER;

    use super::*;
    use crate::tests::image;

    #[test]
    fn resolves_changed_hosts_and_keeps_addresses_on_failure() {
        let addresses = IpLimits::default();
        let key = QuotaKey::ConnectionCreationRate;
        let [first, second, literal]: [IpAddr; 3] =
            ["10.0.0.1", "10.0.0.2", "10.0.0.3"].map(|address| address.parse().unwrap());
        let quotas =
            |limit| image(&[(&[(IP, "a.host")], key, limit), (&[(IP, "10.0.0.3")], key, 3.0)]);
        let limits = || [first, second, literal].map(|address| addresses.limit(address));
        assert!(addresses.apply(&quotas(1.0)), "the host must be resolved");
        // A literal address takes effect immediately.
        assert_eq!(limits(), [None, None, Some(3.0)]);
        // Resolution is already in progress.
        assert!(!addresses.apply(&quotas(1.0)));
        addresses.resolve_all(|host| {
            assert_eq!(host, "a.host");
            Ok(vec![first])
        });
        assert_eq!(limits(), [Some(1.0), None, Some(3.0)]);
        assert!(!addresses.apply(&quotas(1.0)), "it has not changed");

        assert!(addresses.apply(&quotas(2.0)));
        assert_eq!(limits(), [Some(2.0), None, Some(3.0)]);
        addresses.resolve_all(|_| Err(io::Error::other("no name server")));
        assert_eq!(limits(), [Some(2.0), None, Some(3.0)]);
        assert!(addresses.apply(&quotas(4.0)));
        addresses.resolve_all(|_| Ok(vec![second]));
        assert_eq!(limits(), [None, Some(4.0), Some(3.0)]);
        assert!(!addresses.apply(&image(&[])));
        assert_eq!(limits(), [None; 3]);
    }

    #[test]
    fn next_change_retries_a_host_that_was_never_resolved() {
        let addresses = IpLimits::default();
        let host = (&[(IP, "a.host")][..], QuotaKey::ConnectionCreationRate, 1.0);
        assert!(addresses.apply(&image(&[host])));
        addresses.resolve_all(|_| Err(io::Error::other("no name server")));
        assert!(
            addresses.apply(&image(&[host, (&[(USER, "a")], QuotaKey::ProducerByteRate, 1.0)]))
        );
        addresses.resolve_all(|_| Err(io::Error::other("no name server")));
        assert!(!addresses.apply(&image(&[])), "a removed host is not retried");
    }

    /// Tries every pair of states of the default and of three hosts that share an address.
    #[test]
    fn limits_after_any_change_equal_those_of_a_new_node() {
        let entities = ["", "10.0.0.1", "::ffff:10.0.0.1", "a.host"].map(|name| [(IP, name)]);
        let [shared, own, other]: [IpAddr; 3] =
            ["10.0.0.1", "10.0.0.2", "10.0.0.3"].map(|address| address.parse().unwrap());
        // Each digit of a state in base 3 selects no limit or one of two values.
        let quotas = |state: u32| {
            let entries = (0..).zip(&entities).filter_map(|(place, entity)| {
                let digit = state / 3_u32.pow(place) % 3;
                let limit = f64::from(10 * place + digit);
                (digit > 0).then_some((&entity[..], QuotaKey::ConnectionCreationRate, limit))
            });
            image(&entries.collect::<Vec<_>>())
        };
        let limits_after = |images: &[&ClientQuotasImage]| {
            let addresses = IpLimits::default();
            for quotas in images {
                addresses.apply(quotas);
                addresses.resolve_all(|_| Ok(vec![shared, own, own]));
            }
            [shared, own, other].map(|it| (addresses.limit(it), addresses.is_named(it)))
        };
        let images: Vec<_> = (0..81).map(quotas).collect();
        for after in &images {
            let expected = limits_after(&[after]);
            for before in &images {
                assert_eq!(limits_after(&[before, after]), expected, "{before:?} to {after:?}");
            }
        }
        let all = [(Some(32.0), true), (Some(32.0), true), (Some(2.0), false)];
        assert_eq!(limits_after(&[&images[80]]), all);
    }
}

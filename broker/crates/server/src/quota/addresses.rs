//! Per-IP limits on the connection creation rate.
//!
//! A quota may name a host. A background thread resolves it, because DNS can be slow. Until that succeeds, the previous
//! addresses stay in effect.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;
use std::thread;

use arc_swap::ArcSwap;
use controller::image::client_quotas::{ClientQuotasImage, IP, QuotaKey};
use parking_lot::Mutex;

/// The configured connection rate limits per IP address.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    limits: ArcSwap<Limits>,
    hosts: Mutex<Hosts>,
}

/// The limits in connections per second.
#[derive(Debug, Default)]
struct Limits {
    by_address: HashMap<IpAddr, f64>,
    /// The limit for each address that has no specific one.
    default: Option<f64>,
}

#[derive(Debug, Default)]
struct Hosts {
    default: Option<f64>,
    limits: BTreeMap<Arc<str>, f64>,
    known: HashMap<Arc<str>, Vec<IpAddr>>,
    /// The hosts that need to be resolved.
    asked: BTreeSet<Arc<str>>,
    is_looking_up: bool,
}

impl Addresses {
    /// Applies the quotas from the metadata, without blocking.
    pub(super) fn follow(self: &Arc<Self>, quotas: &ClientQuotasImage) {
        if !self.take_over(quotas) {
            return;
        }
        let addresses = self.clone();
        let looking_up = move || addresses.look_up(resolve);
        if let Err(error) = thread::Builder::new().name("quota-hosts".into()).spawn(looking_up) {
            self.hosts.lock().is_looking_up = false;
            tracing::warn!(
                "Failed to start resolving hostnames, so their connection quotas are not enforced: {error}"
            );
        }
    }

    /// Returns the limit of an address.
    pub(super) fn limit(&self, address: IpAddr) -> Option<f64> {
        let limits = self.limits.load();
        limits.by_address.get(&address).copied().or(limits.default)
    }

    /// Returns whether an address has a specific limit.
    pub(super) fn is_named(&self, address: IpAddr) -> bool {
        self.limits.load().by_address.contains_key(&address)
    }

    /// Applies the limits of known addresses. Returns `true` if the caller must run [`IpLimits::resolve_all`].
    fn take_over(&self, quotas: &ClientQuotasImage) -> bool {
        let mut hosts = self.hosts.lock();
        let before = std::mem::take(&mut hosts.limits);
        hosts.default = None;
        for (entity, quotas) in quotas.iter() {
            let [(kind, name)] = &entity[..] else { continue };
            let limit = quotas.get(QuotaKey::ConnectionCreationRate.name());
            let Some(limit) = limit.copied().filter(|_| **kind == *IP) else { continue };
            let Some(host) = name else {
                hosts.default = Some(limit);
                continue;
            };
            hosts.limits.insert(host.clone(), limit);
            if let Ok(address) = host.parse::<IpAddr>() {
                hosts.known.insert(host.clone(), vec![address.to_canonical()]);
            } else if before.get(host) != Some(&limit) || !hosts.known.contains_key(host) {
                hosts.asked.insert(host.clone());
            }
        }
        let Hosts { limits, known, asked, .. } = &mut *hosts;
        known.retain(|host, _| limits.contains_key(host));
        asked.retain(|host| limits.contains_key(host));
        self.limits.store(Arc::new(hosts.in_force()));
        !hosts.asked.is_empty() && !std::mem::replace(&mut hosts.is_looking_up, true)
    }

    /// Resolves the pending hosts one by one.
    fn look_up(&self, resolve: impl Fn(&str) -> io::Result<Vec<IpAddr>>) {
        loop {
            let host = {
                let mut hosts = self.hosts.lock();
                let Some(host) = hosts.asked.pop_first() else {
                    hosts.is_looking_up = false;
                    return;
                };
                host
            };
            let found = resolve(&host);
            let mut hosts = self.hosts.lock();
            match found {
                // The quota may have been removed in the meantime.
                Ok(found) if hosts.limits.contains_key(&host) => {
                    hosts.known.insert(host, found);
                    self.limits.store(Arc::new(hosts.in_force()));
                }
                Ok(_) => {}
                Err(error) => {
                    let is_known = hosts.known.contains_key(&host);
                    let holds = if is_known {
                        "applies to its previous addresses"
                    } else {
                        "is not enforced"
                    };
                    tracing::warn!(%host, "Failed to resolve the host, so its connection quota {holds}: {error}");
                }
            }
        }
    }
}

impl Hosts {
    fn in_force(&self) -> Limits {
        let mut by_address = HashMap::new();
        for (host, limit) in &self.limits {
            let known = self.known.get(host).into_iter().flatten();
            by_address.extend(known.map(|address| (*address, *limit)));
        }
        Limits { by_address, default: self.default }
    }
}

fn resolve(host: &str) -> io::Result<Vec<IpAddr>> {
    let addresses = (host, 0).to_socket_addrs()?;
    Ok(addresses.map(|address| address.ip().to_canonical()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::tests::image;

    #[test]
    fn hosts_are_looked_up_when_they_change_and_keep_their_addresses_if_that_fails() {
        let addresses = Addresses::default();
        let key = QuotaKey::ConnectionCreationRate;
        let [first, second, literal]: [IpAddr; 3] =
            ["10.0.0.1", "10.0.0.2", "10.0.0.3"].map(|address| address.parse().unwrap());
        let quotas =
            |limit| image(&[(&[(IP, "a.host")], key, limit), (&[(IP, "10.0.0.3")], key, 3.0)]);
        let limits = || [first, second, literal].map(|address| addresses.limit(address));
        assert!(addresses.take_over(&quotas(1.0)), "the host must be resolved");
        // A literal address takes effect immediately.
        assert_eq!(limits(), [None, None, Some(3.0)]);
        // Resolution is already in progress.
        assert!(!addresses.take_over(&quotas(1.0)));
        addresses.look_up(|host| {
            assert_eq!(host, "a.host");
            Ok(vec![first])
        });
        assert_eq!(limits(), [Some(1.0), None, Some(3.0)]);
        assert!(!addresses.take_over(&quotas(1.0)), "it has not changed");

        assert!(addresses.take_over(&quotas(2.0)));
        assert_eq!(limits(), [Some(2.0), None, Some(3.0)]);
        addresses.look_up(|_| Err(io::Error::other("no name server")));
        assert_eq!(limits(), [Some(2.0), None, Some(3.0)]);
        assert!(addresses.take_over(&quotas(4.0)));
        addresses.look_up(|_| Ok(vec![second]));
        assert_eq!(limits(), [None, Some(4.0), Some(3.0)]);
        assert!(!addresses.take_over(&image(&[])));
        assert_eq!(limits(), [None; 3]);
    }
}

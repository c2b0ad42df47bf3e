//! Per-IP limits on the connection creation rate.
//!
//! A quota may name a host. A background thread resolves it, because DNS can be slow. Until that succeeds, the previous
//! addresses stay in effect.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;

use arc_swap::ArcSwap;
use controller::image::client_quotas::{ClientQuotasImage, IP, QuotaKey};
use parking_lot::Mutex;
use storage_fs::detached::spawn_detached;

/// The configured connection rate limits per IP address.
#[derive(Debug, Default)]
pub(super) struct IpLimits {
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
    resolved: HashMap<Arc<str>, Vec<IpAddr>>,
    /// The hosts that need to be resolved.
    unresolved: BTreeSet<Arc<str>>,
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
        let limits = self.limits.load();
        limits.by_address.get(&address).copied().or(limits.default)
    }

    /// Returns whether an address has a specific limit.
    pub(super) fn is_named(&self, address: IpAddr) -> bool {
        self.limits.load().by_address.contains_key(&address)
    }

    /// Applies the limits of known addresses. Returns `true` if the caller must run [`IpLimits::resolve_all`].
    fn apply(&self, quotas: &ClientQuotasImage) -> bool {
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
                hosts.resolved.insert(host.clone(), vec![address.to_canonical()]);
            } else if before.get(host) != Some(&limit) || !hosts.resolved.contains_key(host) {
                hosts.unresolved.insert(host.clone());
            }
        }
        let Hosts { limits, resolved, unresolved, .. } = &mut *hosts;
        resolved.retain(|host, _| limits.contains_key(host));
        unresolved.retain(|host| limits.contains_key(host));
        self.limits.store(Arc::new(hosts.effective_limits()));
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
            match found {
                // The quota may have been removed in the meantime.
                Ok(found) if hosts.limits.contains_key(&host) => {
                    hosts.resolved.insert(host, found);
                    self.limits.store(Arc::new(hosts.effective_limits()));
                }
                Ok(_) => {}
                Err(error) => {
                    let is_resolved = hosts.resolved.contains_key(&host);
                    let status = if is_resolved {
                        "applies to its previous addresses"
                    } else {
                        "is not enforced"
                    };
                    tracing::warn!(%host, "Failed to resolve the host, so its connection quota {status}: {error}");
                }
            }
        }
    }
}

impl Hosts {
    fn effective_limits(&self) -> Limits {
        let mut by_address = HashMap::new();
        for (host, limit) in &self.limits {
            let resolved = self.resolved.get(host).into_iter().flatten();
            by_address.extend(resolved.map(|address| (*address, *limit)));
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
}

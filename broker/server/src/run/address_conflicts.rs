//! Detects brokers that advertise the same address. Clients could reach either of them, and followers could connect to
//! themselves. The metadata accepts both, so both log a warning.

use controller::image::brokers::BrokerRegistration;
use controller::{MetadataDelta, MetadataImage};
use protocol_codec::BrokerId;

/// Returns a warning for each unfenced broker that shares an address with this one, if either has just started serving.
pub(super) fn conflicts(
    delta: &MetadataDelta,
    image: &MetadataImage,
    node_id: BrokerId,
) -> Vec<String> {
    let Some(own) = image.brokers.get(node_id).filter(|own| !own.fenced) else { return Vec::new() };
    let served = |now: &BrokerRegistration| {
        let before = delta.previous.brokers.get(now.id);
        before.is_some_and(|before| !before.fenced && before.epoch == now.epoch)
    };
    let others = image.brokers.unfenced().filter(|other| other.id != node_id);
    let new = others.filter(|other| !served(own) || !served(other));
    new.filter_map(|other| conflict(own, other)).collect()
}

fn conflict(own: &BrokerRegistration, other: &BrokerRegistration) -> Option<String> {
    let address = |item: &BrokerRegistration| {
        let addresses = item.endpoints.iter().map(|item| (item.host.clone(), item.port));
        addresses.collect::<Vec<_>>()
    };
    let others = address(other);
    let (host, port) = address(own).into_iter().find(|address| others.contains(address))?;
    Some(format!(
        "Broker {} advertises {host}:{port}, and so does this broker: give each its own address \
         in advertised.listeners",
        other.id
    ))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use controller::image::brokers::BrokerEndpoint;
    use controller::{LogPosition, MetadataRecord, apply};

    use super::*;

    fn image(brokers: &[(i32, u16, bool)]) -> Arc<MetadataImage> {
        let broker = |(id, port, fenced): &(i32, u16, bool)| {
            let name = "PLAINTEXT".into();
            let host = "localhost".into();
            let endpoint = BrokerEndpoint { name, host, port: *port, security_protocol: 0 };
            MetadataRecord::RegisterBroker(BrokerRegistration {
                id: BrokerId(*id),
                endpoints: vec![endpoint],
                fenced: *fenced,
                ..Default::default()
            })
        };
        let records: Vec<_> = brokers.iter().map(broker).collect();
        Arc::new(apply(&MetadataImage::default(), LogPosition::default(), &records).unwrap())
    }

    #[test]
    fn both_brokers_warn_once() {
        let before = image(&[(1, 9092, false), (2, 9092, true), (3, 9093, false)]);
        let after = image(&[(1, 9092, false), (2, 9092, false), (3, 9093, false)]);
        let delta = MetadataDelta::between(&before, &after);
        for (node_id, other) in [(1, "Broker 2 "), (2, "Broker 1 ")] {
            let warnings = conflicts(&delta, &after, BrokerId(node_id));
            assert!(
                warnings.len() == 1 && warnings[0].starts_with(other),
                "{node_id}: {warnings:?}"
            );
        }
        assert!(conflicts(&delta, &after, BrokerId(3)).is_empty());
        let nothing_new = MetadataDelta::between(&after, &after);
        assert!(conflicts(&nothing_new, &after, BrokerId(1)).is_empty());
    }
}

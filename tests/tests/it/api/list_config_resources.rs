//! ListConfigResources (KIP-1142).

use crate::differential::compare_responses;
use protocol_codec::messages::list_config_resources::Request;

#[test]
fn topics_and_brokers_are_listed() {
    compare_responses(|session| {
        let _ = session.topic("resources", 1);
        for types in [vec![], vec![2], vec![4], vec![2, 4], vec![16], vec![32], vec![99]] {
            let response = session.client.call(1, &Request { resource_types: types.clone() });
            // Ignore the topics and the share group configs of other scenarios.
            let ours = |name: &str, kind| match kind {
                2 => name == "resources",
                32 => !name.starts_with("share-") && !name.starts_with("queue-"),
                _ => true,
            };
            let mut listed: Vec<_> = response
                .config_resources
                .iter()
                .map(|resource| (resource.resource_type, resource.resource_name.to_string()))
                .filter(|(kind, name)| ours(name, *kind))
                .collect();
            listed.sort();
            session.note(
                &format!("ListConfigResources version 1 {types:?}"),
                &(response.error_code, listed),
            );
        }
        let _ = session.call(0, &Request::default());
    });
}

//! Tests that the indexes and totals that each record updates equal those of a scan, and those of a rebuilt image.

use std::sync::Arc;

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use protocol_codec::{BrokerId, Uuid};

use super::replay_all;
use crate::acl::{ANY, AclBinding, AclBindingFilter, LITERAL, PREFIXED};
use crate::image::MetadataImage;
use crate::image::client_quotas::{QuotaKey, USER};
use crate::image::configs::{ConfigResource, ConfigResourceType, REPLICATION_TRANSPORT};
use crate::image::record::MetadataRecord;
use crate::image::security::AccessControlEntry;
use crate::raft::snapshot;
use crate::testing::arbitrary::related_record;

const CONFIG_TYPES: [ConfigResourceType; 3] =
    [ConfigResourceType::Topic, ConfigResourceType::ClientMetrics, ConfigResourceType::Group];

/// Generates names that are prefixes of each other.
fn name() -> impl Strategy<Value = Arc<str>> {
    select(vec!["", "*", "a", "a.b", "c."]).prop_map(Arc::from)
}

fn binding() -> impl Strategy<Value = AclBinding> {
    (name(), name(), LITERAL..=PREFIXED, 3..5_i8).prop_map(|fields| AclBinding {
        resource_name: fields.0,
        principal: fields.1,
        pattern_type: fields.2,
        operation: fields.3,
        ..AclBinding::default()
    })
}

fn filter() -> impl Strategy<Value = AclBindingFilter> {
    let names = (option::of(name()), option::of(name()));
    (names, ANY..=PREFIXED, select(vec![ANY, 3])).prop_map(|(names, pattern_type, operation)| {
        AclBindingFilter {
            resource_name: names.0,
            principal: names.1,
            pattern_type,
            operation,
            ..AclBindingFilter::default()
        }
    })
}

/// Generates a record that creates, replaces or removes an ACL. There are enough IDs to split the nodes of the maps.
fn acl_record() -> impl Strategy<Value = MetadataRecord> {
    (0..=u8::MAX, option::weighted(0.7, binding())).prop_map(|(number, binding)| {
        let id = Uuid::from_bytes([number; 16]);
        binding.map_or(MetadataRecord::RemoveAccessControlEntry { id }, |binding| {
            MetadataRecord::AccessControlEntry(AccessControlEntry { id, binding, origin: None })
        })
    })
}

fn counted_record() -> impl Strategy<Value = MetadataRecord> {
    let quota = (name(), select(QuotaKey::ALL.to_vec()), option::of(Just(1.0)));
    let value = option::of(select(vec!["bucket", "direct"]));
    prop_oneof![
        4 => related_record(),
        1 => quota.prop_map(|(name, key, value)| MetadataRecord::ClientQuota {
            entity: vec![(USER.into(), Some(name))],
            key: key.name().into(),
            value,
        }),
        1 => (select(CONFIG_TYPES.to_vec()), name(), value).prop_map(|(kind, name, value)| {
            MetadataRecord::Config {
                resource: ConfigResource::new(kind, name),
                name: REPLICATION_TRANSPORT.into(),
                value: value.map(Arc::from),
            }
        }),
    ]
}

fn rebuilt(image: &MetadataImage) -> MetadataImage {
    snapshot::decode(&snapshot::encode(image)).unwrap()
}

proptest! {
    #[test]
    fn acl_lookups_equal_a_scan(
        records in vec(acl_record(), 0..400),
        filters in vec(filter(), 20),
        bindings in vec(binding(), 20),
    ) {
        let image = replay_all(&MetadataImage::default(), &records);
        let acls = &image.acls;
        prop_assert_eq!(acls, &rebuilt(&image).acls);
        for filter in &filters {
            let scanned: Vec<_> = acls.iter().filter(|it| filter.matches(&it.binding)).collect();
            prop_assert_eq!(acls.matching(filter), scanned, "{:?}", filter);
        }
        for binding in &bindings {
            prop_assert_eq!(acls.contains(binding), acls.iter().any(|it| it.binding == *binding));
        }
    }

    #[test]
    fn totals_equal_a_scan(records in vec(counted_record(), 0..120)) {
        let image = replay_all(&MetadataImage::default(), &records);
        prop_assert_eq!(&image, &rebuilt(&image));
        for key in QuotaKey::ALL {
            let is_set = image.client_quotas.iter().any(|(_, it)| it.contains_key(key.name()));
            prop_assert_eq!(image.client_quotas.has(key), is_set);
        }
        let mut values = image.configs.iter().filter_map(|(_, it)| it.get(REPLICATION_TRANSPORT));
        prop_assert_eq!(image.has_bucket_transport(), values.any(|it| &**it == "bucket"));
        for kind in CONFIG_TYPES {
            let scanned = image.configs.iter().filter(|(resource, _)| resource.kind == kind);
            prop_assert!(image.configs.of_type(kind).eq(scanned));
        }
        let partitions = image.topics.iter().flat_map(|topic| topic.partitions());
        let replicas: Vec<_> = partitions.flat_map(|it| it.replicas.clone()).collect();
        for broker_id in replicas.iter().copied().chain([BrokerId(0)]) {
            let count = replicas.iter().filter(|it| **it == broker_id).count();
            prop_assert_eq!(image.topics.replica_count(broker_id), count);
        }
    }
}

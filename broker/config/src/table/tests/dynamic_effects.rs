//! Checks that every implemented dynamic broker key has a test that changes it on a running node.

use super::effects::assert_tests_cover;
use super::*;

/// The keys that the table lists as dynamic, as Kafka does, although a change has no effect here. See "Configs" in
/// `docs/reference/compatibility.md`.
const NOT_DYNAMIC: [&str; 4] = [
    "config.providers",
    "listener.security.protocol.map",
    "listeners",
    "num.recovery.threads.per.data.dir",
];

/// Dynamic keys, with the file and the name of the test. Keys share a test only if the code that uses them receives
/// them together, as one struct or through one subscriber. The defaults of topic configs share the test of
/// `barnabas.tier.max.lag.ms`, because they are all part of the log config.
#[rustfmt::skip]
const DYNAMIC_EFFECT_TESTS: &[(&str, &str, &str)] = &[
    ("barnabas.tier.max.lag.ms", "tests/tests/it/effects.rs", "topic_defaults_apply_dynamically"),
    ("barnabas.replication.transport.interval.ms barnabas.replication.transport.min.bytes",
     "tests/tests/it/cluster/bucket_transport.rs", "small_ticks_go_directly_and_records_wait_for_the_tick"),
    ("barnabas.state.max.bytes", "tests/tests/it/security/state_limits.rs", "offsets_and_transactional_ids_are_limited_per_principal"),
    ("barnabas.acl.keep.for.deleted.users",
     "tests/tests/it/security/deleted_users.rs", "a_new_user_inherits_no_permission_unless_the_operator_keeps_the_acls"),
    ("barnabas.lag.stall.timeout.ms",
     "tests/tests/it/api/describe_lag_causes.rs", "streams_group_that_repeats_its_commit_is_stuck"),
    ("barnabas.offsets.commit.new.partitions",
     "tests/tests/it/new_partitions.rs", "config_restores_kafkas_behaviour"),
    ("producer.id.expiration.ms", "tests/tests/it/effects.rs", "idle_producers_expire_as_configured"),
    ("max.connection.creation.rate max.connections max.connections.per.ip max.connections.per.ip.overrides",
     "tests/tests/it/effects.rs", "connection_limits_apply_dynamically"),
    ("group.consumer.assignment.interval.ms group.share.assignment.interval.ms \
      group.streams.assignment.interval.ms",
     "tests/tests/it/effects/coordinators.rs", "the_assignment_interval_follows_each_level"),
    ("transaction.partition.verification.enable",
     "tests/tests/it/transactions/verification.rs", "verification_can_be_disabled"),
    ("errors.deadletterqueue.auto.create.topics.enable errors.deadletterqueue.topic.name.prefix",
     "tests/tests/it/security/dead_letters.rs",
     "the_warning_explains_why_a_dead_letter_topic_cannot_be_created"),
    ("log.cleaner.backoff.ms log.cleaner.dedupe.buffer.size log.cleaner.io.buffer.load.factor \
      log.cleaner.io.buffer.size log.cleaner.io.max.bytes.per.second log.cleaner.threads",
     "tests/tests/it/compaction/end_to_end.rs", "cleaner_configs_apply_dynamically"),
    ("cordoned.log.dirs", "tests/tests/it/api/cordoned_log_dirs.rs", "cordoned_broker_gets_no_replicas"),
    ("replica.alter.log.dirs.io.max.bytes.per.second",
     "tests/tests/it/directory_moves.rs", "cli_lists_moves_cancels_and_empties_directories"),
    ("num.replica.fetchers",
     "tests/tests/it/effects/replication.rs", "followers_open_as_many_connections_as_configured"),
    ("follower.replication.throttled.rate leader.replication.throttled.rate",
     "broker/server/src/tests/replication.rs", "out_of_sync_replicas_are_throttled"),
    ("barnabas.reassignment.max.bytes.per.second",
     "tests/tests/it/cluster/rate_limit.rs", "limit_survives_failover_and_excludes_new_records"),
    ("barnabas.balance barnabas.balance.disk.percent barnabas.balance.excluded.topics \
      barnabas.balance.fill.delay.ms barnabas.balance.lost.broker.ms barnabas.balance.moves.per.broker",
     "tests/tests/it/cluster/healing.rs", "fills_a_new_broker_and_replaces_a_lost_one"),
    ("barnabas.clock.confirm.ms", "tests/tests/it/clock_errors.rs", "nothing_expires_until_a_jump_is_confirmed"),
    ("barnabas.schedule.index.bytes barnabas.schedule.max.records.per.second",
     "tests/tests/it/schedule/delivery.rs", "rate_limit_spreads_records_that_are_due_at_once"),
    ("follower.fetch.last.tiered.offset.enable remote.fetch.max.wait.ms remote.list.offsets.request.timeout.ms \
      remote.log.manager.copier.thread.pool.size remote.log.manager.copy.max.bytes.per.second",
     "tests/tests/it/tiered/read.rs", "an_outage_delays_remote_reads_only"),
    ("remote.log.manager.fetch.max.bytes.per.second",
     "tests/tests/it/tiered/read.rs", "remote_reads_stay_within_the_cache_and_the_quota"),
    ("sasl.enabled.mechanisms sasl.jaas.config sasl.kerberos.principal.to.local.rules",
     "tests/tests/it/security/revocation.rs", "a_waiting_share_fetch_acquires_nothing_after_its_user_is_deleted"),
    ("sasl.kerberos.service.name sasl.login.refresh.buffer.seconds sasl.login.refresh.min.period.seconds \
      sasl.login.refresh.window.factor sasl.login.refresh.window.jitter sasl.mechanism.inter.broker.protocol",
     "tests/tests/it/effects/replication.rs", "a_follower_authenticates_with_its_changed_credentials"),
    ("ssl.client.auth",
     "tests/tests/it/security/certificates.rs", "a_running_listener_can_start_to_require_client_certificates"),
    ("ssl.cipher.suites ssl.enabled.protocols ssl.endpoint.identification.algorithm \
      ssl.key.password ssl.keystore.certificate.chain ssl.keystore.key ssl.keystore.location \
      ssl.keystore.password ssl.keystore.type ssl.truststore.certificates ssl.truststore.location \
      ssl.truststore.password ssl.truststore.type",
     "tests/tests/it/security/certificates.rs", "certificates_are_renewed_under_load_without_a_failed_request"),
];

#[test]
fn every_dynamic_key_has_a_test_of_a_change() {
    let is_topic_default = |name| keys(Scope::Topic).any(|key| key.broker_defaults.contains(&name));
    let dynamic = keys(Scope::Broker)
        .filter(|key| key.support == Support::Implemented && key.update != UpdateMode::ReadOnly)
        .map(|key| key.name)
        .filter(|name| !NOT_DYNAMIC.contains(name) && !is_topic_default(*name));
    assert_tests_cover(DYNAMIC_EFFECT_TESTS, dynamic.collect());
}

//! Checks that every implemented config key has a test of its effect.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::*;

/// Config keys, with the file and the name of the test of their effect. A topic key also covers the broker keys that
/// hold its default: `each_implemented_log_key_changes_its_own_field` shows that they set the same field.
#[rustfmt::skip]
const EFFECT_TESTS: &[(&str, &str, &str)] = &[
    ("advertised.listeners auto.create.topics.enable broker.rack delete.topic.enable \
      fetch.max.bytes max.request.partition.size.limit num.partitions",
     "tests/tests/it/effects.rs", "topics_are_made_shown_and_kept_as_configured"),
    ("group.max.session.timeout.ms group.max.size group.min.session.timeout.ms \
      offset.metadata.max.bytes offsets.topic.num.partitions offsets.topic.segment.bytes",
     "tests/tests/it/effects.rs", "groups_keep_to_their_limits"),
    ("consumer.heartbeat.interval.ms consumer.session.timeout.ms group.consumer.assignors \
      group.consumer.heartbeat.interval.ms group.consumer.max.heartbeat.interval.ms \
      group.consumer.max.session.timeout.ms group.consumer.max.size group.consumer.migration.policy \
      group.consumer.min.heartbeat.interval.ms group.consumer.min.session.timeout.ms \
      group.consumer.session.timeout.ms",
     "broker/src/group/machine/tests/settings.rs", "consumer_groups_keep_to_their_settings"),
    ("consumer.assignment.interval.ms group.consumer.assignment.interval.ms \
      group.consumer.max.assignment.interval.ms group.consumer.min.assignment.interval.ms \
      group.share.assignment.interval.ms group.share.max.assignment.interval.ms \
      group.share.min.assignment.interval.ms group.streams.assignment.interval.ms \
      group.streams.max.assignment.interval.ms group.streams.min.assignment.interval.ms \
      share.assignment.interval.ms streams.assignment.interval.ms",
     "broker/src/group/machine/tests/settings.rs", "groups_keep_their_assignments_for_as_long_as_is_set"),
    ("group.streams.heartbeat.interval.ms group.streams.max.heartbeat.interval.ms \
      group.streams.max.session.timeout.ms group.streams.max.size group.streams.max.standby.replicas \
      group.streams.min.heartbeat.interval.ms group.streams.min.session.timeout.ms \
      group.streams.num.standby.replicas group.streams.session.timeout.ms streams.heartbeat.interval.ms \
      streams.num.standby.replicas streams.session.timeout.ms",
     "broker/src/group/machine/tests/streams.rs", "streams_groups_keep_to_their_settings"),
    ("group.streams.initial.rebalance.delay.ms streams.initial.rebalance.delay.ms",
     "broker/src/group/machine/tests/streams.rs",
     "members_that_join_during_the_initial_delay_share_the_first_assignment"),
    ("group.streams.rack.aware.assignment.tags streams.rack.aware.assignment.tags",
     "broker/src/group/machine/tests/streams.rs",
     "members_are_told_which_configured_tags_they_lack"),
    ("group.share.assignors group.streams.assignors streams.assignor.name",
     "broker/src/config/group_protocols.rs",
     "only_built_in_assignors_are_accepted"),
    ("group.coordinator.rebalance.protocols",
     "tests/tests/it/effects/start.rs",
     "disabled_group_protocols_are_unsupported"),
    ("initial.broker.registration.timeout.ms",
     "tests/tests/it/cluster/roles.rs",
     "a_broker_without_a_controller_exits_after_the_registration_timeout"),
    ("controller.quorum.auto.join.enable",
     "tests/tests/it/cluster/voters.rs",
     "a_controller_with_auto_join_becomes_a_voter"),
    ("controller.quorum.election.timeout.ms controller.quorum.fetch.timeout.ms",
     "broker/src/config/peers.rs",
     "the_longer_quorum_timeout_becomes_the_election_timeout"),
    ("controller.quorum.request.timeout.ms controller.socket.timeout.ms",
     "broker/src/quorum/peers.rs",
     "commands_and_raft_messages_time_out_as_configured"),
    ("request.timeout.ms",
     "broker/src/client/tests.rs",
     "a_peer_that_does_not_answer_loses_its_connection"),
    ("socket.connection.setup.timeout.max.ms socket.connection.setup.timeout.ms",
     "broker/src/client/link.rs",
     "the_connect_timeout_doubles_up_to_the_configured_maximum"),
    ("replica.socket.receive.buffer.bytes",
     "broker/src/replication/fetcher/link.rs",
     "leaders_are_asked_as_configured"),
    ("offsets.load.buffer.size offsets.topic.compression.codec share.coordinator.load.buffer.size \
      share.coordinator.state.topic.compression.codec transaction.state.log.load.buffer.size",
     "broker/src/replication/coordinator_log.rs",
     "internal_topics_are_compressed_and_loaded_as_configured"),
    ("share.coordinator.write.timeout.ms",
     "broker/src/share/coordinator/tests.rs",
     "a_write_times_out_as_configured"),
    ("add.partitions.to.txn.retry.backoff.max.ms add.partitions.to.txn.retry.backoff.ms",
     "broker/src/transaction/verification.rs",
     "adding_a_partition_is_retried_as_configured"),
    ("max.connections max.connections.per.ip max.connections.per.ip.overrides",
     "tests/tests/it/effects.rs", "limits_of_connections_change_while_the_broker_runs"),
    ("allow.everyone.if.no.acl.found authorizer.class.name",
     "tests/tests/it/security/acls.rs", "what_is_denied_is_refused_until_it_is_taken_back"),
    ("super.users",
     "broker/src/security/standard/tests.rs", "super_users_need_neither_acls_nor_metadata"),
    ("early.start.listeners",
     "broker/src/config/tests.rs",
     "refusals_are_one_sentence_with_place_key_value_and_what_is_allowed"),
    ("message.timestamp.type",
     "tests/tests/it/effects.rs", "defaults_of_topics_change_while_the_broker_runs"),
    ("compression.gzip.level compression.zstd.level max.decompressed.message.bytes",
     "tests/tests/it/effects.rs", "records_are_packed_and_limited_as_their_topic_says"),
    ("producer.id.expiration.check.interval.ms producer.id.expiration.ms",
     "tests/tests/it/effects.rs", "idle_producers_are_forgotten_as_configured"),
    ("interval.ms match metrics",
     "tests/tests/it/api/get_telemetry_subscriptions.rs", "clients_are_asked_for_what_operators_want"),
    ("telemetry.max.bytes",
     "tests/tests/it/api/push_telemetry.rs", "what_clients_push_is_shown"),
    ("transaction.partition.verification.enable",
     "tests/tests/it/transactions/verification.rs", "nobody_is_asked_where_that_is_switched_off"),
    ("barnabas.state.max.bytes",
     "tests/tests/it/security/state_limits.rs", "offsets_and_transactional_ids_are_limited_per_principal"),
    ("barnabas.validate.compressed",
     "tests/tests/it/effects/start.rs", "packed_records_are_looked_into_unless_the_header_is_enough"),
    ("barnabas.log.level barnabas.scrub.interval.ms",
     "tests/tests/it/effects/start.rs", "scrubs_begin_and_are_logged_as_configured"),
    ("group.initial.rebalance.delay.ms",
     "tests/tests/it/effects/start.rs", "the_first_member_of_a_group_waits_for_others"),
    ("max.incremental.fetch.session.cache.slots",
     "tests/tests/it/effects/start.rs", "a_full_cache_of_sessions_gives_none"),
    ("barnabas.session.cache.max.bytes",
     "tests/tests/it/security/caches.rs", "fetch_sessions_are_bounded_in_bytes_and_shared_fairly"),
    ("log.retention.check.interval.ms",
     "tests/tests/it/effects/start.rs", "old_segments_are_looked_for_as_often_as_configured"),
    ("metadata.log.dir",
     "tests/tests/it/effects/start.rs", "the_metadata_lies_where_it_is_told_to"),
    ("metadata.log.max.record.bytes.between.snapshots",
     "tests/tests/it/effects/start.rs", "a_snapshot_of_the_metadata_comes_after_so_many_bytes"),
    ("barnabas.durability",
     "tests/tests/it/effects/start.rs",
     "answers_wait_for_the_journal_only_where_they_promise_durability"),
    ("compression.type",
     "tests/tests/it/rewriting.rs", "a_topics_compression_is_the_logs"),
    ("message.timestamp.after.max.ms message.timestamp.before.max.ms",
     "tests/tests/it/rewriting.rs", "times_out_of_range_are_refused_record_by_record"),
    ("log.cleaner.dedupe.buffer.size log.cleaner.io.buffer.load.factor",
     "tests/tests/it/compaction/served.rs", "the_cleaners_use_the_buffer_size_that_was_set_last"),
    ("log.cleaner.io.max.bytes.per.second log.cleaner.threads",
     "tests/tests/it/compaction/served.rs", "settings_of_the_cleaners_act_while_the_broker_runs"),
    ("log.cleaner.enable",
     "tests/tests/it/compaction/served.rs", "nothing_is_compacted_where_the_cleaner_is_off"),
    ("log.dirs",
     "tests/tests/it/directories.rs", "a_directory_taken_out_of_the_configuration_is_offline"),
    ("barnabas.jaas.file",
     "broker/src/config/sasl/tests.rs", "users_may_stand_in_a_jaas_file"),
    ("sasl.enabled.mechanisms sasl.jaas.config sasl.mechanism.controller.protocol \
      sasl.mechanism.inter.broker.protocol security.inter.broker.protocol",
     "broker/src/config/sasl/tests.rs", "plain_has_its_users_and_its_own_name"),
    ("connections.max.reauth.ms",
     "tests/tests/it/security/sasl.rs", "a_session_ends_unless_he_authenticates_again"),
    ("connection.failed.authentication.delay.ms",
     "tests/tests/it/security/sasl.rs", "whoever_guesses_is_kept_waiting"),
    ("sasl.server.max.receive.size",
     "tests/tests/it/security/sasl.rs", "strangers_may_not_send_much"),
    ("listeners", "tests/tests/it/startup.rs", "a_port_in_use_is_named"),
    ("inter.broker.listener.name",
     "tests/tests/it/ecosystem/container.rs", "the_compose_file_serves_host_and_containers_without_any_one_node"),
    ("node.id", "tests/tests/it/startup.rs", "another_nodes_directory_is_refused"),
    ("barnabas.log.format", "tests/tests/it/startup.rs", "refusals_are_json_where_the_log_is"),
    ("barnabas.http.listeners", "tests/tests/it/startup.rs", "metrics_are_served_when_asked_for"),
    ("barnabas.http.names", "broker/src/http/guard.rs", "only_own_names_are_answered"),
    ("barnabas.http.registry.url",
     "tests/tests/it/web_console.rs", "people_look_at_records_groups_and_mistakes"),
    ("barnabas.http.write",
     "tests/tests/it/web_console.rs", "only_own_pages_and_people_with_a_right_are_answered"),
    ("connections.max.idle.ms",
     "broker/src/net/tests.rs", "idle_connections_are_closed_and_too_many_refused"),
    ("socket.request.max.bytes",
     "broker/src/net/tests.rs", "strangers_are_sent_away_and_others_are_served"),
    ("config.providers", "broker/src/config/providers.rs", "references_are_replaced"),
    ("ssl.client.auth ssl.keystore.location ssl.principal.mapping.rules ssl.truststore.location",
     "broker/src/security/tls/tests.rs", "a_client_is_who_its_certificate_says"),
    ("ssl.endpoint.identification.algorithm",
     "broker/src/security/tls/tests.rs", "mistakes_with_certificates_are_named"),
    ("ssl.allow.dn.changes ssl.allow.san.changes",
     "broker/src/security/tls/tests.rs", "names_may_change_when_that_is_allowed"),
    ("ssl.cipher.suites ssl.enabled.protocols",
     "broker/src/security/tls/protocols.rs", "javas_names_choose_and_unknown_ones_are_said"),
    ("ssl.keystore.certificate.chain ssl.keystore.key ssl.truststore.certificates",
     "broker/src/security/tls/tests.rs", "keys_may_stand_in_the_settings"),
    ("ssl.keystore.password ssl.keystore.type",
     "broker/src/security/tls/tests.rs", "stores_open_with_their_passwords"),
    ("ssl.key.password ssl.truststore.password ssl.truststore.type",
     "tests/tests/it/security/certificates.rs", "keystores_of_every_kind_serve"),
    ("log.dir", "broker/src/config/tests.rs", "log_dir_counts_where_log_dirs_is_not_given"),
    ("socket.receive.buffer.bytes socket.send.buffer.bytes",
     "broker/src/run/settings.rs", "connections_get_buffers_of_the_configured_size"),
    ("offsets.retention.check.interval.ms offsets.retention.minutes",
     "broker/src/group/tests.rs", "offsets_are_kept_as_long_as_configured"),
    ("transaction.max.timeout.ms transaction.state.log.min.isr \
      transaction.state.log.num.partitions transaction.state.log.segment.bytes",
     "broker/src/transaction/tests/served.rs",
     "the_topic_is_made_and_timeouts_are_allowed_as_configured"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms",
     "tests/tests/it/transactions/promises.rs", "a_commit_within_the_grace_period_succeeds"),
    ("transaction.remove.expired.transaction.cleanup.interval.ms transactional.id.expiration.ms",
     "tests/tests/it/transactions/promises.rs", "an_idle_transactional_id_expires"),
    ("errors.deadletterqueue.auto.create.topics.enable errors.deadletterqueue.copy.record.enable \
      errors.deadletterqueue.group.enable errors.deadletterqueue.topic.name \
      errors.deadletterqueue.topic.name.prefix share.auto.offset.reset share.delivery.count.limit \
      share.isolation.level",
     "broker/src/share/tests.rs", "what_a_group_gives_up_is_found_in_its_dead_letter_topic"),
    ("barnabas.share.retry.backoff.max.ms barnabas.share.retry.backoff.ms",
     "broker/src/share/partition/tests.rs",
     "a_released_record_comes_after_a_pause_that_doubles"),
    ("share.partition.max.record.locks",
     "broker/src/share/partition/tests.rs", "no_more_records_are_open_than_the_group_allows"),
    ("share.record.lock.duration.ms share.renew.acknowledge.enable",
     "broker/src/share/partition/tests.rs",
     "a_lock_that_is_renewed_lasts_longer_and_writes_nothing"),
    ("group.share.delivery.count.limit group.share.partition.max.record.locks \
      group.share.record.lock.duration.ms",
     "broker/src/config/share_group.rs", "a_group_does_as_it_says_or_as_the_broker_does"),
    ("group.share.max.delivery.count.limit group.share.max.partition.max.record.locks \
      group.share.max.record.lock.duration.ms group.share.min.delivery.count.limit \
      group.share.min.partition.max.record.locks group.share.min.record.lock.duration.ms",
     "broker/src/config/share_group.rs",
     "the_bounds_of_the_broker_hold_for_what_a_group_has_set_before"),
    ("group.share.heartbeat.interval.ms group.share.max.heartbeat.interval.ms \
      group.share.max.session.timeout.ms group.share.max.size \
      group.share.min.heartbeat.interval.ms group.share.min.session.timeout.ms \
      group.share.session.timeout.ms share.heartbeat.interval.ms share.session.timeout.ms",
     "broker/src/group/share/tests.rs", "members_are_heard_of_as_configured"),
    ("group.share.max.share.sessions",
     "broker/src/share/session.rs", "requests_of_a_session_come_in_order"),
    ("share.coordinator.state.topic.min.isr share.coordinator.state.topic.num.partitions \
      share.coordinator.state.topic.segment.bytes",
     "broker/src/share/tests.rs",
     "records_go_to_one_member_at_a_time_until_somebody_accepts_them"),
    ("queued.max.request.bytes",
     "broker/src/run/settings.rs",
     "requests_get_half_of_the_configured_memory_for_large_frames"),
    ("log.flush.offset.checkpoint.interval.ms log.flush.start.offset.checkpoint.interval.ms \
      replica.high.watermark.checkpoint.interval.ms",
     "broker/src/run/settings.rs", "offsets_are_checkpointed_as_often_as_configured"),
    ("replica.lag.time.max.ms",
     "broker/src/replication/tests.rs", "a_follower_that_is_silent_for_too_long_is_not_waited_for"),
    ("replica.selector.class",
     "tests/tests/it/cluster/fetching.rs", "consumers_read_from_the_replica_in_their_own_rack"),
    ("num.replica.fetchers",
     "broker/src/replication/fetcher.rs",
     "partitions_are_spread_over_as_many_connections_as_configured"),
    ("replica.fetch.backoff.ms",
     "broker/src/replication/fetcher/link.rs",
     "a_leader_that_fails_again_and_again_is_asked_less_often_up_to_the_configured_pause"),
    ("replica.fetch.max.bytes replica.fetch.min.bytes replica.fetch.response.max.bytes \
      replica.fetch.wait.max.ms replica.socket.timeout.ms",
     "broker/src/replication/fetcher/link.rs", "leaders_are_asked_as_configured"),
    ("follower.replication.throttled.rate follower.replication.throttled.replicas \
      leader.replication.throttled.rate leader.replication.throttled.replicas",
     "broker/src/replication/tests.rs", "replicas_that_are_not_in_sync_keep_to_the_quotas"),
    ("quota.window.num quota.window.size.seconds",
     "broker/src/quota/tests.rs", "clients_are_measured_as_long_as_configured"),
    ("controller.quota.window.num controller.quota.window.size.seconds",
     "broker/src/config/rules.rs", "clients_may_create_as_much_at_once_as_configured"),
    ("max.connection.creation.rate",
     "broker/src/quota/tests/connections.rs", "connections_come_as_fast_as_configured"),
    ("offsets.commit.timeout.ms",
     "broker/src/group/tests.rs", "an_offset_commit_is_awaited_as_long_as_configured"),
    ("broker.id", "broker/src/config/tests.rs", "a_bad_node_id_is_named_as_it_was_given"),
    ("controller.quorum.bootstrap.servers controller.quorum.voters",
     "broker/src/config/tests.rs", "the_nodes_of_the_quorum_are_those_that_are_listed"),
    ("broker.heartbeat.interval.ms broker.session.timeout.ms",
     "tests/tests/it/cluster.rs", "a_broker_that_falls_silent_is_hidden_until_it_is_back"),
    ("barnabas.shutdown.redirect.ms",
     "tests/tests/it/cluster/shutdown.rs", "a_stopping_broker_stays_listed_while_it_redirects_a_client"),
    ("controlled.shutdown.enable",
     "tests/tests/it/cluster/shutdown.rs", "without_controlled_shutdown_the_controller_finds_the_broker_gone"),
    ("controller.listener.names",
     "broker/src/config/tests.rs", "kafkas_own_example_file_is_accepted"),
    ("process.roles",
     "tests/tests/it/cluster/roles.rs", "one_controller_and_one_broker_are_a_cluster"),
    ("listener.security.protocol.map",
     "broker/src/config/tests.rs",
     "refusals_are_one_sentence_with_place_key_value_and_what_is_allowed"),
    ("default.replication.factor offsets.topic.replication.factor \
      share.coordinator.state.topic.replication.factor transaction.state.log.replication.factor",
     "broker/src/config/tests.rs",
     "a_replication_factor_above_the_cluster_size_is_capped_and_said"),
    ("auto.leader.rebalance.enable leader.imbalance.check.interval.seconds \
      unclean.leader.election.enable",
     "broker/src/config/rules.rs", "leaders_are_elected_and_move_back_as_configured"),
    ("min.insync.replicas",
     "broker/src/replication/partition.rs", "no_more_in_sync_replicas_are_asked_for_than_there_are"),
    ("internal.segment.bytes segment.bytes",
     "storage/src/log/tests/basics.rs", "segments_roll_by_size_and_reads_go_across_them"),
    ("segment.ms",
     "storage/src/log/tests/basics.rs", "segments_roll_by_the_time_of_their_records"),
    ("segment.jitter.ms",
     "storage/src/log/tests/basics.rs", "jitter_rolls_earlier_and_always_at_the_same_time"),
    ("index.interval.bytes segment.index.bytes",
     "storage/src/log/tests/basics.rs", "segments_roll_when_an_index_is_full"),
    ("max.compaction.lag.ms",
     "storage/src/log/tests/basics.rs", "a_compacted_log_rolls_in_time_for_its_compaction"),
    ("max.message.bytes", "storage/src/log/tests/basics.rs", "too_large_batches_are_refused"),
    ("file.delete.delay.ms retention.bytes retention.ms",
     "storage/src/log/tests/basics.rs", "retention_by_time_size_and_start"),
    ("cleanup.policy",
     "storage/src/log/tests/retention.rs", "only_a_policy_of_deletion_deletes_by_age_and_size"),
    ("flush.messages",
     "storage/src/log/tests/durability.rs", "flush_messages_syncs_inside_the_append"),
    ("flush.ms", "storage/src/log/tests/durability.rs", "flush_ms_syncs_at_the_tick"),
    ("delete.retention.ms",
     "storage/src/log/tests/compaction.rs",
     "tombstones_stay_for_their_time_and_go_with_the_next_cleaning_after_it"),
    ("min.compaction.lag.ms",
     "storage/src/log/tests/compaction.rs", "what_is_open_young_or_not_on_the_disk_is_left_alone"),
    ("sasl.oauthbearer.clock.skew.seconds sasl.oauthbearer.expected.audience \
      sasl.oauthbearer.expected.issuer sasl.oauthbearer.jwks.endpoint.refresh.ms \
      sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms \
      sasl.oauthbearer.jwks.endpoint.retry.backoff.ms sasl.oauthbearer.jwks.endpoint.url \
      sasl.oauthbearer.scope.claim.name sasl.oauthbearer.sub.claim.name",
     "broker/src/config/oauth/tests.rs", "the_keys_of_a_listener_say_how_tokens_are_checked"),
    ("sasl.oauthbearer.allow.unverified.audience sasl.oauthbearer.allow.unverified.issuer",
     "broker/src/config/oauth/tests.rs", "what_is_not_verified_is_asked_for_and_warned_of"),
    ("sasl.server.callback.handler.class",
     "broker/src/config/oauth/tests.rs", "unsigned_tokens_are_taken_only_where_that_is_asked_for"),
    ("delegation.token.expiry.check.interval.ms delegation.token.expiry.time.ms \
      delegation.token.max.lifetime.ms delegation.token.secret.key",
     "tests/tests/it/security/delegation_tokens/rights.rs", "who_may_have_tokens_made_and_sees_them"),
    ("barnabas.metadata.max.config.bytes barnabas.metadata.max.partitions.per.broker",
     "tests/tests/it/security/metadata_limits.rs", "partitions_and_configs_are_limited"),
    ("barnabas.metadata.max.delegation.token.bytes",
     "tests/tests/it/security/delegation_tokens/limits.rs", "tokens_are_limited_in_size_and_per_requester"),
    ("barnabas.add.scram",
     "tests/tests/it/security/users.rs", "a_cluster_gets_the_users_that_are_given"),
    ("barnabas.scrub.bytes.per.second",
     "storage/src/inspect/scrub/tests.rs", "a_scrub_reads_as_fast_as_configured"),
    ("log.cleaner.backoff.ms",
     "storage/src/log_manager/tests/cleaners.rs", "an_idle_cleaner_waits_as_long_as_configured"),
    ("log.cleaner.io.buffer.size",
     "storage/src/log/tests/compaction/reading.rs",
     "a_cleaner_reads_as_much_at_once_as_its_buffer_holds"),
    ("num.recovery.threads.per.data.dir",
     "storage/src/log_manager/tests/restarts.rs",
     "as_many_logs_are_opened_at_a_time_as_threads_are_configured"),
    ("socket.listen.backlog.size",
     "broker/src/net/listener.rs", "the_kernels_queue_is_as_long_as_configured_but_never_short"),
    ("min.cleanable.dirty.ratio",
     "storage/src/cleaner/choose.rs", "the_dirtiest_log_comes_first_if_it_is_due"),
];

#[test]
fn every_implemented_key_has_an_effect_test() {
    let implemented = |scope| keys(scope).filter(|key| key.support == Support::Implemented);
    let log_defaults: BTreeSet<&str> =
        implemented(Scope::Topic).flat_map(|key| key.broker_defaults.iter().copied()).collect();
    let expected: BTreeSet<&str> = SCOPES
        .into_iter()
        .flat_map(|scope| implemented(scope).map(move |key| (scope, key.name)))
        .filter(|(scope, name)| *scope != Scope::Broker || !log_defaults.contains(name))
        .map(|(_, name)| name)
        .collect();

    let mut listed: Vec<&str> =
        EFFECT_TESTS.iter().flat_map(|(keys, ..)| keys.split_whitespace()).collect();
    listed.sort_unstable();
    let expected: Vec<&str> = expected.into_iter().collect();
    assert_eq!(listed, expected, "left: the keys in the list; right: the implemented keys");

    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let mut sources = BTreeMap::new();
    for (keys, file, test) in EFFECT_TESTS {
        let source = sources
            .entry(file)
            .or_insert_with(|| fs::read_to_string(root.join(file)).unwrap_or_default());
        let exists = source.contains(&format!("fn {test}() {{"));
        assert!(exists, "{file} has no test {test}, which should cover {keys}");
    }
}

//! Tests of the coordinator under min ISR and with uncommitted records after a failover.

use super::*;

/// Only writes are rejected. Timers are deferred, and the shard is not reloaded.
#[tokio::test(start_paused = true)]
async fn under_min_isr_rejects_only_writes() {
    let log = new_log();
    let fixture = Fixture::start(&log).await;
    let member = fixture.stable_member().await;
    assert_eq!(
        fixture.commit(1).await,
        ErrorCode::UnknownMemberId.code(),
        "only members may commit"
    );
    log.set_short_of_replicas(true);
    assert_eq!(fixture.commit(2).await, ErrorCode::CoordinatorNotAvailable.code());
    assert_eq!(fixture.list().await.error_code, 0, "the shard is not reloaded");
    assert_eq!(fixture.heartbeat(&member).await, 0);
    // Expiring the session would need a write.
    tokio::time::sleep(Duration::from_secs(11)).await;
    assert_eq!(fixture.state().await, "Stable");

    log.set_short_of_replicas(false);
    fixture.coordinator.replicas_changed();
    while fixture.state().await != "Empty" {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(fixture.commit(3).await, 0);
    assert_eq!(fixture.fetch().await, 3);
}

/// The notification is sent only once, so it must not be dropped.
#[tokio::test(start_paused = true)]
async fn notification_under_min_isr_is_deferred() {
    let log = new_log();
    let fixture = Fixture::start(&log).await;
    assert_eq!(fixture.commit(1).await, 0);
    log.set_short_of_replicas(true);
    delete_topic(&fixture);
    assert_eq!(fixture.fetch().await, 1);
    log.set_short_of_replicas(false);
    fixture.coordinator.replicas_changed();
    while fixture.fetch().await != -1 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// The previous leader may have written records that no other replica has, which can still be truncated.
#[tokio::test(start_paused = true)]
async fn new_leader_waits_until_replayed_records_commit() {
    let log = new_log();
    assert_eq!(Fixture::start(&log).await.commit(42).await, 0);
    log.hold();
    let mut starting = Box::pin(Fixture::start(&log));
    tokio::select! {
        _ = &mut starting => panic!("responded from uncommitted state"),
        () = tokio::time::sleep(Duration::from_secs(1)) => {}
    }
    assert!(log.release_one());
    assert_eq!(starting.await.fetch().await, 42);
}

/// A heartbeat that would wait for the in-flight write is rejected, but still renews the session.
#[tokio::test(start_paused = true)]
async fn heartbeats_under_min_isr_renew_sessions() {
    let log = new_log();
    let fixture = Fixture::start(&log).await;
    assert_eq!(fixture.commit(1).await, 0);
    let member = fixture.stable_member().await;
    log.hold();
    delete_topic(&fixture);
    log.set_short_of_replicas(true);
    for _ in 0..4 {
        assert_eq!(fixture.heartbeat(&member).await, ErrorCode::CoordinatorNotAvailable.code());
        tokio::time::sleep(Duration::from_secs(6)).await;
    }
    log.set_short_of_replicas(false);
    assert!(log.release_one());
    fixture.coordinator.replicas_changed();
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert_eq!(fixture.heartbeat(&member).await, 0);
}

fn delete_topic(fixture: &Fixture) {
    let topic = DeletedTopic { name: "t".into(), id: Uuid::ZERO };
    fixture.coordinator.notify_all(|| Event::TopicsDeleted(vec![topic.clone()]));
}

/// A listing without an error claims to have all groups of the partitions that the broker leads.
#[tokio::test(start_paused = true)]
async fn a_listing_fails_if_its_shard_is_reloaded_unloaded_or_stopped() {
    let log = new_log();
    let fixture = Fixture::start(&log).await;
    assert_eq!(fixture.commit(1).await, 0);
    log.hold();
    delete_topic(&fixture);
    let reload = async {
        fixture.coordinator.resigned(fixture.partition());
        fixture.coordinator.elected(fixture.partition(), 0);
    };
    let (listed, ()) = tokio::join!(biased; fixture.list(), reload);
    assert_eq!(listed.error_code, ErrorCode::CoordinatorLoadInProgress.code());

    fixture.coordinator.resigned(fixture.partition());
    assert_eq!(fixture.list().await.error_code, 0);
    let listed = fixture.coordinator.list_groups(&[fixture.partition()]).await;
    assert_eq!(listed.error_code, ErrorCode::CoordinatorLoadInProgress.code());

    fixture.coordinator.stop();
    assert_eq!(fixture.list().await.error_code, ErrorCode::CoordinatorNotAvailable.code());
}

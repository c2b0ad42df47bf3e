//! Tests of the coordinator under min ISR and with uncommitted records after a failover.

use super::*;

/// Only writes are rejected. Timers are deferred, and the shard is not reloaded.
#[tokio::test(start_paused = true)]
async fn without_enough_replicas_writes_are_refused_and_the_shard_goes_on() {
    let log = new_log();
    let rig = Rig::start(&log).await;
    let member = rig.stable_member().await;
    assert_eq!(rig.commit(1).await, ErrorCode::UnknownMemberId.code(), "only members may commit");
    log.set_short_of_replicas(true);
    assert_eq!(rig.commit(2).await, ErrorCode::CoordinatorNotAvailable.code());
    assert_eq!(rig.list().await.error_code, 0, "the shard is not reloaded");
    assert_eq!(rig.heartbeat(&member).await, 0);
    // Expiring the session would need a write.
    tokio::time::sleep(Duration::from_secs(11)).await;
    assert_eq!(rig.state().await, "Stable");

    log.set_short_of_replicas(false);
    rig.coordinator.replicas_changed();
    while rig.state().await != "Empty" {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(rig.commit(3).await, 0);
    assert_eq!(rig.fetch().await, 3);
}

/// The notification is sent only once, so it must not be dropped.
#[tokio::test(start_paused = true)]
async fn what_is_told_without_enough_replicas_is_done_later() {
    let log = new_log();
    let rig = Rig::start(&log).await;
    assert_eq!(rig.commit(1).await, 0);
    log.set_short_of_replicas(true);
    delete_topic(&rig);
    assert_eq!(rig.fetch().await, 1);
    log.set_short_of_replicas(false);
    rig.coordinator.replicas_changed();
    while rig.fetch().await != -1 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// The previous leader may have written records that no other replica has, which can still be truncated.
#[tokio::test(start_paused = true)]
async fn who_takes_over_answers_when_what_it_replayed_is_committed() {
    let log = new_log();
    assert_eq!(Rig::start(&log).await.commit(42).await, 0);
    log.hold();
    let mut starting = Box::pin(Rig::start(&log));
    tokio::select! {
        _ = &mut starting => panic!("responded from uncommitted state"),
        () = tokio::time::sleep(Duration::from_secs(1)) => {}
    }
    assert!(log.release_one());
    assert_eq!(starting.await.fetch().await, 42);
}

/// A heartbeat that would wait for the in-flight write is rejected, but still renews the session.
#[tokio::test(start_paused = true)]
async fn members_that_live_without_enough_replicas_stay_in_their_group() {
    let log = new_log();
    let rig = Rig::start(&log).await;
    assert_eq!(rig.commit(1).await, 0);
    let member = rig.stable_member().await;
    log.hold();
    delete_topic(&rig);
    log.set_short_of_replicas(true);
    for _ in 0..4 {
        assert_eq!(rig.heartbeat(&member).await, ErrorCode::CoordinatorNotAvailable.code());
        tokio::time::sleep(Duration::from_secs(6)).await;
    }
    log.set_short_of_replicas(false);
    assert!(log.release_one());
    rig.coordinator.replicas_changed();
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert_eq!(rig.heartbeat(&member).await, 0);
}

fn delete_topic(rig: &Rig) {
    let topic = DeletedTopic { name: "t".into(), id: Uuid::ZERO };
    rig.coordinator.tell_all(|| Event::TopicsDeleted(vec![topic.clone()]));
}

//! Tests of the supervisor of leader tasks on a real replica manager.

use std::sync::Arc;

use broker_component::{Component, LeaderTask, LeaderTasks};
use broker_replication::Partition;
use controller::image::configs::ConfigResource;
use controller::image::topics::TopicImage;
use controller::{BoxFuture, MetadataDelta, MetadataImage};
use protocol_codec::LeaderEpoch;
use tokio::sync::{mpsc, oneshot};

use super::{FOLLOWER, Fixture};

/// Applies to topics with unlimited retention. For each task, it sends a channel that closes when the task is dropped.
struct Probe(mpsc::Sender<oneshot::Receiver<()>>);

impl LeaderTask for Probe {
    fn applies_to(&self, topic: &TopicImage, image: &MetadataImage) -> bool {
        let value = image.configs.value(&ConfigResource::topic(topic.name.clone()), "retention.ms");
        value.is_some_and(|value| value.starts_with('-'))
    }

    fn elected(self: Arc<Self>, _: &Arc<Partition>, _: LeaderEpoch) -> Option<BoxFuture<()>> {
        let (mut running, dropped) = oneshot::channel();
        self.0.try_send(dropped).unwrap();
        Some(Box::pin(async move { running.closed().await }))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_runs_while_its_topic_is_selected_and_this_broker_leads() {
    let fixture = Fixture::new(&[]).await;
    let (broker, (sender, mut started)) = (fixture.node.broker(), mpsc::channel(16));
    let tasks = Arc::new(LeaderTasks::new(Arc::new(Probe(sender)), broker.replicas().clone()));
    tasks.clone().on_start().await;
    let mut previous = Arc::default();
    let mut publish = || {
        let image = broker.image();
        tasks.on_metadata_update(&MetadataDelta::between(&previous, &image), &image);
        previous = image;
    };
    let retain = |ms| fixture.configure(ConfigResource::topic("t"), "retention.ms", ms);
    for loses_leadership in [false, true] {
        retain("-1").await;
        publish();
        let dropped = started.recv().await.unwrap();
        if loses_leadership {
            fixture.reassign(vec![FOLLOWER]).await;
        } else {
            retain("60000").await;
        }
        publish();
        dropped.await.unwrap_err();
    }
    tasks.on_drain();
    drop(tasks);
    assert!(started.recv().await.is_none(), "a follower has started a task");
    fixture.node.stop().await;
}

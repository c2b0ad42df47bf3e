//! The ordered list of a node's components.
//!
//! Invariant: every component receives the same metadata updates in the same order, beginning with the node's first.

use std::fmt;
use std::sync::{Arc, OnceLock};

use controller::{BoxFuture, MetadataDelta, MetadataImage};
use node_common::prometheus::exposition::Exposition;
use parking_lot::Mutex;
use storage::catch_panic;

/// A part of a node that has background tasks.
///
/// The other methods may be called without [`Component::on_start`], because a node may shut down during its startup, or
/// may be only a controller.
pub trait Component: Send + Sync {
    /// Returns the name for log messages, which defaults to that of the type.
    fn name(&self) -> &'static str {
        std::any::type_name::<Self>()
    }

    /// Starts the component once the broker is unfenced. Later components and clients wait for the returned future.
    fn on_start(self: Arc<Self>) -> BoxFuture<()>;

    /// Applies a metadata change after the local replicas have applied it. It delays the publication of `image`, so it
    /// must not block. Changes of only manifest pointers are omitted.
    ///
    /// Before [`Component::on_start`], `image` may show the leaderships of this broker's previous process.
    fn on_metadata_update(&self, _delta: &MetadataDelta, _image: &Arc<MetadataImage>) {}

    /// Writes the component's metrics for one scrape. It must not wait for a disk or the network.
    fn collect(&self, _out: &mut Exposition) {}

    /// Ends the work that requests may wait for. It is called when the node stops accepting requests.
    fn on_drain(&self) {}

    /// Ends the remaining work. It is called after the requests in flight, and before the controller and the logs stop.
    fn on_stop(&self) {}
}

/// The components of a node. They start and receive metadata in the order of the list, and stop in the reverse order.
#[derive(Default)]
pub struct Components {
    list: OnceLock<Vec<Arc<dyn Component>>>,
    /// Components need the controller, which publishes metadata as soon as it exists. These are the updates from the
    /// short time between the two.
    early_updates: Mutex<Vec<(MetadataDelta, Arc<MetadataImage>)>>,
}

impl Components {
    /// Sets the list, and passes it the metadata updates that have arrived so far.
    ///
    /// # Panics
    /// Panics if it is called twice.
    pub fn register(&self, list: Vec<Arc<dyn Component>>) {
        let mut early_updates = self.early_updates.lock();
        assert!(self.list.set(list).is_ok(), "the components are already registered");
        for (delta, image) in std::mem::take(&mut *early_updates) {
            self.apply(&delta, &image);
        }
    }

    /// Starts the components one after another.
    pub async fn start(&self) {
        for component in self.list() {
            component.clone().on_start().await;
        }
    }

    /// Passes a metadata change to every component, even if one of them panics.
    pub fn on_metadata_update(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let mut early_updates = self.early_updates.lock();
        match self.list.get() {
            Some(_) => self.apply(delta, image),
            None => early_updates.push((delta.clone(), image.clone())),
        }
    }

    /// Writes the metrics of every component.
    pub fn collect(&self, out: &mut Exposition) {
        self.list().iter().for_each(|component| component.collect(out));
    }

    /// Calls [`Component::on_drain`] in reverse order.
    pub fn drain(&self) {
        self.list().iter().rev().for_each(|component| component.on_drain());
    }

    /// Calls [`Component::on_stop`] in reverse order.
    pub fn stop(&self) {
        self.list().iter().rev().for_each(|component| component.on_stop());
    }

    fn apply(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        for component in self.list() {
            catch_panic(format_args!("updating {}", component.name()), || {
                component.on_metadata_update(delta, image);
            });
        }
    }

    fn list(&self) -> &[Arc<dyn Component>] {
        self.list.get().map_or(&[], Vec::as_slice)
    }
}

impl fmt::Debug for Components {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.list().iter().map(|component| component.name())).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Recorder(char, Arc<Mutex<Vec<String>>>);

    impl Recorder {
        fn record(&self, event: impl fmt::Display) {
            self.1.lock().push(format!("{}:{event}", self.0));
        }
    }

    impl Component for Recorder {
        fn on_start(self: Arc<Self>) -> BoxFuture<()> {
            Box::pin(async move { self.record("start") })
        }

        fn on_metadata_update(&self, _: &MetadataDelta, image: &Arc<MetadataImage>) {
            self.record(image.last_applied.index);
            assert_ne!(self.0, 'a', "this panic must not affect the next component");
        }

        fn on_drain(&self) {
            self.record("drain");
        }

        fn on_stop(&self) {
            self.record("stop");
        }
    }

    #[tokio::test]
    async fn components_receive_every_event_in_order() {
        let components = Components::default();
        let events = Arc::new(Mutex::new(Vec::new()));
        let publish = |index| {
            let mut image = MetadataImage::default();
            image.last_applied.index = index;
            components.on_metadata_update(&MetadataDelta::default(), &Arc::new(image));
        };
        let recorder = |name| Arc::new(Recorder(name, events.clone()));
        publish(1);
        publish(2);
        components.register(vec![recorder('a'), recorder('b')]);
        components.start().await;
        publish(3);
        components.drain();
        components.stop();
        let expected = "a:1 b:1 a:2 b:2 a:start b:start a:3 b:3 b:drain a:drain b:stop a:stop";
        assert_eq!(events.lock().join(" "), expected);
    }
}

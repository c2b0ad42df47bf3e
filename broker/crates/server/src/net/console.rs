//! The state that the Kafka server shares with the web console of its node.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use broker_client::json_api::console::Identity;
use controller::BoxFuture;

/// The console sessions that this node holds.
pub trait SessionStore: Send + Sync {
    /// Returns the identity of a session, `None` if it has ended, or the reason why it cannot be verified now.
    fn resolve(self: Arc<Self>, secret: String) -> BoxFuture<Result<Option<Identity>, String>>;

    /// Ends a session, if it exists.
    fn end(&self, secret: &str);
}

/// The link between the Kafka server and the web console.
#[derive(Debug, Default)]
pub struct ConsoleLink {
    /// Set by the console when it starts.
    pub sessions: OnceLock<Weak<dyn SessionStore>>,
    /// Whether the client listeners have started. The console starts earlier, and must not send requests before then.
    pub(crate) is_accepting: AtomicBool,
}

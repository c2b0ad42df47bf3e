//! The state that the Kafka server shares with the web console of its node.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use broker_client::json_api::console::Identity;
use controller::BoxFuture;
use parking_lot::Mutex;
use protocol_codec::{BrokerId, Uuid};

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
    proof: OnceLock<Option<Uuid>>,
    /// The last proof that each other broker has confirmed, and the incarnation ID that it had at that time.
    pub confirmed: Mutex<BTreeMap<BrokerId, (Uuid, Uuid)>>,
}

impl ConsoleLink {
    /// Returns the secret that identifies this process in Console requests, or `None` without a source of randomness.
    pub fn proof(&self) -> Option<Uuid> {
        *self.proof.get_or_init(|| storage::random_id::random_uuid().ok())
    }
}

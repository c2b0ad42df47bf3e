//! The threads that decompress and filter records. The users of the web console take turns at them.

use std::io;
use std::sync::LazyLock;

use broker_client::cluster::ClusterError;
use node_common::fair_semaphore::FairSemaphore;
use protocol_codec::ErrorCode;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

/// Each thread needs memory for one record and the codec's window. One user can have all threads but one.
const THREADS_MAX: usize = 3;

/// Runs `work` on one of a few dedicated threads when it is the turn of `user`. The argument of `work` returns true once
/// this future is dropped, and the turn lasts until `work` returns.
///
/// The allocator keeps freed memory for the thread that allocated it. On the shared blocking pool, the retained memory would
/// grow with the number of threads. These threads exit when they are idle.
pub(super) async fn run<T: Send + 'static>(
    user: Option<String>,
    work: impl FnOnce(&dyn Fn() -> bool) -> Result<T, ClusterError> + Send + 'static,
) -> Result<T, ClusterError> {
    static TURNS: LazyLock<FairSemaphore<Option<String>>> =
        LazyLock::new(|| FairSemaphore::new(THREADS_MAX - 1, 1));
    static THREADS: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
        Builder::new_current_thread()
            .max_blocking_threads(THREADS_MAX)
            .thread_name("console")
            .build()
    });
    let failed = |error: &str| ClusterError::Rejected {
        code: ErrorCode::UnknownServerError,
        message: Some(format!("failed to read records: {error}")),
    };
    let threads = THREADS.as_ref().map_err(|error| failed(&error.to_string()))?;
    let turn = TURNS.acquire(user).await;
    let (sender, receiver) = oneshot::channel();
    threads.spawn_blocking(move || {
        let _turn = turn;
        let result = work(&|| sender.is_closed());
        let _abandoned = sender.send(result);
    });
    receiver.await.map_err(|_| failed("the thread panicked"))?
}

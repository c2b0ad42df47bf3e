//! Background tasks.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;

use tokio::task::{JoinError, JoinHandle, JoinSet};

/// Runs `task` in the background, like [`tokio::spawn`].
///
/// Tokio's task code is compiled twice for each type of future. This function boxes the future, so that all callers
/// share one copy.
///
/// # Panics
/// Panics outside a Tokio runtime.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_boxed(Box::pin(task))
}

fn spawn_boxed(task: Pin<Box<dyn Future<Output = ()> + Send>>) -> JoinHandle<()> {
    tokio::spawn(task)
}

type AnyOutput = Box<dyn Any + Send>;

/// A [`JoinSet`] that boxes its futures and their outputs, so that all sets share one copy of Tokio's task code.
///
/// Dropping the set aborts its tasks.
#[derive(Debug)]
pub struct TaskSet<T> {
    tasks: JoinSet<AnyOutput>,
    output: PhantomData<fn(T) -> T>,
}

impl<T> Default for TaskSet<T> {
    fn default() -> Self {
        Self { tasks: JoinSet::new(), output: PhantomData }
    }
}

impl<T: Send + 'static> TaskSet<T> {
    /// Starts `task`.
    ///
    /// # Panics
    /// Panics outside a Tokio runtime.
    pub fn spawn(&mut self, task: impl Future<Output = T> + Send + 'static) {
        spawn_into(&mut self.tasks, Box::pin(async { Box::new(task.await) as AnyOutput }));
    }

    /// Returns the number of tasks that have not been joined.
    pub fn len(&self) -> usize {
        self.tasks.len()
    }

    /// Returns whether all tasks have been joined.
    pub fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Waits for any task to end, or returns `None` if the set is empty. This method is cancel safe.
    pub async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
        Some(self.tasks.join_next().await?.map(Self::unbox))
    }

    /// Returns the outputs of all tasks, in the order of their completion.
    ///
    /// # Panics
    /// Panics if a task panics.
    pub async fn join_all(self) -> Vec<T> {
        self.tasks.join_all().await.into_iter().map(Self::unbox).collect()
    }

    fn unbox(output: AnyOutput) -> T {
        *output.downcast().unwrap_or_else(|_| unreachable!("every task of the set returns a T"))
    }
}

fn spawn_into(
    tasks: &mut JoinSet<AnyOutput>,
    task: Pin<Box<dyn Future<Output = AnyOutput> + Send>>,
) {
    tasks.spawn(task);
}

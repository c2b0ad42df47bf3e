//! An in-memory object store with injected faults. It is deterministic, and uses only Tokio's clock.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::backend::{Backend, ObjectInfo, Progress, Response};
use crate::bucket::Bucket;
use crate::error::{BucketError, ErrorKind};

const URL: &str = "memory://bucket";

/// The type of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Put,
    Get,
    List,
    Delete,
}

/// A request, as a fault hook sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub operation: Operation,
    /// The object, the listed directory, or the first of the deleted objects.
    pub key: String,
    /// The number of object bytes that the request transfers.
    pub bytes: u64,
}

/// The behaviour of the store for one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The request succeeds at once.
    None,
    /// The request is applied and succeeds after this delay, unless the caller cancels it first.
    Slow(Duration),
    /// The request fails and is not applied.
    Fail,
    /// The request is not applied and gets no response.
    Hang,
    /// The request is applied, but the caller gets an error.
    LoseResponse,
    /// The caller gets an error at once, and the request is applied after this delay.
    ApplyLate(Duration),
}

type Hook = Box<dyn FnMut(&Request) -> Fault + Send>;

#[derive(Default)]
struct Contents {
    objects: BTreeMap<String, Bytes>,
    overwritten: Vec<String>,
}

/// The store. A hook selects the fault of each request.
#[derive(Default)]
pub struct FaultyBackend {
    contents: Arc<Mutex<Contents>>,
    hook: Mutex<Option<Hook>>,
}

impl fmt::Debug for FaultyBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultyBackend").finish_non_exhaustive()
    }
}

impl FaultyBackend {
    /// Creates an empty store without faults.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Returns a bucket with its own counters that uses this store and its hook.
    pub fn bucket(self: &Arc<Self>) -> Bucket {
        Bucket::new(URL, self.clone())
    }

    /// Returns a bucket with the same objects but its own hook, for example for one simulated node.
    pub fn client(&self, hook: impl FnMut(&Request) -> Fault + Send + 'static) -> Bucket {
        let client = Arc::new(Self { contents: self.contents.clone(), hook: Mutex::default() });
        client.set_hook(hook);
        client.bucket()
    }

    /// Makes `hook` select the fault of each later request. It may inspect and change the objects, but not the hook.
    pub fn set_hook(&self, hook: impl FnMut(&Request) -> Fault + Send + 'static) {
        *self.hook.lock() = Some(Box::new(hook));
    }

    /// Makes all later requests succeed.
    pub fn clear_hook(&self) {
        *self.hook.lock() = None;
    }

    /// Returns all keys in order.
    pub fn keys(&self) -> Vec<String> {
        self.contents.lock().objects.keys().cloned().collect()
    }

    /// Returns an object without a request.
    pub fn object(&self, key: &str) -> Option<Bytes> {
        self.contents.lock().objects.get(key).cloned()
    }

    /// Stores or replaces an object without a request, for example to corrupt it.
    pub fn insert(&self, key: &str, data: Bytes) {
        self.contents.lock().objects.insert(key.to_owned(), data);
    }

    /// Deletes an object without a request.
    pub fn remove(&self, key: &str) {
        self.contents.lock().objects.remove(key);
    }

    /// Returns the keys whose object a request has replaced with different contents.
    pub fn overwritten(&self) -> Vec<String> {
        self.contents.lock().overwritten.clone()
    }

    fn serve<T: Send + 'static>(
        &self,
        (operation, key, bytes): (Operation, &str, u64),
        apply: impl FnOnce(&mut Contents) -> Result<T, BucketError> + Send + 'static,
    ) -> Response<'static, T> {
        let request = Request { operation, key: key.to_owned(), bytes };
        let fault = self.hook.lock().as_mut().map_or(Fault::None, |hook| hook(&request));
        let contents = self.contents.clone();
        let apply = move || apply(&mut contents.lock());
        Box::pin(async move {
            match fault {
                Fault::None => return apply(),
                Fault::Slow(delay) => {
                    tokio::time::sleep(delay).await;
                    return apply();
                }
                Fault::Fail => {}
                Fault::Hang => std::future::pending().await,
                Fault::LoseResponse => drop(apply()),
                Fault::ApplyLate(delay) => drop(tokio::spawn(async move {
                    tokio::time::sleep(delay).await;
                    drop(apply());
                })),
            }
            Err(BucketError::new(ErrorKind::Unavailable, format!("injected fault {fault:?}")))
        })
    }
}

/// Returns the part of `range` that `data` contains.
fn clamp(data: &Bytes, range: Option<&Range<u64>>) -> Bytes {
    let position = |position: u64| position.min(data.len() as u64) as usize;
    range.map_or_else(
        || data.clone(),
        |range| data.slice(position(range.start)..position(range.end)),
    )
}

impl Backend for FaultyBackend {
    fn put<'a>(&'a self, key: &'a str, data: Bytes) -> Response<'a, ()> {
        let owned = key.to_owned();
        self.serve((Operation::Put, key, data.len() as u64), move |contents| {
            if contents.objects.insert(owned.clone(), data.clone()).is_some_and(|old| old != data) {
                contents.overwritten.push(owned);
            }
            Ok(())
        })
    }

    fn get<'a>(
        &'a self,
        key: &'a str,
        range: Option<Range<u64>>,
        _: Progress,
    ) -> Response<'a, Bytes> {
        let bytes = self.object(key).map_or(0, |data| clamp(&data, range.as_ref()).len());
        let owned = key.to_owned();
        self.serve((Operation::Get, key, bytes as u64), move |contents| {
            let data = contents.objects.get(&owned).ok_or_else(BucketError::not_found)?;
            Ok(clamp(data, range.as_ref()))
        })
    }

    fn list<'a>(&'a self, directory: &'a str, _: Progress) -> Response<'a, Vec<ObjectInfo>> {
        let owned = directory.to_owned();
        self.serve((Operation::List, directory, 0), move |contents| {
            let later = contents.objects.range(owned.clone()..);
            let below = later.take_while(|(key, _)| key.starts_with(&owned));
            Ok(below
                .map(|(key, data)| ObjectInfo { key: key.clone(), size: data.len() as u64 })
                .collect())
        })
    }

    fn delete<'a>(&'a self, keys: &'a [String], _: Progress) -> Response<'a, ()> {
        let owned = keys.to_vec();
        let first = keys.first().map_or("", String::as_str);
        self.serve((Operation::Delete, first, 0), move |contents| {
            for key in &owned {
                contents.objects.remove(key);
            }
            Ok(())
        })
    }
}

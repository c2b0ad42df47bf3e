//! S3, Google Cloud Storage and Azure Blob Storage, through the `object_store` crate.

use std::fmt;
use std::ops::Range;
use std::task::Context;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use node_common::blocking;
use object_store::aws::AmazonS3;
use object_store::azure::MicrosoftAzure;
use object_store::gcp::GoogleCloudStorage;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectStore, PutOptions};

use crate::backend::{Backend, ObjectInfo, Progress, Response};
use crate::diagnosis::Diagnosis;
use crate::error::{BucketError, ErrorKind};
use crate::http::DownloadLimit;

/// The size from which an upload is signed outside of Tokio's workers. The signature hashes the whole object.
const LARGE_UPLOAD_BYTES: usize = 256 * 1024;

/// The most memory that is reserved for a download on the server's word, before its data arrives.
const MAX_RESERVED_BYTES: u64 = 64 * 1024 * 1024;

/// The size limit of an object that is downloaded whole. It is the largest value of `segment.bytes`.
const OBJECT_BYTES_MAX: u64 = i32::MAX as u64;

/// The client of one provider.
pub(crate) enum Client {
    S3(AmazonS3),
    Gcs(GoogleCloudStorage),
    Azure(MicrosoftAzure),
}

trait Store: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Store for T {}

pub(crate) struct Cloud {
    pub(crate) client: Client,
    /// Empty, or ends with `/`.
    pub(crate) prefix: String,
    pub(crate) diagnosis: Diagnosis,
    /// The time after which a request for temporary credentials fails.
    pub(crate) token_timeout: Duration,
}

/// Omits the client, which holds credentials.
impl fmt::Debug for Cloud {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cloud").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl Cloud {
    /// Returns the store once it has valid credentials, which it caches. Fetching them separately keeps the failure of
    /// a token service from being reported as a response of the store.
    async fn store(&self) -> Result<&dyn Store, BucketError> {
        let fetched = tokio::time::timeout(self.token_timeout, self.fetch_credentials()).await;
        fetched.unwrap_or_else(|_| Err(self.diagnosis.of_token_timeout(self.token_timeout)))
    }

    async fn fetch_credentials(&self) -> Result<&dyn Store, BucketError> {
        let (store, fetched): (&dyn Store, _) = match &self.client {
            Client::S3(store) => (store, store.credentials().get_credential().await.map(drop)),
            Client::Gcs(store) => (store, store.credentials().get_credential().await.map(drop)),
            Client::Azure(store) => (store, store.credentials().get_credential().await.map(drop)),
        };
        fetched.map_err(|error| self.diagnosis.of_token_request(&error))?;
        Ok(store)
    }

    fn path(&self, key: &str) -> Result<Path, BucketError> {
        Path::parse(format!("{}{key}", self.prefix))
            .map_err(|error| BucketError::new(ErrorKind::Config, error.to_string()))
    }
}

impl Backend for Cloud {
    fn put<'a>(&'a self, key: &'a str, data: Bytes) -> Response<'a, ()> {
        Box::pin(async move {
            let path = self.path(key)?;
            let is_large = data.len() >= LARGE_UPLOAD_BYTES;
            let mut put = self.store().await?.put_opts(&path, data.into(), PutOptions::default());
            let poll = |context: &mut Context<'_>| {
                blocking::allow_if(is_large, || put.as_mut().poll(context))
            };
            let result = std::future::poll_fn(poll).await;
            result.map(drop).map_err(|error| self.diagnosis.of_request(&error))
        })
    }

    fn get<'a>(
        &'a self,
        key: &'a str,
        range: Option<Range<u64>>,
        progress: Progress,
    ) -> Response<'a, Bytes> {
        Box::pin(async move {
            let path = self.path(key)?;
            let limit = range
                .as_ref()
                .map_or(OBJECT_BYTES_MAX, |range| range.end.saturating_sub(range.start));
            let mut options =
                GetOptions { range: range.map(GetRange::Bounded), ..Default::default() };
            options.extensions.insert(DownloadLimit(limit as usize));
            let response = self.store().await?.get_opts(&path, options).await;
            let response = response.map_err(|error| self.diagnosis.of_request(&error))?;
            let length = response.range.end.saturating_sub(response.range.start);
            let mut data = Vec::with_capacity(length.min(MAX_RESERVED_BYTES) as usize);
            let mut chunks = response.into_stream();
            while let Some(chunk) = chunks.next().await {
                data.extend_from_slice(&chunk.map_err(|error| self.diagnosis.of_request(&error))?);
                progress.report();
            }
            Ok(Bytes::from(data))
        })
    }

    fn list<'a>(&'a self, directory: &'a str, progress: Progress) -> Response<'a, Vec<ObjectInfo>> {
        Box::pin(async move {
            let prefix = Some(format!("{}{directory}", self.prefix)).filter(|it| !it.is_empty());
            let mut objects = Vec::new();
            let mut page_token = None;
            loop {
                let options =
                    PaginatedListOptions { page_token: page_token.clone(), ..Default::default() };
                let page = self.store().await?.list_paginated(prefix.as_deref(), options).await;
                let page = page.map_err(|error| self.diagnosis.of_request(&error))?;
                for object in page.result.objects {
                    let location: &str = object.location.as_ref();
                    // Web consoles create an empty object for each folder, which has the name of the directory itself.
                    let key =
                        location.strip_prefix(&self.prefix).filter(|it| it.starts_with(directory));
                    objects
                        .extend(key.map(|it| ObjectInfo { key: it.to_owned(), size: object.size }));
                }
                // An empty page counts too, because a store returns many while it skips delete markers.
                if page.page_token != page_token {
                    progress.report();
                }
                page_token = page.page_token.filter(|token| !token.is_empty());
                if page_token.is_none() {
                    return Ok(objects);
                }
            }
        })
    }

    fn delete<'a>(&'a self, keys: &'a [String], progress: Progress) -> Response<'a, ()> {
        Box::pin(async move {
            let mut paths = Vec::new();
            for key in keys {
                paths.push(Ok(self.path(key)?));
            }
            let mut results = self.store().await?.delete_stream(stream::iter(paths).boxed());
            while let Some(result) = results.next().await {
                match result.map_err(|error| self.diagnosis.of_request(&error)) {
                    Err(error) if !error.is_not_found() => return Err(error),
                    _ => progress.report(),
                }
            }
            Ok(())
        })
    }
}

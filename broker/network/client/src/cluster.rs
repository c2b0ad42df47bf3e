//! A cluster-level client that routes requests to any broker, the controller or a coordinator.
//!
//! It works with any Kafka-compatible cluster: each request uses the highest version that both sides support.
//! Connections are opened on first use, to the advertised address unless a [`Route`] overrides it.

mod cache;
mod error;
mod fan_out;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_config::SaslIdentity;
use bytes::Bytes;
use node_common::address::Address;
use node_common::backoff::Backoff;
use node_common::task::TaskSet;
use parking_lot::Mutex;
use protocol_codec::codes::{coordinator_type, endpoint};
use protocol_codec::messages::{
    Request, api_versions, describe_cluster, find_coordinator, metadata,
};
use protocol_codec::{ApiKey, StrBytes};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use self::cache::ClusterCache;
pub use self::error::{ClusterError, check};
pub use self::fan_out::BrokerErrors;
use super::{AnyRequest, Client, ClientConfig, ClientError, ConnectionState, Security, decode};

/// The backoff between the attempts of [`Cluster::retry`].
const RETRY_BACKOFF: Backoff = Backoff::from_millis(20, 1_000);

/// The last FindCoordinator version that takes a single key.
const SINGLE_KEY_VERSION: i16 = 3;

/// An operation on a cluster.
///
/// The body of an `async fn` is compiled in every crate that awaits it. Large operations that several crates use return
/// this type instead, and are compiled once.
pub type ClusterFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, ClusterError>> + Send + 'a>>;

/// A bootstrap server and its security settings, which also apply to all brokers discovered through it.
#[derive(Clone, Debug)]
pub struct Seed {
    pub address: Address,
    pub security: Security,
}

/// Maps advertised addresses to the addresses that the client connects to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Route {
    /// Uses the advertised address.
    #[default]
    Advertised,
    /// Uses the bootstrap address for every broker, for example through a tunnel.
    ViaBootstrap,
    /// Overrides the listed advertised addresses and leaves the others unchanged.
    Mapped(HashMap<Address, Address>),
    /// The bootstrap addresses are those of controllers (KIP-919), which then take the place of the brokers. They serve
    /// only some admin APIs.
    Controllers,
}

/// The broker that a request is sent to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendTo<'a> {
    /// Any reachable broker.
    Any,
    /// The controller named in Metadata. Kafka 4 and Barnabas brokers forward metadata changes, but older ones do not.
    Controller,
    /// The broker with this ID.
    Broker(i32),
    /// The coordinator of this key.
    Coordinator(CoordinatorKeyType, &'a str),
}

/// The key type of a FindCoordinator request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CoordinatorKeyType {
    Group,
    TransactionalId,
}

/// A handle to a cluster. Clones share the connections, which close when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Cluster(
    Arc<Shared>,
    /// Selects the errors that [`Self::retry`] retries.
    fn(&ClusterError) -> bool,
);

#[derive(Debug)]
struct Shared {
    config: ClientConfig,
    route: Route,
    /// The bootstrap address that responded first.
    seed: Address,
    brokers: Mutex<HashMap<Address, Broker>>,
    cache: Mutex<ClusterCache>,
    /// The result of [`Cluster::monitoring`]. It is `None` in a handle that monitors on its own connections.
    monitoring: Option<OnceLock<Cluster>>,
}

/// A connection to a broker, with the API versions that the broker supports.
#[derive(Clone, Debug)]
pub struct Broker {
    client: Client,
    versions: Arc<OnceCell<HashMap<i16, RangeInclusive<i16>>>>,
}

/// A response that has not been decoded.
struct RawResponse {
    version: i16,
    frame: Bytes,
}

impl RawResponse {
    fn decode<R: Request>(self) -> Result<R::Response, ClusterError> {
        Ok(decode::<R>(self.version, self.frame).map_err(ClientError::Decode)?)
    }
}

/// Connects to a bootstrap server, and reads its API versions.
async fn connect_to_seed(address: &Address, config: &ClientConfig) -> Result<Broker, ClusterError> {
    let broker = Broker::new(Client::connect(address.clone(), config.clone()));
    with_resends(config, || async { broker.versions().await.map(|_| ()) }).await?;
    Ok(broker)
}

/// Runs `send` again after its connection has closed, as often as [`ClientConfig::resends_max`] allows.
async fn with_resends<T, F: Future<Output = Result<T, ClusterError>>>(
    config: &ClientConfig,
    send: impl Fn() -> F,
) -> Result<T, ClusterError> {
    let started = Instant::now();
    let mut resends = config.resends_max;
    loop {
        let result = send().await;
        let is_closed = matches!(result, Err(ClusterError::Call(ClientError::Disconnected { .. })));
        if !is_closed || resends == 0 || started.elapsed() >= config.request_timeout {
            return result;
        }
        resends -= 1;
    }
}

impl Cluster {
    /// Connects to the first bootstrap server that responds.
    ///
    /// # Errors
    /// `NoBrokerReachable` with the error for each address, or the error of the first ApiVersions or Metadata request.
    pub async fn connect(
        seeds: &[Seed],
        route: Route,
        config: ClientConfig,
    ) -> Result<Self, ClusterError> {
        let mut attempts = TaskSet::default();
        for Seed { address, security } in seeds.iter().cloned() {
            let config = ClientConfig { security, ..config.clone() };
            attempts.spawn(async move {
                let result = connect_to_seed(&address, &config).await;
                result.map(|broker| (address.clone(), broker, config)).map_err(|e| (address, e))
            });
        }
        let mut failures = Vec::new();
        while let Some(attempt) = attempts.join_next().await {
            match attempt {
                Ok(Ok((seed, broker, config))) => {
                    let brokers = Mutex::new(HashMap::from([(seed.clone(), broker)]));
                    let cache = Mutex::default();
                    let monitoring = Some(OnceLock::new());
                    let shared = Shared { config, route, seed, brokers, cache, monitoring };
                    let cluster = Self(Arc::new(shared), ClusterError::is_retriable);
                    cluster.metadata(Some(&[])).await?;
                    return Ok(cluster);
                }
                Ok(Err((address, ClusterError::Call(error)))) => failures.push((address, error)),
                Ok(Err((_, other))) => return Err(other),
                // The task panicked, or the runtime is shutting down.
                Err(error) => std::panic::resume_unwind(error.into_panic()),
            }
        }
        Err(ClusterError::NoBrokerReachable(failures))
    }

    /// Returns a handle with the same credentials and separate connections, for short requests that check health.
    ///
    /// A broker processes the requests of one connection in order. On a shared connection, a request that waits for
    /// records or for the controller would therefore make a healthy broker look unreachable.
    pub fn monitoring(&self) -> &Self {
        let Some(monitoring) = &self.0.monitoring else { return self };
        monitoring.get_or_init(|| self.with_new_connections())
    }

    /// Returns a handle with the same credentials and its own connections, which it also uses for monitoring.
    pub fn with_new_connections(&self) -> Self {
        let shared = Shared {
            config: self.0.config.clone(),
            route: self.0.route.clone(),
            seed: self.0.seed.clone(),
            brokers: Mutex::default(),
            cache: Mutex::default(),
            monitoring: None,
        };
        Self(Arc::new(shared), self.1)
    }

    /// Returns a handle to the same connections whose [`Self::retry`] also waits for unreachable and offline brokers. Use it
    /// for an operation that should outlast the restart of a broker.
    pub fn waiting_for_brokers(&self) -> Self {
        Self(self.0.clone(), ClusterError::is_transient)
    }

    /// Returns whether all brokers that this handle has contacted are unreachable.
    pub fn is_lost(&self) -> bool {
        let is_lost =
            |broker: &Broker| matches!(*broker.client.link().borrow(), ConnectionState::Lost(_));
        self.0.brokers.lock().values().all(is_lost)
    }

    /// Returns the bootstrap address that responded first.
    pub fn seed(&self) -> &Address {
        &self.0.seed
    }

    /// Returns the TLS settings and the SASL credentials of the connections.
    pub fn security(&self) -> &Security {
        &self.0.config.security
    }

    /// Opens a separate connection to [`Self::seed`] with the same TLS settings, and with other SASL credentials or none.
    pub fn connect_to_seed_as(&self, login: Option<SaslIdentity>) -> Client {
        let security = Security { tls: self.0.config.security.tls.clone(), ..Security::default() };
        security.sasl.store(login.map(Arc::new));
        Client::connect(self.0.seed.clone(), ClientConfig { security, ..self.0.config.clone() })
    }

    /// Sends a request and waits for the response. Error codes inside the response are not checked.
    ///
    /// # Errors
    /// The broker is unknown or unreachable, or does not support the API.
    pub async fn send<R: Request + Sync>(
        &self,
        to: SendTo<'_>,
        request: &R,
    ) -> Result<R::Response, ClusterError> {
        self.exchange(i16::MAX, to, request).await?.decode::<R>()
    }

    /// Like [`Self::send`], but uses at most `version`.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub async fn send_up_to<R: Request + Sync>(
        &self,
        version: i16,
        to: SendTo<'_>,
        request: &R,
    ) -> Result<R::Response, ClusterError> {
        self.exchange(version, to, request).await?.decode::<R>()
    }

    fn exchange<'a>(
        &'a self,
        version: i16,
        to: SendTo<'a>,
        request: &'a (dyn AnyRequest + Sync),
    ) -> ClusterFuture<'a, RawResponse> {
        Box::pin(async move {
            let id = match to {
                SendTo::Any => None,
                SendTo::Controller => self.0.cache.lock().controller,
                // Any controller can change the configs of a broker.
                SendTo::Broker(id) if self.0.route == Route::Controllers => {
                    self.0.cache.lock().address(id).map(|_| id)
                }
                SendTo::Broker(id) => Some(id),
                SendTo::Coordinator(kind, key) => Some(self.coordinator(kind, key).await?),
            };
            let send = || async {
                match id {
                    Some(id) => self.broker(id).await?.exchange(version, request).await,
                    None => self.exchange_with_any(version, request).await,
                }
            };
            with_resends(&self.0.config, send).await
        })
    }

    async fn exchange_with_any(
        &self,
        version: i16,
        request: &(dyn AnyRequest + Sync),
    ) -> Result<RawResponse, ClusterError> {
        let seed = self.0.seed.clone();
        let others = self.0.cache.lock().addresses();
        let others = others.into_iter().map(|address| self.route(address));
        let others: Vec<Address> = others.filter(|address| *address != seed).collect();
        let mut failures = Vec::new();
        for address in [seed].into_iter().chain(others) {
            match self.broker_at(address.clone()).exchange(version, request).await {
                Err(ClusterError::Call(error @ ClientError::Unreachable { .. })) => {
                    failures.push((address, error));
                }
                result => return result,
            }
        }
        Err(ClusterError::NoBrokerReachable(failures))
    }

    /// Fetches the metadata of `topics` (all topics if `None`) and refreshes the cached broker list.
    ///
    /// # Errors
    /// No broker is reachable, or the request fails.
    pub fn metadata<'a>(
        &'a self,
        topics: Option<&'a [&'a str]>,
    ) -> ClusterFuture<'a, metadata::Response> {
        self.metadata_from(SendTo::Any, topics)
    }

    /// Like [`Self::metadata`], but sends the request to `to`.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub fn metadata_from<'a>(
        &'a self,
        to: SendTo<'a>,
        topics: Option<&'a [&'a str]>,
    ) -> ClusterFuture<'a, metadata::Response> {
        Box::pin(async move {
            let response = match (&self.0.route, topics) {
                (Route::Controllers, Some([])) => self.describe_controllers(to).await?,
                _ => self.send(to, &metadata_request(topics)).await?,
            };
            self.0.cache.lock().update(&response);
            Ok(response)
        })
    }

    /// Lists the controllers in the form of a Metadata response, which they do not serve.
    async fn describe_controllers(
        &self,
        to: SendTo<'_>,
    ) -> Result<metadata::Response, ClusterError> {
        let endpoint_type = endpoint::CONTROLLER;
        let request = describe_cluster::Request { endpoint_type, ..Default::default() };
        let response = self.send(to, &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        let node = |it: describe_cluster::DescribeClusterBroker| metadata::MetadataResponseBroker {
            node_id: it.broker_id,
            host: it.host,
            port: it.port,
            rack: it.rack,
        };
        Ok(metadata::Response {
            brokers: response.brokers.into_iter().map(node).collect(),
            cluster_id: Some(response.cluster_id),
            controller_id: response.controller_id,
            ..Default::default()
        })
    }

    /// Returns the metadata of `topics` (all topics if `None`) with the user's permissions, for [`crate::access::allows`].
    ///
    /// # Errors
    /// See [`Self::send`].
    pub async fn topics_with_operations(
        &self,
        topics: Option<&[&str]>,
    ) -> Result<Vec<metadata::MetadataResponseTopic>, ClusterError> {
        let request = metadata::Request {
            include_topic_authorized_operations: true,
            ..metadata_request(topics)
        };
        Ok(self.send(SendTo::Any, &request).await?.topics)
    }

    /// Returns the broker with this ID, refreshing the metadata if it is unknown.
    ///
    /// # Errors
    /// `NoSuchBroker` if the refreshed metadata does not list it, or the error of the refresh.
    pub async fn broker(&self, id: i32) -> Result<Broker, ClusterError> {
        let cached = self.0.cache.lock().address(id);
        let address = match cached {
            Some(address) => address,
            None => {
                self.metadata(Some(&[])).await?;
                self.0.cache.lock().address(id).ok_or(ClusterError::NoSuchBroker(id))?
            }
        };
        Ok(self.broker_at(self.route(address)))
    }

    /// Opens a separate connection to a broker, for long polls. Returns `None` if the latest Metadata response does not
    /// list the broker.
    pub fn dedicated_broker(&self, id: i32) -> Option<Broker> {
        let address = self.0.cache.lock().address(id)?;
        Some(Broker::new(Client::connect(self.route(address), self.0.config.clone())))
    }

    /// Returns the IDs of the brokers in the latest Metadata response.
    pub fn brokers(&self) -> Vec<i32> {
        self.0.cache.lock().ids()
    }

    /// Returns the metadata refresh interval, which bounds how long new partitions go unnoticed.
    pub fn metadata_age_max(&self) -> Duration {
        self.0.config.metadata_age_max
    }

    /// Returns the cluster ID, or `None` for old brokers that do not report it.
    pub fn id(&self) -> Option<String> {
        self.0.cache.lock().cluster_id.clone()
    }

    async fn coordinator(&self, kind: CoordinatorKeyType, key: &str) -> Result<i32, ClusterError> {
        if let Some(id) = self.0.cache.lock().coordinator(kind, key) {
            return Ok(id);
        }
        let (key_type, noun) = match kind {
            CoordinatorKeyType::Group => (coordinator_type::GROUP, "group"),
            CoordinatorKeyType::TransactionalId => {
                (coordinator_type::TRANSACTION, "transactional id")
            }
        };
        // Later versions take a batch of keys.
        let request = find_coordinator::Request { key: key.into(), key_type, ..Default::default() };
        let response = self.send_up_to(SINGLE_KEY_VERSION, SendTo::Any, &request).await?;
        check(response.error_code, response.error_message.as_deref())
            .map_err(|error| error.with_context(&format!("{noun} {key}")))?;
        let id = response.node_id;
        self.0.cache.lock().insert_coordinator(kind, key, id);
        Ok(id)
    }

    /// Retries an idempotent operation on retriable errors for up to the request timeout, refreshing the metadata
    /// between attempts.
    ///
    /// # Errors
    /// The first non-retriable error, or the last error at the deadline.
    pub async fn retry<T, A>(&self, attempt: impl Fn() -> A) -> Result<T, ClusterError>
    where
        A: Future<Output = Result<T, ClusterError>>,
    {
        let deadline = Instant::now() + self.0.config.request_timeout;
        let mut backoff = RETRY_BACKOFF;
        loop {
            match attempt().await {
                Err(error) if self.1(&error) && backoff.ends_by(deadline) => {
                    // A failed refresh is repeated after the next attempt.
                    let _ignored = self.refresh_after(&mut backoff).await;
                }
                result => return result,
            }
        }
    }

    fn refresh_after<'a>(&'a self, backoff: &'a mut Backoff) -> ClusterFuture<'a, ()> {
        Box::pin(async move {
            self.0.cache.lock().clear_coordinators();
            backoff.wait().await;
            self.metadata(Some(&[])).await.map(drop)
        })
    }

    fn route(&self, advertised: Address) -> Address {
        match &self.0.route {
            Route::Advertised | Route::Controllers => advertised,
            Route::ViaBootstrap => self.0.seed.clone(),
            Route::Mapped(map) => map.get(&advertised).cloned().unwrap_or(advertised),
        }
    }

    fn broker_at(&self, address: Address) -> Broker {
        let connect = || Client::connect(address.clone(), self.0.config.clone());
        let mut brokers = self.0.brokers.lock();
        brokers.entry(address.clone()).or_insert_with(|| Broker::new(connect())).clone()
    }
}

/// Returns the request for the metadata of `topics`, or of all topics if that is `None`. It creates no topic.
pub fn metadata_request(topics: Option<&[&str]>) -> metadata::Request {
    let named = |name: &&str| metadata::MetadataRequestTopic {
        name: Some(StrBytes::from(*name)),
        ..Default::default()
    };
    metadata::Request {
        topics: topics.map(|topics| topics.iter().map(named).collect()),
        allow_auto_topic_creation: false,
        ..Default::default()
    }
}

impl Broker {
    fn new(client: Client) -> Self {
        Self { client, versions: Arc::default() }
    }

    /// Returns the underlying connection, for callers that pipeline requests.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Sends a request in the highest version that both sides support.
    ///
    /// # Errors
    /// The call fails, or the broker does not support the API.
    pub async fn call<R: Request + Sync>(&self, request: &R) -> Result<R::Response, ClusterError> {
        self.exchange(i16::MAX, request).await?.decode::<R>()
    }

    /// Like [`Self::call`], but uses at most `version`.
    ///
    /// # Errors
    /// See [`Self::call`].
    pub async fn call_up_to<R: Request + Sync>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, ClusterError> {
        self.exchange(version, request).await?.decode::<R>()
    }

    fn exchange<'a>(
        &'a self,
        version: i16,
        request: &'a (dyn AnyRequest + Sync),
    ) -> ClusterFuture<'a, RawResponse> {
        Box::pin(async move {
            let version = self.version(request.api(), version).await?;
            let (call, pending) = self.client.prepare(version, request)?;
            self.client.enqueue(call).await?;
            Ok(RawResponse { version, frame: pending.bytes().await? })
        })
    }

    /// Returns the highest version of `api` that both sides support, up to `newest`.
    ///
    /// # Errors
    /// `Unsupported` if there is no such version, or the error of the ApiVersions request.
    pub async fn version(&self, api: ApiKey, newest: i16) -> Result<i16, ClusterError> {
        let theirs = self.versions().await?.get(&api.code());
        let ours = api.versions();
        let common = theirs.and_then(|theirs| {
            let version = newest.min(*theirs.end()).min(*ours.end());
            (theirs.contains(&version) && ours.contains(&version)).then_some(version)
        });
        let unknown = || ClusterError::Unsupported { api, broker: self.client.address().clone() };
        common.ok_or_else(unknown)
    }

    async fn versions(&self) -> Result<&HashMap<i16, RangeInclusive<i16>>, ClusterError> {
        let fetch_versions = || async {
            let response = self.client.call(0, &api_versions::Request::default()).await?;
            check(response.error_code, None)?;
            let versions = response.api_keys.iter();
            Ok(versions.map(|api| (api.api_key, api.min_version..=api.max_version)).collect())
        };
        self.versions.get_or_try_init(fetch_versions).await
    }
}

//! A whole cluster as a client sees it: any broker, the controller, whoever coordinates a group.
//!
//! It works with every cluster that speaks Kafka's protocol: each request goes out in the newest version that
//! both sides know. A broker is connected to when it is first asked, by the address that it advertises, or
//! as [`Route`] says where that cannot be reached from here.

mod each;
mod error;
mod known;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use broker_common::address::Address;
use parking_lot::Mutex;
use protocol_codec::codes::coordinated;
use protocol_codec::messages::{Request, api_versions, find_coordinator, metadata};
use protocol_codec::{ApiKey, StrBytes};
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub use self::error::{ClusterError, check};
use self::known::Known;
use super::{Client, ClientConfig, ClientError, Security};

/// The pause before an attempt is repeated; it doubles with each further one ...
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// ... up to this.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The last version of FindCoordinator that asks for one.
const VERSION_OF_ONE_KEY: i16 = 3;

/// An address to begin with, and how its listener speaks. All brokers that are heard of there speak alike.
#[derive(Clone, Debug)]
pub struct Seed {
    pub address: Address,
    pub security: Security,
}

/// Where a broker is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Route {
    /// Where it says.
    #[default]
    Advertised,
    /// All of them at the address that was begun with, as through a tunnel.
    ViaBootstrap,
    /// These somewhere else than they say, the others where they say.
    Mapped(HashMap<Address, Address>),
}

/// Who is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum To<'a> {
    /// Any broker that answers.
    Any,
    /// The one that takes changes of the metadata. Kafka 4 brokers and ours pass them on, older ones do not.
    Controller,
    /// The broker with this id.
    Broker(i32),
    /// The one that coordinates this.
    Coordinator(Coordinated, &'a str),
}

/// What has a coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Coordinated {
    Group,
    TransactionalId,
}

/// A cluster. Clones share its connections, which end with the last of them.
#[derive(Clone, Debug)]
pub struct Cluster(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    config: ClientConfig,
    route: Route,
    /// Where it was begun.
    seed: Address,
    brokers: Mutex<HashMap<Address, Broker>>,
    known: Mutex<Known>,
}

/// A broker, with the versions that it speaks.
#[derive(Clone, Debug)]
pub struct Broker {
    client: Client,
    versions: Arc<OnceCell<HashMap<i16, RangeInclusive<i16>>>>,
}

impl Cluster {
    /// Connects to whichever of these answers first.
    ///
    /// # Errors
    /// Why none does.
    pub async fn connect(
        seeds: &[Seed],
        route: Route,
        config: ClientConfig,
    ) -> Result<Self, ClusterError> {
        let mut attempts = JoinSet::new();
        for Seed { address, security } in seeds.iter().cloned() {
            let config = ClientConfig { security, ..config.clone() };
            attempts.spawn(async move {
                let broker = Broker::new(Client::connect(address.clone(), config.clone()));
                let answered = broker.versions().await.map(|_| ());
                answered.map(|()| (address.clone(), broker, config)).map_err(|e| (address, e))
            });
        }
        let mut failures = Vec::new();
        while let Some(attempt) = attempts.join_next().await {
            match attempt {
                Ok(Ok((seed, broker, config))) => {
                    let brokers = Mutex::new(HashMap::from([(seed.clone(), broker)]));
                    let known = Mutex::default();
                    let cluster = Self(Arc::new(Shared { config, route, seed, brokers, known }));
                    cluster.metadata(Some(&[])).await?;
                    return Ok(cluster);
                }
                Ok(Err((address, ClusterError::Call(error)))) => failures.push((address, error)),
                Ok(Err((_, other))) => return Err(other),
                // It panicked, or the runtime ends.
                Err(error) => std::panic::resume_unwind(error.into_panic()),
            }
        }
        Err(ClusterError::NobodyAnswers(failures))
    }

    /// The address with which it was begun: of those, whoever answered first.
    pub fn seed(&self) -> &Address {
        &self.0.seed
    }

    /// Asks, and waits for the answer, which may hold errors of its own.
    pub async fn ask<R: Request>(
        &self,
        to: To<'_>,
        request: &R,
    ) -> Result<R::Response, ClusterError> {
        self.ask_up_to(i16::MAX, to, request).await
    }

    /// The same in no newer version than this.
    pub async fn ask_up_to<R: Request>(
        &self,
        version: i16,
        to: To<'_>,
        request: &R,
    ) -> Result<R::Response, ClusterError> {
        let id = match to {
            To::Any => None,
            To::Controller => self.0.known.lock().controller,
            To::Broker(id) => Some(id),
            To::Coordinator(kind, key) => Some(self.coordinator(kind, key).await?),
        };
        match id {
            Some(id) => self.broker(id).await?.call_up_to(version, request).await,
            None => self.ask_any(version, request).await,
        }
    }

    async fn ask_any<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, ClusterError> {
        let seed = self.0.seed.clone();
        let others = self.0.known.lock().addresses();
        let others = others.into_iter().map(|address| self.route(address));
        let others: Vec<Address> = others.filter(|address| *address != seed).collect();
        let mut failures = Vec::new();
        for address in [seed].into_iter().chain(others) {
            match self.at(address.clone()).call_up_to(version, request).await {
                Err(ClusterError::Call(error @ ClientError::Unreachable { .. })) => {
                    failures.push((address, error));
                }
                answered => return answered,
            }
        }
        Err(ClusterError::NobodyAnswers(failures))
    }

    /// What the cluster says of these topics, or of all. Whoever asks learns at once who leads what.
    pub async fn metadata(
        &self,
        topics: Option<&[&str]>,
    ) -> Result<metadata::Response, ClusterError> {
        let named = |name: &&str| metadata::MetadataRequestTopic {
            name: Some(StrBytes::from(*name)),
            ..Default::default()
        };
        let request = metadata::Request {
            topics: topics.map(|topics| topics.iter().map(named).collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let answer = self.ask_any(i16::MAX, &request).await?;
        self.0.known.lock().learn(&answer);
        Ok(answer)
    }

    /// The broker with this id.
    pub async fn broker(&self, id: i32) -> Result<Broker, ClusterError> {
        let known = self.0.known.lock().address(id);
        let address = match known {
            Some(address) => address,
            None => {
                self.metadata(Some(&[])).await?;
                self.0.known.lock().address(id).ok_or(ClusterError::NoSuchBroker(id))?
            }
        };
        Ok(self.at(self.route(address)))
    }

    /// The ids of the brokers that are there.
    pub fn brokers(&self) -> Vec<i32> {
        self.0.known.lock().ids()
    }

    /// For how long it may go unnoticed that a topic has got more partitions.
    pub fn metadata_age_max(&self) -> Duration {
        self.0.config.metadata_age_max
    }

    /// The cluster's id; old brokers do not tell it.
    pub fn id(&self) -> Option<String> {
        self.0.known.lock().cluster_id.clone()
    }

    async fn coordinator(&self, kind: Coordinated, key: &str) -> Result<i32, ClusterError> {
        if let Some(id) = self.0.known.lock().coordinator(kind, key) {
            return Ok(id);
        }
        let (key_type, noun) = match kind {
            Coordinated::Group => (coordinated::GROUP, "group"),
            Coordinated::TransactionalId => (coordinated::TRANSACTION, "transactional id"),
        };
        // Later versions ask for many keys at once.
        let request = find_coordinator::Request { key: key.into(), key_type, ..Default::default() };
        let answer = self.ask_any(VERSION_OF_ONE_KEY, &request).await?;
        check(answer.error_code, answer.error_message.as_deref())
            .map_err(|error| error.about(&format!("{noun} {key}")))?;
        let id = answer.node_id;
        self.0.known.lock().learn_coordinator(kind, key, id);
        Ok(id)
    }

    /// Repeats an attempt that may succeed a moment later, on another broker perhaps, for as long as one
    /// request may take. Only for what does no harm when it is done twice.
    pub async fn persist<T, A>(&self, attempt: impl Fn() -> A) -> Result<T, ClusterError>
    where
        A: Future<Output = Result<T, ClusterError>>,
    {
        let deadline = Instant::now() + self.0.config.request_timeout;
        let mut pause = PAUSE_MIN;
        loop {
            match attempt().await {
                Err(error) if error.is_passing() && Instant::now() + pause < deadline => {
                    self.0.known.lock().forget_coordinators();
                    sleep(pause).await;
                    pause = (2 * pause).min(PAUSE_MAX);
                    // Who does not answer now is asked again by the next attempt.
                    let _later = self.metadata(Some(&[])).await;
                }
                ended => return ended,
            }
        }
    }

    fn route(&self, advertised: Address) -> Address {
        match &self.0.route {
            Route::Advertised => advertised,
            Route::ViaBootstrap => self.0.seed.clone(),
            Route::Mapped(map) => map.get(&advertised).cloned().unwrap_or(advertised),
        }
    }

    fn at(&self, address: Address) -> Broker {
        let connect = || Client::connect(address.clone(), self.0.config.clone());
        let mut brokers = self.0.brokers.lock();
        brokers.entry(address.clone()).or_insert_with(|| Broker::new(connect())).clone()
    }
}

impl Broker {
    fn new(client: Client) -> Self {
        Self { client, versions: Arc::default() }
    }

    /// Its one connection, for who pipelines requests.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Asks in the newest version that both sides know.
    pub async fn call<R: Request>(&self, request: &R) -> Result<R::Response, ClusterError> {
        self.call_up_to(i16::MAX, request).await
    }

    /// The same in no newer version than this.
    pub async fn call_up_to<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, ClusterError> {
        let version = self.version(R::KEY, version).await?;
        Ok(self.client.call(version, request).await?)
    }

    /// The newest version of an API that both sides know, and that is no newer than this.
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
        let ask = || async {
            let answer = self.client.call(0, &api_versions::Request::default()).await?;
            check(answer.error_code, None)?;
            let versions = answer.api_keys.iter();
            Ok(versions.map(|one| (one.api_key, one.min_version..=one.max_version)).collect())
        };
        self.versions.get_or_try_init(ask).await
    }
}

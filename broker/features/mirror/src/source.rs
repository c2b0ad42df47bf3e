//! The connections to the source cluster of a mirror.
//!
//! The address and the secrets come only from a local file, so a user who may create mirrors cannot make a broker send
//! credentials to another host. Every connection verifies the cluster ID before its first request.

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, Route};
use broker_client::properties::{BOOTSTRAP_SERVERS, ClientConfigs};
use broker_client::{ClientConfig, Handshake, HandshakeError, decode, encode};
use bytes::Bytes;
use controller::ApiError;
use node_common::bounded_file;
use node_common::text_file::Text;
use parking_lot::Mutex;
use protocol_codec::messages::metadata;
use protocol_codec::wire::EncodeError;
use storage::fs::{Fs, read_file};
use tokio::time::Instant;

/// The minimum time between two reads of a config file.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum time between two attempts to bootstrap with the same configs. The source logs each wrong password.
const BOOTSTRAP_BACKOFF_MAX: Duration = Duration::from_secs(5);

/// The time in which a source in another region must complete TCP, TLS and SASL.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The first Metadata version that can disable the creation of topics. Kafka supports it since 0.11.
const METADATA_VERSION: i16 = 4;

const NAME_BYTES_MAX: usize = 200;

/// The reason why a source cannot be used. The messages contain no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SourceError {
    #[error(
        "the mirror name is invalid; use 1 to {NAME_BYTES_MAX} letters, digits, dots, _ and -, \
         and do not begin with a dot"
    )]
    InvalidName,
    #[error("{}: {reason}", path.display())]
    Config { path: PathBuf, reason: String },
    #[error(
        "cannot connect to the source cluster: {error}; check that it is running, and check \
         bootstrap.servers, security.protocol and the credentials in {}",
        path.display()
    )]
    Unreachable { path: PathBuf, error: ClusterError },
    #[error(
        "the source has cluster ID {actual}, but the mirror was created for {expected}; correct \
         bootstrap.servers in the mirror's config file, or create a new mirror for that cluster"
    )]
    WrongCluster { expected: String, actual: String },
}

/// Returns whether `name` can name a mirror. Such a name cannot refer to a file in another directory.
pub(crate) fn is_valid_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && !name.starts_with('.')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Returns the settings for the connections of the mirror `name`. A Barnabas source recognizes the client ID's prefix.
fn client_config(name: &str) -> ClientConfig {
    ClientConfig {
        client_id: format!("barnabas-mirror-{name}").into(),
        lost_after: CONNECT_TIMEOUT,
        // All requests of a mirror can be repeated, and a promotion needs a long series of requests to succeed.
        resends_max: 3,
        ..ClientConfig::default()
    }
}

/// The source clusters in `barnabas.mirror.config.dir`.
#[derive(Clone, Debug)]
pub(crate) struct Sources {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
}

impl Sources {
    /// Uses the files in `dir`, which need not exist yet.
    pub(crate) fn new(fs: Arc<dyn Fs>, dir: PathBuf) -> Self {
        Self { fs, dir }
    }

    /// Returns the source of the mirror `name`, which connects on first use. Without a `cluster_id`, all brokers must
    /// belong to the same cluster as the first one that responds.
    pub(crate) fn open(&self, name: &str, cluster_id: Option<&str>) -> Source {
        let expected = cluster_id.map(|id| OnceLock::from(id.to_owned())).unwrap_or_default();
        Source(Arc::new(Shared {
            fs: self.fs.clone(),
            path: is_valid_name(name).then(|| self.dir.join(format!("{name}.properties"))),
            config: client_config(name),
            cluster_id: Arc::new(expected),
            state: tokio::sync::Mutex::default(),
        }))
    }

    /// Like [`Self::open`], but connects at once, for one request of an operator.
    pub(crate) async fn connect(
        &self,
        name: &str,
        cluster_id: Option<&str>,
    ) -> Result<Cluster, ApiError> {
        let source = self.open(name, cluster_id);
        source.cluster().await.map_err(|error| ApiError::invalid(error.to_string()))
    }
}

/// One source cluster. Clones share the connections.
#[derive(Clone, Debug)]
pub(crate) struct Source(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    fs: Arc<dyn Fs>,
    /// `None` if the name is invalid.
    path: Option<PathBuf>,
    config: ClientConfig,
    cluster_id: Arc<OnceLock<String>>,
    state: tokio::sync::Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The latest result, and the time until which it is reused.
    result: Option<(Result<Cluster, SourceError>, Instant)>,
    /// The configs to which the following fields belong.
    file: SourceFile,
    /// It is kept during an outage, because it knows more brokers than the bootstrap servers.
    cluster: Option<Cluster>,
    /// The error of the last bootstrap, and the earliest time of the next one.
    failure: Option<(SourceError, Instant)>,
    backoff: Duration,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct SourceFile {
    configs: ClientConfigs,
    /// The size and modification time of each key and certificate, which are renewed in place.
    tls_files: Vec<(u64, i64)>,
}

impl Source {
    /// Returns the connected cluster. Call it before each round of requests: it returns a new handle after the configs
    /// or certificates have changed, or after all known brokers were lost.
    ///
    /// # Errors
    /// The config file is missing or invalid, or no broker of the expected cluster accepts a connection.
    pub(crate) async fn cluster(&self) -> Result<Cluster, SourceError> {
        let path = self.0.path.as_ref().ok_or(SourceError::InvalidName)?;
        let mut state = self.0.state.lock().await;
        if let Some((result, until)) = &state.result
            && Instant::now() < *until
        {
            return result.clone();
        }
        let result = Box::pin(self.0.refresh(path, &mut state)).await;
        state.result = Some((result.clone(), Instant::now() + RELOAD_INTERVAL));
        result
    }
}

impl Shared {
    async fn refresh(&self, path: &Path, state: &mut State) -> Result<Cluster, SourceError> {
        let fs = self.fs.clone();
        let owned = path.to_owned();
        let file = load(path, move || SourceFile::read(&*fs, &owned)).await?;
        if file != state.file {
            *state = State { file, ..State::default() };
        }
        if let Some(cluster) = &state.cluster
            && (!cluster.is_lost() || cluster.metadata(Some(&[])).await.is_ok())
        {
            return Ok(cluster.clone());
        }
        if let Some((error, retry_at)) = &state.failure
            && Instant::now() < *retry_at
        {
            return Err(error.clone());
        }
        let result = self.bootstrap(path, state.file.configs.clone()).await;
        match &result {
            Ok(cluster) => {
                state.cluster = Some(cluster.clone());
                state.backoff = Duration::ZERO;
            }
            Err(error) => {
                state.backoff = (state.backoff + RELOAD_INTERVAL).min(BOOTSTRAP_BACKOFF_MAX);
                state.failure = Some((error.clone(), Instant::now() + state.backoff));
            }
        }
        result
    }

    async fn bootstrap(&self, path: &Path, configs: ClientConfigs) -> Result<Cluster, SourceError> {
        let seeds = load(path, move || configs.seeds()).await?;
        let check = Arc::new(ClusterIdCheck {
            expected: self.cluster_id.clone(),
            mismatch: Mutex::default(),
        });
        let config = ClientConfig { handshake: Some(check.clone()), ..self.config.clone() };
        Cluster::connect(&seeds, Route::Advertised, config).await.map_err(|error| {
            let mismatch = check.mismatch.lock().take();
            mismatch.unwrap_or_else(|| SourceError::Unreachable { path: path.to_owned(), error })
        })
    }
}

/// Runs a blocking step of loading the config file at `path`.
async fn load<T: Send + 'static>(
    path: &Path,
    step: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, SourceError> {
    let result = tokio::task::spawn_blocking(step).await;
    let result = result.unwrap_or_else(|_| Err("loading the file was interrupted".to_owned()));
    result.map_err(|reason| SourceError::Config { path: path.to_owned(), reason })
}

impl SourceFile {
    fn read(fs: &dyn Fs, path: &Path) -> Result<Self, String> {
        let bytes = read_file(fs, path, bounded_file::BYTES_MAX).map_err(|error| {
            format!(
                "cannot read the file: {error}; every broker needs it, with {BOOTSTRAP_SERVERS} \
                 and the client configs for the source cluster, in the directory barnabas.mirror.config.dir"
            )
        })?;
        let text = Text::read(bytes.as_slice()).map_err(|error| error.to_string())?;
        let configs = ClientConfigs::parse(&text)?.resolve_references()?;
        // A missing file is reported when it is loaded.
        let tls_files = configs
            .tls_files()
            .filter_map(|file| fs.metadata(Path::new(file)).ok())
            .map(|file| (file.len, file.modified_ms))
            .collect();
        Ok(Self { configs, tls_files })
    }
}

/// Rejects the brokers of other clusters, which an address can reach after a DNS change.
#[derive(Debug)]
struct ClusterIdCheck {
    expected: Arc<OnceLock<String>>,
    mismatch: Mutex<Option<SourceError>>,
}

impl Handshake for ClusterIdCheck {
    fn request(&self, client_id: &str) -> Result<Bytes, EncodeError> {
        let request = metadata::Request {
            topics: Some(Vec::new()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        encode(METADATA_VERSION, 0, client_id, &request)
    }

    fn validate(&self, response: Bytes) -> Result<(), HandshakeError> {
        let response = decode::<metadata::Request>(METADATA_VERSION, response)?;
        let actual = response.cluster_id.as_deref().filter(|id| !id.is_empty());
        let actual = actual.ok_or("the broker reports no cluster ID")?;
        let expected = self.expected.get_or_init(|| actual.to_owned());
        if expected == actual {
            return Ok(());
        }
        let error =
            SourceError::WrongCluster { expected: expected.clone(), actual: actual.to_owned() };
        *self.mismatch.lock() = Some(error.clone());
        Err(error.into())
    }
}

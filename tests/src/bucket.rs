//! An object store for the tests of tiered storage: a directory, or a server that `tests/buckets/run` installs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use broker_bucket::Bucket;
use broker_config::BucketConfig;
use broker_config::bucket::{AzureConfig, S3Config, Store};
use broker_config::secret::Secret;
use rustix::process::Signal;
use tempfile::TempDir;

use crate::cluster::wait_until;
use crate::environment::workspace;
use crate::ports::free_port;
use crate::process::Process;
use crate::secured::TestCa;
use crate::tool::output_of;

/// The name of the bucket or the container.
pub const BUCKET: &str = "history";

/// The S3 access key ID, and the Azure account.
pub const ACCOUNT: &str = "testaccount";

/// The S3 secret access key, and the Azure account key.
pub const SECRET: &str = "c2VjcmV0LW9mLXRoZS1idWNrZXQh";

/// The region of the S3 servers. It is not the default, so that the config has to take effect.
pub const REGION: &str = "eu-north-1";

/// The prefix in the URL of a server's bucket.
const PREFIX: &str = "clusters/one";

/// An empty bucket. Dropping it stops its server and deletes its objects.
#[derive(Debug)]
pub struct TestBucket {
    server: Option<Process>,
    /// The whole bucket of a server, without the prefix.
    root: Option<BucketConfig>,
    directory: TempDir,
    properties: Vec<(&'static str, String)>,
}

impl TestBucket {
    /// Creates a directory for a `file://` URL.
    #[must_use]
    pub fn directory() -> Self {
        let directory = tempfile::tempdir().expect("the temporary directory is writable");
        let mut bucket = Self { server: None, root: None, directory, properties: Vec::new() };
        fs::create_dir(bucket.path()).expect("the temporary directory is writable");
        bucket
            .properties
            .push(("barnabas.tier.url", format!("file://{}", bucket.path().display())));
        bucket
    }

    /// Starts moto, an S3 server that does not check credentials.
    #[must_use]
    pub fn moto() -> Self {
        Self::serve("moto", "s3", false)
    }

    /// Starts MinIO with TLS and a private CA. Only `ecosystem` tests may use it.
    #[must_use]
    pub fn minio() -> Self {
        Self::serve("minio", "s3", true)
    }

    /// Starts MinIO without TLS, for a proxy that reads the requests.
    #[must_use]
    pub fn minio_without_tls() -> Self {
        Self::serve("minio", "s3", false)
    }

    /// Starts Azurite, the emulator of Azure Blob Storage. Only `ecosystem` tests may use it.
    #[must_use]
    pub fn azurite() -> Self {
        Self::serve("azurite", "az", false)
    }

    fn serve(server: &str, scheme: &str, has_tls: bool) -> Self {
        let directory = tempfile::tempdir().expect("the temporary directory is writable");
        let mut root = BucketConfig::new(&format!("{scheme}://{BUCKET}")).expect("a valid URL");
        let mut properties = vec![("barnabas.tier.url", format!("{}/{PREFIX}", root.url))];
        let mut endpoint = format!("http://127.0.0.1:{}", free_port());
        if has_tls {
            let ca = TestCa::new(directory.path());
            let _ = ca.issue("server");
            endpoint = endpoint.replace("http", "https");
            properties.push(("barnabas.tier.ca.file", ca.pem().display().to_string()));
            root.ca_file = Some(ca.pem());
        }
        let id = Secret::new(ACCOUNT);
        let secret = Secret::new(SECRET);
        if scheme == "s3" {
            properties.push(("barnabas.tier.region", REGION.into()));
            properties.push(("barnabas.tier.s3.access.key.id", ACCOUNT.into()));
            properties.push(("barnabas.tier.s3.secret.access.key", SECRET.into()));
            let region = Some(REGION.into());
            let access_key = Some((id, secret));
            root.store = Store::S3(S3Config { region, access_key, ..S3Config::default() });
        } else {
            endpoint = format!("{endpoint}/{ACCOUNT}");
            properties.push(("barnabas.tier.azure.account.name", ACCOUNT.into()));
            properties.push(("barnabas.tier.azure.account.key", SECRET.into()));
            let account_name = Some(ACCOUNT.into());
            let account_key = Some(secret);
            root.store = Store::Azure(AzureConfig { account_name, account_key, sas_token: None });
        }
        properties.push(("barnabas.tier.endpoint", endpoint.clone()));
        root.endpoint = Some(endpoint);
        let mut bucket = Self { server: None, root: Some(root), directory, properties };
        // A download may take longer than the timeout for startup.
        let _ = output_of(&mut bucket.script(&["install", server]), "").ok();
        let process = Process::start(server, &mut bucket.script(&["serve", server]));
        let _ = process.wait_for_line("the bucket is ready");
        bucket.server = Some(process);
        bucket
    }

    /// Returns the command that runs `tests/buckets/run` with these arguments for this bucket's server.
    #[must_use]
    pub fn script(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(workspace().join("tests/buckets/run"));
        command.args(arguments).env("DIRECTORY", self.directory.path());
        command.env("ENDPOINT", self.property("barnabas.tier.endpoint"));
        command.envs([("BUCKET", BUCKET), ("REGION", REGION)]);
        command.envs([("ACCOUNT", ACCOUNT), ("SECRET", SECRET)]);
        command
    }

    /// Returns an access key ID, a secret and a session token that MinIO accepts for these actions only.
    #[must_use]
    pub fn temporary_credentials(&self, actions: &[&str]) -> [String; 3] {
        let printed = output_of(self.script(&["credentials"]).args(actions), "").ok();
        let words: Vec<String> = printed.split_whitespace().map(str::to_owned).collect();
        words.try_into().expect("the script prints three words")
    }

    /// Returns the broker configs that select this bucket.
    #[must_use]
    pub fn properties(&self) -> Vec<(&str, &str)> {
        self.properties.iter().map(|(key, value)| (*key, value.as_str())).collect()
    }

    /// Returns one of [`TestBucket::properties`].
    #[must_use]
    pub fn property(&self, key: &str) -> &str {
        &self.properties.iter().find(|entry| entry.0 == key).expect("the bucket has this config").1
    }

    /// Returns the value of `barnabas.tier.url`.
    #[must_use]
    pub fn url(&self) -> &str {
        self.property("barnabas.tier.url")
    }

    /// Returns the root of a [`TestBucket::directory`]. Each object is the file at its key.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.directory.path().join(BUCKET)
    }

    /// Returns the sorted keys that start with `prefix`.
    ///
    /// # Panics
    /// If a server has an object outside of the URL's prefix.
    #[must_use]
    pub fn keys(&self, prefix: &str) -> Vec<String> {
        let mut keys = Vec::new();
        match &self.root {
            None => add_files(&self.path(), "", &mut keys),
            Some(root) => {
                let bucket = Bucket::open(root).expect("a valid config");
                let objects = block_on(bucket.list("")).expect("the server is running");
                let start = format!("{PREFIX}/");
                let relative = |key: &str| key.strip_prefix(&start).expect("the prefix").to_owned();
                keys.extend(objects.iter().map(|object| relative(&object.key)));
            }
        }
        keys.retain(|key| key.starts_with(prefix));
        keys.sort();
        keys
    }

    /// Waits until no key starts with `prefix`.
    pub fn wait_until_empty(&self, prefix: &str) {
        wait_until(&format!("no object is left in {prefix}"), || {
            self.keys(prefix).is_empty().then_some(())
        });
    }

    /// Starts an outage. A server is frozen, so requests get no response. A directory disappears like an unmounted
    /// volume, so requests fail.
    pub fn suspend(&self) {
        match &self.server {
            Some(server) => server.signal(Signal::STOP),
            None => fs::rename(self.path(), self.hidden_path()).expect("the directory exists"),
        }
    }

    /// Ends the outage.
    pub fn resume(&self) {
        match &self.server {
            Some(server) => server.signal(Signal::CONT),
            None => fs::rename(self.hidden_path(), self.path()).expect("the bucket is suspended"),
        }
    }

    fn hidden_path(&self) -> PathBuf {
        self.directory.path().join("unmounted")
    }
}

/// Runs a request of a [`Bucket`] to completion.
pub fn block_on<T>(request: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime can be created").block_on(request)
}

/// Collects the keys of the files below `directory`, which a broker may delete at any time.
fn add_files(directory: &Path, prefix: &str, keys: &mut Vec<String>) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let key = format!("{prefix}{}", entry.file_name().to_string_lossy());
        match entry.file_type() {
            _ if key == ".incomplete" => {}
            Ok(kind) if kind.is_dir() => add_files(&entry.path(), &format!("{key}/"), keys),
            _ => keys.push(key),
        }
    }
}

//! The `meta.properties` file, which identifies the cluster and node of a log directory.
//!
//! Kafka's version 1, a Java properties file:
//!
//! ```text
//! version=1
//! cluster.id=5L6g3nShT-eMCtK--X86sw
//! node.id=1
//! directory.id=eGooObXnTI6ljtykzAGztw
//! ```
//!
//! Version 0 belongs to ZooKeeper mode and is rejected, as in Kafka 4.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::io;
use std::path::Path;
use std::str::FromStr;

use protocol_codec::{BrokerId, Uuid};
use thiserror::Error;

use crate::files::if_exists;
use crate::fs::{Fs, read_file, replace_file};

/// The name of the file.
pub const META_PROPERTIES_FILE: &str = "meta.properties";
const FILE_BYTES_MAX: u64 = 64 << 10;

type Properties = HashMap<String, String>;

/// The contents of a `meta.properties` file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    pub cluster_id: String,
    pub node_id: BrokerId,
    /// Missing in directories that Kafka formatted before 3.7.
    pub directory_id: Option<Uuid>,
}

/// An error reading a `meta.properties` file.
#[derive(Debug, Error)]
pub enum MetaPropertiesError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the file is not text")]
    NotText,
    #[error("{key} is missing")]
    Missing { key: &'static str },
    #[error("{key} has the invalid value '{value}'")]
    Malformed { key: &'static str, value: String },
    #[error("unsupported version {version}, expected 1")]
    UnknownVersion { version: i32 },
}

impl MetaPropertiesError {
    /// Returns advice to append to the error message.
    pub(crate) fn remedy(&self) -> &'static str {
        match self {
            Self::NotText | Self::Missing { .. } | Self::Malformed { .. } => {
                ". No records are lost: restore the file from a backup, or fix it by hand: \
                 version=1, node.id, directory.id, and cluster.id as in the other log directories"
            }
            Self::Io(_) | Self::UnknownVersion { .. } => "",
        }
    }
}

impl MetaProperties {
    /// Reads the file in `dir`. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the file is unreadable or malformed.
    pub fn read(fs: &dyn Fs, dir: &Path) -> Result<Option<Self>, MetaPropertiesError> {
        let file = if_exists(read_file(fs, &dir.join(META_PROPERTIES_FILE), FILE_BYTES_MAX))?;
        file.as_deref().map(Self::decode).transpose()
    }

    /// Durably replaces the file in `dir`.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn write(&self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        replace_file(fs, &dir.join(META_PROPERTIES_FILE), self.encode().as_bytes())
    }

    /// Returns the contents of the file.
    pub fn encode(&self) -> String {
        let mut text = String::from("version=1\ncluster.id=");
        for c in self.cluster_id.chars() {
            if matches!(c, '=' | ':' | '#' | '!' | '\\' | ' ') {
                text.push('\\');
            }
            text.push(c);
        }
        // Writing to a string cannot fail.
        let _ = write!(text, "\nnode.id={}\n", self.node_id);
        if let Some(id) = self.directory_id {
            let _ = writeln!(text, "directory.id={id}");
        }
        text
    }

    /// Parses a file written by [`Self::encode`] or Kafka. Unknown keys are ignored.
    ///
    /// # Errors
    /// Fails if a key is missing or malformed, or the version is not 1.
    pub fn decode(file: &[u8]) -> Result<Self, MetaPropertiesError> {
        let text = std::str::from_utf8(file).map_err(|_| MetaPropertiesError::NotText)?;
        let properties = properties(text);
        let version = parse(&properties, "version")?;
        if version != 1 {
            return Err(MetaPropertiesError::UnknownVersion { version });
        }
        let has_directory_id = properties.contains_key("directory.id");
        Ok(Self {
            directory_id: has_directory_id
                .then(|| parse(&properties, "directory.id"))
                .transpose()?,
            cluster_id: parse(&properties, "cluster.id")?,
            node_id: BrokerId(parse(&properties, "node.id")?),
        })
    }
}

fn parse<T: FromStr>(properties: &Properties, key: &'static str) -> Result<T, MetaPropertiesError> {
    let value = properties.get(key).ok_or(MetaPropertiesError::Missing { key })?;
    value.parse().map_err(|_| MetaPropertiesError::Malformed { key, value: value.clone() })
}

/// Parses a Java properties file, except for line continuations and `\u` escapes, which Kafka never writes here. The
/// last value of a key wins.
fn properties(text: &str) -> Properties {
    let mut properties = HashMap::new();
    for line in text.lines().map(str::trim) {
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let mut parts = [String::new(), String::new()];
        let mut part = 0;
        let mut chars = line.chars();
        while let Some(c) = chars.next() {
            match c {
                '\\' => parts[part].extend(chars.next()),
                '=' | ':' if part == 0 => part = 1,
                other => parts[part].push(other),
            }
        }
        let [key, value] = parts;
        properties.insert(key.trim().to_owned(), value.trim_start().to_owned());
    }
    properties
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::MemFs;

    fn sample() -> MetaProperties {
        MetaProperties {
            cluster_id: "5L6g3nShT-eMCtK--X86sw".to_owned(),
            node_id: BrokerId(1),
            directory_id: Some("eGooObXnTI6ljtykzAGztw".parse().unwrap()),
        }
    }

    #[test]
    fn reads_file_written_by_kafka() {
        // Written by Kafka 4.4.0's PropertiesUtils.
        let kafka_file = "#\n#Fri Nov 20 14:08:04 UTC 2026\nnode.id=1\n\
            directory.id=eGooObXnTI6ljtykzAGztw\nversion=1\ncluster.id=a\\=b\\:c d\n";
        let expected = MetaProperties { cluster_id: "a=b:c d".to_owned(), ..sample() };
        assert_eq!(MetaProperties::decode(kafka_file.as_bytes()).unwrap(), expected);
        assert_eq!(MetaProperties::decode(expected.encode().as_bytes()).unwrap(), expected);
    }

    #[test]
    fn survives_power_failure() {
        let fs = MemFs::new();
        let dir = Path::new("/logs");
        fs.create_dir_all(dir).unwrap();
        fs.sync_dir(Path::new("/")).unwrap();
        assert!(MetaProperties::read(&fs, dir).unwrap().is_none());
        sample().write(&fs, dir).unwrap();
        fs.crash();
        assert_eq!(MetaProperties::read(&fs, dir).unwrap(), Some(sample()));
    }

    #[test]
    fn a_directory_id_may_be_missing() {
        let old = MetaProperties { directory_id: None, ..sample() };
        assert_eq!(MetaProperties::decode(old.encode().as_bytes()).unwrap(), old);
    }

    #[test]
    fn reports_invalid_contents() {
        let message = |text: &str| MetaProperties::decode(text.as_bytes()).unwrap_err().to_string();
        assert_eq!(message(""), "version is missing");
        assert_eq!(message("version=1\nnode.id=1"), "cluster.id is missing");
        assert_eq!(message("version=0\nbroker.id=1\n"), "unsupported version 0, expected 1");
        assert_eq!(
            message("version=1\ncluster.id=x\nnode.id=one"),
            "node.id has the invalid value 'one'"
        );
        assert_eq!(
            message("version=1\ncluster.id=x\nnode.id=1\ndirectory.id=!"),
            "directory.id has the invalid value '!'"
        );
        assert!(MetaProperties::decode(&[0xff]).is_err());
    }
}

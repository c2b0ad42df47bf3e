//! Object IDs and keys: `topics/<topic id>/<partition>/<version>-<leader epoch>-<random>.{N,manifest}`.

use std::fmt;

use bytes::{Buf, BufMut, TryGetError};
use protocol_codec::{LeaderEpoch, Uuid};

/// The common prefix of all remote segments and manifests.
pub const TOPICS_PREFIX: &str = "topics/";

/// Identifies a manifest or a remote segment within its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId {
    /// The version of the manifest pointer that is meant to commit the object.
    pub version: u64,
    /// The epoch of the leader that wrote the object.
    pub leader_epoch: LeaderEpoch,
    /// Distinguishes the objects and the attempts of one version, so that no key is written twice.
    pub random: u64,
}

/// The contents of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    Manifest,
    /// A part of a remote segment. The first has the number 0.
    Part(u32),
}

/// The key of a manifest or a part, relative to the URL of the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectKey {
    pub topic_id: Uuid,
    pub partition: i32,
    pub id: ObjectId,
    pub kind: ObjectKind,
}

/// Returns the prefix of a topic's objects, which ends with a slash.
pub fn topic_prefix(topic_id: Uuid) -> String {
    format!("{TOPICS_PREFIX}{topic_id}/")
}

/// Returns the prefix of a partition's objects, which ends with a slash.
pub fn partition_prefix(topic_id: Uuid, partition: i32) -> String {
    format!("{TOPICS_PREFIX}{topic_id}/{partition}/")
}

impl ObjectId {
    /// Returns the key of the manifest with this ID.
    pub fn manifest_key(self, topic_id: Uuid, partition: i32) -> String {
        ObjectKey { topic_id, partition, id: self, kind: ObjectKind::Manifest }.to_string()
    }

    /// Returns the key of one part of the remote segment with this ID.
    pub fn part_key(self, topic_id: Uuid, partition: i32, part: u32) -> String {
        ObjectKey { topic_id, partition, id: self, kind: ObjectKind::Part(part) }.to_string()
    }

    /// Appends the 20 bytes that represent this ID in manifests and footers.
    pub fn encode(self, out: &mut Vec<u8>) {
        out.put_u64(self.version);
        out.put_i32(self.leader_epoch.0);
        out.put_u64(self.random);
    }

    fn parse(text: &str) -> Option<Self> {
        let (version, rest) = text.split_once('-')?;
        let (epoch, random) = rest.rsplit_once('-')?;
        Some(Self {
            version: version.parse().ok()?,
            leader_epoch: LeaderEpoch(epoch.parse().ok()?),
            random: u64::from_str_radix(random, 16).ok()?,
        })
    }

    /// Reads the output of [`Self::encode`].
    ///
    /// # Errors
    /// The input is too short.
    pub fn decode(input: &mut &[u8]) -> Result<Self, TryGetError> {
        Ok(Self {
            version: input.try_get_u64()?,
            leader_epoch: LeaderEpoch(input.try_get_i32()?),
            random: input.try_get_u64()?,
        })
    }
}

/// The version is padded, so that a listing is sorted by it.
impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{}-{:016x}", self.version, self.leader_epoch.0, self.random)
    }
}

impl ObjectKey {
    /// Parses a key. Returns `None` unless it is exactly a key that Barnabas writes, so that garbage collection
    /// ignores all other objects.
    pub fn parse(key: &str) -> Option<Self> {
        let (topic_id, rest) = key.strip_prefix(TOPICS_PREFIX)?.split_once('/')?;
        let (partition, name) = rest.split_once('/')?;
        let (id, suffix) = name.split_once('.')?;
        let parsed = Self {
            topic_id: topic_id.parse().ok()?,
            partition: partition.parse().ok()?,
            id: ObjectId::parse(id)?,
            kind: match suffix {
                "manifest" => ObjectKind::Manifest,
                part => ObjectKind::Part(part.parse().ok()?),
            },
        };
        (parsed.to_string() == key).then_some(parsed)
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}.", partition_prefix(self.topic_id, self.partition), self.id)?;
        match self.kind {
            ObjectKind::Manifest => f.write_str("manifest"),
            ObjectKind::Part(part) => write!(f, "{part}"),
        }
    }
}

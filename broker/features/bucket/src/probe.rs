//! The check of `barnabas doctor`: one request of each type that tiered storage needs.

use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;

use crate::bucket::Bucket;
use crate::error::{BucketError, ErrorKind};

const CONTENTS: &[u8] = b"Barnabas wrote this object to test the bucket. It can be deleted.\n";

impl Bucket {
    /// Writes, reads, lists and deletes one small object under `probe/`. A read-only bucket is only listed.
    ///
    /// # Errors
    /// The first step that failed, with its cause and the fix.
    pub async fn probe(&self) -> Result<(), BucketError> {
        if self.is_read_only() {
            return self.list("probe/").await.map(drop);
        }
        let key = format!("probe/{:016x}", RandomState::new().hash_one(self.url()));
        self.put(&key, Bytes::from_static(CONTENTS)).await?;
        let checked = self.check_visible(&key).await;
        let deleted = self.delete(std::slice::from_ref(&key)).await;
        checked.and(deleted)?;
        match self.get(&key).await {
            Ok(_) => Err(self.inconsistent(&key, "is still readable after its deletion")),
            Err(error) if error.is_not_found() => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn check_visible(&self, key: &str) -> Result<(), BucketError> {
        if self.get_range(key, 1..CONTENTS.len() as u64).await? != CONTENTS[1..] {
            return Err(self.inconsistent(key, "has other contents than were written"));
        }
        if !self.list("probe/").await?.iter().any(|object| object.key == key) {
            return Err(self.inconsistent(key, "is missing from the listing after it was written"));
        }
        Ok(())
    }

    fn inconsistent(&self, key: &str, problem: &str) -> BucketError {
        let message = format!(
            "{}/{key} {problem}; tiered storage needs a strongly consistent store, so check \
             barnabas.tier.endpoint and barnabas.tier.path.style, and bypass any caching proxy",
            self.url()
        );
        BucketError::new(ErrorKind::Config, message)
    }
}

//! The fetch offsets of a partition's most recent consumers, which are evidence for the cause of their lag.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::IpAddr;

use node_common::client_load::truncate_id;

use crate::lock::Mutex;

/// The number of connections that a partition remembers. A new one replaces the oldest.
const READERS_MAX: usize = 16;

/// The last fetch of a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastRead {
    pub offset: i64,
    pub is_read_committed: bool,
}

#[derive(Debug)]
struct Reader {
    connection: u64,
    /// The hash of the truncated client ID and the address.
    client: u64,
    last: Option<LastRead>,
    /// The number of fetches that started before the previous one, as those of a consumer that retries a record do.
    rewinds: u16,
}

/// The consumers of one partition.
#[derive(Debug, Default)]
pub struct Readers(Mutex<Vec<Reader>>);

impl Readers {
    /// Records a fetch on a connection. `last` is `None` if the consumer must fetch from another replica.
    pub fn record(&self, connection: u64, client: (&str, IpAddr), last: Option<LastRead>) {
        let mut readers = self.0.lock();
        if let Some(reader) = readers.iter_mut().rfind(|reader| reader.connection == connection) {
            let is_rewind = last.zip(reader.last).is_some_and(|(new, old)| new.offset < old.offset);
            reader.rewinds = reader.rewinds.wrapping_add(is_rewind.into());
            reader.last = last;
            return;
        }
        if readers.len() == READERS_MAX {
            readers.remove(0);
        }
        readers.reserve_exact(1);
        readers.push(Reader { connection, client: hash(client), last, rewinds: 0 });
    }

    /// Calls `visit` with the last fetch and the rewinds of each connection that has this client ID and address.
    pub fn visit(&self, client: (&str, IpAddr), visit: &mut dyn FnMut(Option<LastRead>, u16)) {
        let client = hash(client);
        self.0
            .lock()
            .iter()
            .filter(|it| it.client == client)
            .for_each(|it| visit(it.last, it.rewinds));
    }
}

fn hash((client_id, address): (&str, IpAddr)) -> u64 {
    let mut hasher = DefaultHasher::new();
    (truncate_id(client_id), address.to_canonical()).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_has_the_last_fetch_of_each_of_its_recent_connections() {
        let readers = Readers::default();
        let [here, there] = [1, 2].map(|host| IpAddr::from([10, 0, 0, host]));
        let read = |offset| Some(LastRead { offset, is_read_committed: false });
        let reads = || {
            let mut reads = Vec::new();
            readers.visit(("app", here), &mut |last, rewinds| reads.push((last, rewinds)));
            reads
        };
        for (connection, offset) in [(0, 10), (1, 25), (1, 20), (0, 11)] {
            readers.record(connection, ("app", here), read(offset));
        }
        readers.record(2, ("app", there), read(30));
        for connection in 3..READERS_MAX as u64 {
            readers.record(connection, ("other", here), None);
        }
        assert_eq!(reads(), [(read(11), 0), (read(20), 1)]);
        readers.record(u64::MAX, ("other", here), None);
        assert_eq!(reads(), [(read(20), 1)]);
    }
}

//! An idempotent or transactional producer of numbered records, for partition 0 of one topic.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use protocol_codec::StrBytes;
use protocol_codec::messages::{end_txn, init_producer_id, produce};
use protocol_codec::records::{BatchBuilder, Header, RecordView};
use tests::schedule::now_ms;
use tests::transactions;

use crate::session::{Route, Session};
use crate::workload::Outcome;

/// The headers of every record.
const NUMBER: &str = "number";
const SENT: &str = "sent-us";

/// The value of the records of topics without a schema.
pub(crate) const VALUE: &[u8] = &[b'x'; 500];

pub(crate) struct Producer {
    topic: String,
    transactional_id: Option<StrBytes>,
    id: i64,
    epoch: i16,
    sequence: i32,
}

impl Producer {
    /// Obtains a new producer ID.
    pub(crate) fn start(
        session: &mut Session,
        topic: &str,
        transactional_id: Option<&str>,
    ) -> Outcome<Self> {
        let route = transactional_id.map_or(Route::Any, Route::Transaction);
        let transactional_id = transactional_id.map(StrBytes::from);
        let request = init_producer_id::Request {
            transactional_id: transactional_id.clone(),
            transaction_timeout_ms: 120_000,
            ..Default::default()
        };
        let response = session.call(route, 4, &request)?;
        let id = response.producer_id;
        let epoch = response.producer_epoch;
        Ok(Self { topic: topic.to_owned(), transactional_id, id, epoch, sequence: 0 })
    }

    /// Appends one record with `acks=all`. Its key is its number modulo `keys`.
    pub(crate) fn send(
        &mut self,
        session: &mut Session,
        number: u64,
        keys: u64,
        value: &[u8],
    ) -> Outcome {
        let [key, number, sent] =
            [number % keys, number, since_epoch().as_micros() as u64].map(|it| it.to_string());
        let headers = [(NUMBER, &number), (SENT, &sent)]
            .map(|(name, text)| Header { key: name.as_bytes(), value: Some(text.as_bytes()) });
        let mut batch = BatchBuilder::new()
            .producer(self.id, self.epoch, self.sequence)
            .transactional(self.transactional_id.is_some());
        batch.append(now_ms(), Some(key.as_bytes()), Some(value), &headers).expect("a small batch");
        let request = produce::Request {
            transactional_id: self.transactional_id.clone(),
            ..transactions::produce_request(batch, (&self.topic, &[0]), &[])
        };
        session.call(Route::Leader(&self.topic), 12, &request)?;
        self.sequence += 1;
        Ok(())
    }

    /// Adds an offset of the group that is named after the topic to the transaction, and commits or aborts it.
    pub(crate) fn end(&mut self, session: &mut Session, committed: bool) -> Outcome {
        let transactional_id = self.transactional_id.clone().expect("a transactional producer");
        let producer = transactions::Producer {
            id: self.id,
            epoch: self.epoch,
            ..transactions::Producer::uninitialized(&transactional_id)
        };
        let offset = producer.offset(&self.topic, (&self.topic, 0));
        session.call(Route::Group(&self.topic), 5, &offset)?;
        let request = end_txn::Request {
            transactional_id,
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
        };
        let response = session.call(Route::Transaction(&request.transactional_id), 5, &request)?;
        self.id = response.producer_id;
        self.epoch = response.producer_epoch;
        self.sequence = 0;
        Ok(())
    }
}

/// Writes one record with a new producer.
pub(crate) fn send_one(session: &mut Session, topic: &str) -> Outcome {
    Producer::start(session, topic, None)?.send(session, 0, 1, VALUE)
}

/// Returns the number of a record, and the time since it was sent.
pub(crate) fn number_and_age(record: RecordView<'_>) -> (u64, Duration) {
    let headers: Vec<Header<'_>> = record.headers.collect();
    let [number, sent] = [NUMBER, SENT].map(|name| {
        let value = headers.iter().find(|header| header.key == name.as_bytes())?.value?;
        str::from_utf8(value).ok()?.parse::<u64>().ok()
    });
    let (number, sent) = number.zip(sent).expect("the record has its headers");
    (number, since_epoch().saturating_sub(Duration::from_micros(sent)))
}

fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is after 1970")
}

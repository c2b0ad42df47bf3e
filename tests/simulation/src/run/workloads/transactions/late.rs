//! Requests of a producer without transaction version 2 that arrive during its next transaction (KAFKA-17754).
//!
//! The network also delays requests at random, but rarely hits that moment.

use protocol_codec::messages::api_versions;

use super::producer::TransactionalProducer;
use crate::kernel::MachineId;
use crate::run::client::Client;
use crate::run::ledger::Outcome;
use crate::run::random::one_in;
use crate::run::report::count;
use crate::run::workloads::records::{Draft, ProducerEpoch, Write};
use crate::run::world::World;

/// A connection that a producer has replaced, and on which one request is still to arrive.
pub(super) struct ReplacedConnection {
    client: Client,
    broker: MachineId,
    epoch: ProducerEpoch,
}

impl ReplacedConnection {
    /// Connects to the producer's coordinator or last leader, and makes the producer open newer connections.
    pub(super) async fn open(producer: &mut TransactionalProducer) -> Option<Self> {
        let leader = producer.session.last_write.map(|(_, broker)| broker);
        let broker = if one_in(2) { producer.coordinator() } else { leader }?;
        let mut client = Client::new(3_000);
        client.call(broker, 0, &api_versions::Request::default()).await.ok()?;
        producer.reconnect();
        Some(Self { client, broker, epoch: producer.epoch() })
    }

    /// Sends a batch or an EndTxn that would be valid on the producer's current connection. Its open transaction must have
    /// an acknowledged batch.
    pub(super) async fn deliver(mut self, world: &World, producer: &TransactionalProducer) {
        let session = &producer.session;
        if session.producer != self.epoch {
            return;
        }
        let is_coordinator = producer.coordinator() == Some(self.broker);
        let written = session.last_write.filter(|(_, leader)| *leader == self.broker);
        let code = if let Some((partition, _)) = written.filter(|_| !is_coordinator || one_in(2)) {
            let aborted = world.ledger.borrow().transactions.len();
            world.ledger.borrow_mut().transactions.push(Outcome::Aborted);
            let mut sequence = session.sequences[&partition];
            let position = (self.epoch, &mut sequence);
            let drafts = Draft::batch(partition.topic);
            let mut request =
                Write::new(world, partition, position, Some(aborted), &drafts).request;
            request.transactional_id = Some(producer.id.as_str().into());
            let response =
                self.client.call(self.broker, producer.produce_version(), &request).await;
            response.map(|it| it.responses[0].partition_responses[0].error_code)
        } else if is_coordinator {
            let request = producer.end_request(one_in(2));
            self.client.call(self.broker, 4, &request).await.map(|it| it.error_code)
        } else {
            return;
        };
        if code == Ok(0) {
            world.violation(format!(
                "broker {} accepts a late request of {}",
                self.broker, producer.id
            ));
        }
        count("late requests in a later transaction");
    }
}

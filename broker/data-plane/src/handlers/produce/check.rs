//! Validates the batches of a Produce request before they are appended.

use std::sync::Arc;

use broker_component::{ProduceCheck, ProducedBatch, Rejection, produce_checks};
use broker_security::{Operation, Resource};
use bytes::Bytes;
use node_common::blocking;
use protocol_codec::ErrorCode;
use protocol_codec::records::compression::DecompressError;
use protocol_codec::records::{
    BatchView, CompressedCheck, Compression, ProduceRules, ReadError, RecordError, ValidatedBatch,
    validate_produce_copying,
};
use storage::{Compaction, LogConfig, TopicPartition};

use super::queue::Turn;

/// The decompressed bytes that one request may validate inline: about a millisecond of work.
const DECOMPRESSED_INLINE_MAX: usize = 1 << 20;

/// The expected compression ratio. A batch that exceeds the inline budget anyway is validated again as blocking work.
const EXPECTED_COMPRESSION_RATIO: usize = 4;

/// Validates the batches of one request.
pub(super) struct BatchValidator {
    pub(super) version: i16,
    pub(super) compressed: CompressedCheck,
    pub(super) now_ms: i64,
    /// The total decompressed size of the batches so far.
    pub(super) decompressed: usize,
    /// A broker writes records that the cluster has already accepted. No producer could react to a rejection, so the
    /// topic's limits on sizes and timestamps do not apply.
    pub(super) is_own_write: bool,
    pub(super) refresh: Refresh,
}

/// The progress of a request's only call of [`ProduceCheck::refresh`].
pub(super) enum Refresh {
    NotNeeded,
    Needed(Arc<dyn ProduceCheck>),
    Done(bool),
}

impl BatchValidator {
    /// Validates a batch: inline while the request's decompressed size is small, and as blocking work after that. The
    /// size is only known during decompression. Returns `None` if blocking work has to wait for a turn.
    ///
    /// `copy` receives the decompressed records.
    pub(super) fn validate(
        &mut self,
        records: &Bytes,
        config: &LogConfig,
        turn: &mut Turn<'_>,
        mut copy: Option<&mut Vec<u8>>,
    ) -> Option<Result<ValidatedBatch, RecordError>> {
        let now_ms = self.now_ms;
        let mut rules = produce_rules(config, self.version, self.compressed);
        if self.is_own_write {
            rules.max_record_bytes = ProduceRules::default().max_record_bytes;
            rules.max_message_bytes = rules.max_record_bytes;
            rules.timestamp_before_max_ms = i64::MAX;
            rules.timestamp_after_max_ms = i64::MAX;
        }
        let budget = DECOMPRESSED_INLINE_MAX.saturating_sub(self.decompressed);
        let work = ValidationCost::estimate(records, &rules, budget);
        if work != ValidationCost::Short && !turn.try_take() {
            return None;
        }
        let mut checked = match work {
            ValidationCost::Short => {
                rules.decompressed_budget = budget;
                validate_produce_copying(records, &rules, now_ms, copy.as_deref_mut())
            }
            ValidationCost::Long => {
                blocking::allow(|| self.validate_slow(records, &rules, turn, copy.as_deref_mut()))
            }
            ValidationCost::Heavy => blocking::allow_heavy(|| {
                self.validate_slow(records, &rules, turn, copy.as_deref_mut())
            }),
        };
        let has_decompressed =
            !matches!(checked, Err(RecordError::Records(ReadError::Decompress(_))));
        if work == ValidationCost::Short && !has_decompressed {
            // The inline attempt has used up the budget.
            self.decompressed = DECOMPRESSED_INLINE_MAX;
            if !turn.try_take() {
                return None;
            }
            checked = blocking::allow(|| self.validate_slow(records, &rules, turn, copy));
        }
        let decompressed = checked.as_ref().map_or(budget, ValidatedBatch::decompressed_bytes);
        self.decompressed = self.decompressed.saturating_add(decompressed);
        Some(checked)
    }

    /// Validates a batch during a turn. The limit on the decompressed size bounds the length of the turn.
    #[inline(never)]
    fn validate_slow(
        &self,
        records: &Bytes,
        rules: &ProduceRules,
        turn: &Turn<'_>,
        copy: Option<&mut Vec<u8>>,
    ) -> Result<ValidatedBatch, RecordError> {
        let configured = usize::try_from(turn.broker.config().max_decompressed_batch_bytes);
        let limit = configured.ok().filter(|_| !self.is_own_write).unwrap_or(usize::MAX);
        let rules = ProduceRules { decompressed_budget: limit, ..rules.clone() };
        let exceeded =
            RecordError::Records(ReadError::Decompress(DecompressError::TooLarge { limit }));
        validate_produce_copying(records, &rules, self.now_ms, copy).inspect_err(|error| {
            if *error == exceeded {
                tracing::warn!(
                    principal = %turn.context.connection.principal(),
                    "Rejected a batch because {error}. Send smaller batches, or raise \
                     barnabas.validate.max.decompressed.bytes."
                );
            }
        })
    }

    /// Runs the topic's produce checks on a valid batch. Returns `false` if they have to wait for a turn or a refresh.
    #[inline(never)]
    pub(super) fn run_checks(
        &mut self,
        partition: &TopicPartition,
        batch: &ValidatedBatch,
        decompressed: &[u8],
        config: &LogConfig,
        turn: &mut Turn<'_>,
    ) -> Result<bool, Rejection> {
        let produced = ProducedBatch {
            node: turn.broker.node(),
            partition,
            batch,
            is_own_write: self.is_own_write,
            decompressed,
            refreshed: if let Refresh::Done(result) = self.refresh { Some(result) } else { None },
        };
        let checks = produce_checks(config);
        let may_write = |topic: &str| {
            turn.broker.allows(turn.context, Operation::Write, Resource::Topic(topic))
        };
        if !self.is_own_write && !checks.iter().filter_map(|check| check.target()).all(may_write) {
            let message =
                format!("Writing to {} also requires Write on its target topic.", partition.topic);
            return Err(Rejection {
                code: ErrorCode::TopicAuthorizationFailed,
                record_index: None,
                message,
            });
        }
        let is_long = batch.size().max(batch.decompressed_bytes())
            > DECOMPRESSED_INLINE_MAX / EXPECTED_COMPRESSION_RATIO
            || checks.iter().any(|check| check.is_slow(&produced));
        if is_long && !turn.try_take() {
            return Ok(false);
        }
        let run = || checks.iter().find_map(|check| Some((check, check.check(&produced).err()?)));
        let Some((check, rejection)) = blocking::allow_if(is_long, run) else { return Ok(true) };
        if rejection.code == Rejection::STALE && matches!(self.refresh, Refresh::NotNeeded) {
            self.refresh = Refresh::Needed(check.clone());
            return Ok(false);
        }
        Err(rejection)
    }

    /// Refreshes the check that a queued batch waits for, if there is one.
    pub(super) async fn refresh_check(&mut self) {
        if let Refresh::Needed(check) = &self.refresh {
            self.refresh = Refresh::Done(check.refresh().await);
        }
    }
}

/// The expected cost of validating a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValidationCost {
    /// Cheap, unless the batch decompresses to more than expected.
    Short,
    Long,
    /// The batch is recompressed, so all of its records are in memory at once.
    Heavy,
}

impl ValidationCost {
    /// `budget` is the number of bytes that the request may still decompress inline.
    fn estimate(records: &Bytes, rules: &ProduceRules, budget: usize) -> Self {
        let may_be_long = records.len().saturating_mul(EXPECTED_COMPRESSION_RATIO) > budget;
        if !may_be_long && rules.compression.is_none() {
            // Avoid parsing the header again unless it affects the result.
            return Self::Short;
        }
        let compression = BatchView::read(records)
            .map_or(Ok(Compression::None), |batch| batch.header().attributes.compression());
        if rules.compression.is_some_and(|(kind, _)| Ok(kind) != compression) {
            Self::Heavy
        } else if may_be_long && compression != Ok(Compression::None) {
            Self::Long
        } else {
            Self::Short
        }
    }
}

/// Returns whether Kafka reports this error before it looks at the partition.
pub(super) fn is_early_error(error: &RecordError) -> bool {
    matches!(
        error,
        RecordError::NoBatch
            | RecordError::OldMagic
            | RecordError::ManyBatches
            | RecordError::Compression(_)
    )
}

fn produce_rules(config: &LogConfig, version: i16, validate: CompressedCheck) -> ProduceRules {
    let size = |bytes: i32| usize::try_from(bytes).unwrap_or(0);
    ProduceRules {
        produce_version: version,
        max_message_bytes: size(config.max_message_bytes),
        timestamp_type: config.message_timestamp_type,
        timestamp_before_max_ms: config.message_timestamp_before_max_ms,
        timestamp_after_max_ms: config.message_timestamp_after_max_ms,
        // A compaction filter identifies a record without a key by its offset.
        compacted: config.cleanup_policy.compact
            && !matches!(config.compaction, Compaction::Filtered(_)),
        max_record_bytes: size(config.max_decompressed_message_bytes),
        compressed_check: if config.produce_checks.is_some() {
            CompressedCheck::Records
        } else {
            validate
        },
        compression: config.compression(),
        ..ProduceRules::default()
    }
}

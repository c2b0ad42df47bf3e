//! Mutation tests for the compaction property tests. As in `mutants.rs`, some mutants are faulty file systems. The
//! others give wrong inputs to the cleaner's filter.

use std::collections::HashMap;

use bytes::Bytes;
use protocol_codec::records::split_batches;
use protocol_codec::{Offset, ProducerId};

use super::compaction::{COMPACTING, compacted, outage_of_cleaning, survive_cleaning};
use super::compaction_model::{CompactionModel, ParsedBatch, parse};
use super::machine::DELETE_RETENTION_MS;
use super::model::{IDEMPOTENT_PRODUCER, LogModel, ModelBatch, TRANSACTIONAL_PRODUCER};
use super::mutants::{FsMutation, MutantFs};
use super::power::Power;
use super::power_cuts::{Outage, survive};
use super::runner::{Cases, try_property};
use super::steps::{LogStep, ProducerKind};
use crate::AbortedTxn;
use crate::cleaner::filter::{BatchFilter, FilterRules, Retained};
use crate::cleaner::log_summary::LastRecord;
use crate::cleaner::offset_map::OffsetMap;
use crate::cleaner::transactions::CleanedTransactions;

const CASES: Cases = Cases { short: 2_000, long: 2_000 };

fn assert_caught(mutation: FsMutation) {
    let property = move |outage: Outage| {
        survive_cleaning(&|inner| std::sync::Arc::new(MutantFs { inner, mutation }), &outage);
    };
    let proven = try_property(
        &format!("{mutation:?} during compaction"),
        CASES,
        outage_of_cleaning,
        property,
    );
    assert!(proven.is_err(), "{mutation:?} was not detected");
}

#[test]
fn catches_swap_before_fsync_of_cleaned_file() {
    assert_caught(FsMutation::SkipFsync(".cleaned"));
}

#[test]
fn catches_swap_without_directory_fsync() {
    assert_caught(FsMutation::SkipDirFsyncDuringSwap);
}

#[test]
fn catches_replaced_segments_that_remain() {
    assert_caught(FsMutation::SkipRename(".deleted"));
}

#[test]
fn catches_missing_delete_horizon() {
    let property = |outage: Outage| {
        let mut world = compacted(&["/a"], &|fs| fs, Power::default());
        world.machine.config.default_log_config.delete_retention_ms = 0;
        world.run(&LogStep::Restart);
        survive(&mut world, &outage);
    };
    let outages = || super::power_cuts::outage(COMPACTING, 200);
    assert!(try_property("no tombstone horizon", CASES, outages, property).is_err());
}

/// The inputs of the cleaner's filter.
struct FilterInputs {
    /// The offset to keep for each key.
    map: OffsetMap,
    last_records: HashMap<ProducerId, LastRecord>,
    aborted: Vec<AbortedTxn>,
    delete_retention_ms: i64,
}

/// Builds a log with repeated keys, tombstones and aborted transactions.
fn log() -> LogModel {
    let mut world = compacted(&["/a"], &|fs| fs, Power::default());
    let partition = 0;
    for number in 0..16 {
        let kinds = [ProducerKind::Plain, ProducerKind::Idempotent, ProducerKind::Transactional];
        let kind = kinds[number % 3];
        let timestamp = 3 * number as i64;
        world.run(&LogStep::Append { partition, kind, records: 3, all: false, timestamp });
        let committed = number % 2 == 0;
        world.run(&LogStep::EndTransaction { partition, committed, all: false });
    }
    // These records supersede all of the above.
    for timestamp in [0, 3, 6] {
        world.run(&LogStep::Append {
            partition,
            kind: ProducerKind::Plain,
            records: 3,
            all: false,
            timestamp,
        });
    }
    for (committed, timestamp) in [(false, 0), (true, 4)] {
        let kind = ProducerKind::Transactional;
        world.run(&LogStep::Append { partition, kind, records: 3, all: false, timestamp });
        world.run(&LogStep::EndTransaction { partition, committed, all: false });
    }
    world.partitions[0].model.clone()
}

fn correct_inputs(model: &LogModel) -> FilterInputs {
    let (aborted, _) = model.transactions(Offset::MAX);
    let mut map = OffsetMap::new(1 << 20, 0.9, 1 << 10);
    let is_aborted = |batch: &ModelBatch| {
        batch.producer() == Some(TRANSACTIONAL_PRODUCER)
            && aborted.iter().any(|(first, last)| (*first..*last).contains(&batch.base))
    };
    for batch in model.batches.iter().filter(|batch| !batch.is_marker() && !is_aborted(batch)) {
        for parsed in parse(batch.bytes.clone()).unwrap() {
            parsed.records.iter().for_each(|record| map.put(record.key(), record.offset));
        }
    }
    map.set_latest_offset(model.end - 1);
    map.flush();
    let last_of = |producer: i64| {
        let last = model.batches.iter().rev().find(|batch| batch.producer() == Some(producer));
        let last_data_offset = last.map(|batch| batch.end() - 1);
        (
            ProducerId(producer),
            LastRecord { last_data_offset, retriable_from: None, producer_epoch: 0 },
        )
    };
    let txn = |(first_offset, last_offset): &(Offset, Offset)| AbortedTxn {
        first_offset: *first_offset,
        producer_id: ProducerId(TRANSACTIONAL_PRODUCER),
        last_offset: *last_offset,
        last_stable_offset: Offset(0),
    };
    FilterInputs {
        map,
        last_records: [IDEMPOTENT_PRODUCER, TRANSACTIONAL_PRODUCER].map(last_of).into(),
        aborted: aborted.iter().map(txn).collect(),
        delete_retention_ms: DELETE_RETENTION_MS,
    }
}

fn clean(bytes: Bytes, inputs: &FilterInputs, now_ms: i64) -> Bytes {
    let rules = FilterRules {
        map: &inputs.map,
        last_records: &inputs.last_records,
        high_watermark: Offset::MAX,
        replicas_in_sync: true,
        delete_retention_ms: inputs.delete_retention_ms,
        now: now_ms.into(),
        decompressed_bytes_max: 1 << 20,
    };
    let mut transactions = CleanedTransactions::default();
    let mut out = Vec::new();
    transactions.add_aborted(inputs.aborted.iter().copied());
    for batch in split_batches(bytes) {
        let batch = batch.unwrap();
        let view = batch.view();
        let done =
            BatchFilter::default().filter(&view, &rules, &mut transactions, &mut out).unwrap();
        if done.retained == Retained::Whole {
            out.extend_from_slice(view.bytes());
        }
    }
    out.into()
}

/// Compacts the log repeatedly with inputs changed by `mutation`, and validates each result.
fn validate_filter(mutation: impl Fn(&mut FilterInputs, &LogModel)) -> Result<(), String> {
    let model = log();
    let mut inputs = correct_inputs(&model);
    mutation(&mut inputs, &model);
    let mut expected = CompactionModel::default();
    let mut bytes: Vec<u8> = Vec::new();
    model.batches.iter().for_each(|batch| bytes.extend_from_slice(&batch.bytes));
    let mut bytes = Bytes::from(bytes);
    for now_ms in [10_000, 10_000 + DELETE_RETENTION_MS - 1, 10_000 + DELETE_RETENTION_MS] {
        expected.mark_cleanable(&model.batches, model.end, now_ms, DELETE_RETENTION_MS);
        expected.update_transactions(&model.transactions(Offset::MAX));
        bytes = clean(bytes, &inputs, now_ms);
        let parsed: Vec<ParsedBatch> = parse(bytes.clone())?;
        expected.validate(&parsed, Offset(0), DELETE_RETENTION_MS)?;
        expected.check_fully_compacted(&parsed, model.end, now_ms)?;
    }
    Ok(())
}

fn assert_rejected(mutation: impl Fn(&mut FilterInputs, &LogModel), expected_error: &str) {
    let error = validate_filter(mutation).unwrap_err();
    assert!(error.contains(expected_error), "{error}");
}

#[test]
fn filter_with_correct_inputs_passes() {
    validate_filter(|_, _| {}).unwrap();
}

#[test]
fn catches_wrong_value_kept() {
    let keep_the_first = |inputs: &mut FilterInputs, model: &LogModel| {
        inputs.map = OffsetMap::new(1 << 20, 0.9, 1 << 10);
        for batch in model.batches.iter().rev().filter(|batch| !batch.is_marker()) {
            let parsed = parse(batch.bytes.clone()).unwrap();
            for record in parsed.iter().flat_map(|batch| &batch.records).rev() {
                inputs.map.put(record.key(), record.offset);
            }
        }
        inputs.map.set_latest_offset(model.end - 1);
        inputs.map.flush();
    };
    assert_rejected(keep_the_first, "was written before");
    let keep_none = |inputs: &mut FilterInputs, model: &LogModel| {
        let last = model.end - 1;
        let data = model.batches.iter().rev().find(|batch| !batch.is_marker()).unwrap();
        for record in &parse(data.bytes.clone()).unwrap()[0].records {
            inputs.map.put(record.key(), last);
        }
        inputs.map.set_latest_offset(last);
        inputs.map.flush();
    };
    assert_rejected(keep_none, "is gone");
}

#[test]
fn catches_early_tombstone_removal() {
    assert_rejected(|inputs, _| inputs.delete_retention_ms = 0, "too early");
}

#[test]
fn catches_removal_of_last_producer_batch() {
    assert_rejected(|inputs, _| inputs.last_records.clear(), "the last of its producer");
}

#[test]
fn catches_retained_aborted_records() {
    assert_rejected(|inputs, _| inputs.aborted.clear(), "should be gone");
}

#[test]
fn catches_committed_transactions_treated_as_aborted() {
    let abort_all = |inputs: &mut FilterInputs, model: &LogModel| {
        inputs.aborted.clear();
        let mut first = None;
        for batch in &model.batches {
            if batch.producer() == Some(TRANSACTIONAL_PRODUCER) {
                first.get_or_insert(batch.base);
            } else if let Some(first_offset) = first.take_if(|_| batch.is_marker()) {
                let last_offset = batch.base;
                let last_stable_offset = Offset::ZERO;
                let producer_id = ProducerId(TRANSACTIONAL_PRODUCER);
                let txn = AbortedTxn { first_offset, producer_id, last_offset, last_stable_offset };
                inputs.aborted.push(txn);
            }
        }
    };
    assert_rejected(abort_all, "is gone");
}

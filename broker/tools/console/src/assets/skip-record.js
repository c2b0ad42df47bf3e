// The dialog that moves a stopped group past the record on which it is stuck.

import { get, post } from "./api.js";
import { notice } from "./components.js";
import { openFormDialog } from "./dialog.js";
import { h, shellArguments, shellQuote } from "./dom.js";
import { formatCount, formatTime, partitionName } from "./format.js";
import { recordDetails } from "./record.js";
import { readQuery } from "./record-query.js";
import { topicPath } from "./topic-actions.js";

const RECORD_TIMEOUT_MS = 30_000;

/**
 * Returns the record and the effect of skipping it.
 * @param {Api.Skip} skip
 */
async function describeSkip(skip) {
  const { topic, partition, offset, resume_offset: from } = skip;
  const query = readQuery(new URLSearchParams({ partition: `${partition}`, from: `${offset}`, uncommitted: "true" }));
  const signal = AbortSignal.timeout(RECORD_TIMEOUT_MS);
  const { records } = await get(`${topicPath(topic)}/records`, { ...query, limit: 1 }, signal);
  const record = records.find((candidate) => candidate.offset === offset);
  if (!record) throw new Error(`The record at offset ${offset} has just been deleted.`);
  return [
    h(
      "p",
      {},
      `The group skips offset ${offset} of ${partitionName(skip)}, written at ${formatTime(record.timestamp)}, and resumes at offset ${offset + 1}. To undo this, reset the partition to offset ${from}.`,
    ),
    skip.earlier_records > 0 &&
      notice(
        "warning",
        `It also skips ${formatCount(skip.earlier_records, "record")} from offset ${from} to ${offset - 1}, which it may not have processed.`,
      ),
    skip.uncommitted_records > 0 &&
      notice(
        "info",
        `It also skips ${formatCount(skip.uncommitted_records, "record")} of aborted transactions. A consumer with isolation.level=read_uncommitted may be stuck on one of them.`,
      ),
    h("div", { class: "details" }, recordDetails(topic, query, record)),
  ];
}

/**
 * `group` is the response of /api/group. The partition with the most lag is preselected.
 * @param {Api.Group} group
 * @param {() => void} onSkipped
 */
export function openSkipDialog(group, onSkipped) {
  const partitions = group.lag.topics
    .flatMap(({ topic, partitions }) => partitions.map(({ partition, lag }) => ({ topic, partition, lag: lag ?? 0 })))
    .toSorted((a, b) => b.lag - a.lag);
  const { topic, partition } = partitions[0] ?? {};
  /** @param {FormValues} values */
  const request = (values) => ({ group: group.group, topic: values.topic.trim(), partition: Number(values.partition) });
  // The confirmation names the previewed offset, and so does the command, so that repeating either skips nothing.
  /** @type {Api.Skip | null} */
  let previewed = null;
  /** @param {FormValues} values */
  const offsetOption = (values) => {
    if (values.offset) return `--offset ${values.offset}`;
    const { topic, partition } = request(values);
    return previewed?.topic === topic && previewed.partition === partition
      ? `--offset ${previewed.offset}`
      : "--dry-run";
  };
  openFormDialog(
    `Skip a record in ${group.group}`,
    [
      {
        name: "topic",
        label: "Topic",
        value: topic,
        suggestions: group.lag.topics.map((entry) => entry.topic),
        required: true,
        half: true,
      },
      { name: "partition", label: "Partition", type: "number", min: 0, value: partition, required: true, half: true },
      {
        name: "offset",
        label: "Offset of the record",
        type: "number",
        min: 0,
        placeholder: "The group's next record",
        hint: "A consumer may fail on a later record before it commits. Its log usually names the offset.",
      },
      {
        name: "and_earlier",
        label: "Also skip the records between the committed offset and this one",
        type: "checkbox",
        when: ({ offset }) => offset !== "",
      },
    ],
    {
      description:
        group.members.length > 0
          ? `The group has ${formatCount(group.members.length, "active member")}. Stop all consumers of the group first.`
          : null,
      submitLabel: "Skip",
      danger: true,
      wide: true,
      toCommand: (values) =>
        `barnabas group skip ${shellArguments(group.group, [
          `--topic ${shellQuote(`${values.topic.trim()}:${values.partition}`)}`,
          offsetOption(values),
          values.and_earlier && "--and-earlier",
        ])}`,
      preview: async (values) => {
        const offset = values.offset === "" ? null : Number(values.offset);
        const skip = await post("group/skip-record", { ...request(values), offset, dry_run: true });
        if (skip.already_skipped)
          throw new Error(`The group resumes at offset ${skip.resume_offset}, which is past this record.`);
        if (skip.earlier_records > 0 && !values.and_earlier)
          throw new Error(
            `The group resumes at offset ${skip.resume_offset}, so this would also skip ${formatCount(skip.earlier_records, "record")}. Let a consumer commit up to offset ${skip.offset} first, or select the checkbox.`,
          );
        previewed = skip;
        return describeSkip(skip);
      },
      onSubmit: async (values) => {
        const { and_earlier } = values;
        const skip = await post("group/skip-record", { ...request(values), offset: previewed?.offset, and_earlier });
        onSkipped();
        return skip;
      },
      success: (_, skip) =>
        skip.already_skipped
          ? `The group is already past offset ${skip.offset}. Nothing was changed.`
          : `Skipped offset ${skip.offset} of ${partitionName(skip)}. To undo this, reset it to offset ${skip.resume_offset}.`,
    },
  );
}

// The dialogs that start a reassignment or a drain. Both show a summary of the plan before the confirmation.

import { post } from "./api.js";
import { notice } from "./components.js";
import { openFormDialog } from "./dialog.js";
import { h, shellArguments } from "./dom.js";
import { formatCount, formatNumber, formatSize, NO_VALUE, partitionName } from "./format.js";
import { NUMBER_LIST, parseNumbers, selectionArgument, selectionFields, selectionRequest } from "./selection.js";
import { dataTable } from "./table.js";

/** @type {Choice[]} */
const GOALS = [
  ["spread", "Spread the replicas across brokers"],
  ["assign", "Assign specific replicas"],
  ["replication_factor", "Change the replication factor"],
];
const FEWER_RACKS = { name: "allow_fewer_racks", label: "Allow partitions to end up in fewer racks", type: "checkbox" };

/**
 * @param {string} before
 * @param {string} after
 */
const change = (before, after) => (before === after ? before : `${before} → ${after}`);

/**
 * @param {number} used
 * @param {number} total
 */
const percent = (used, total) => `${Math.round((100 * used) / total)} %`;

/** @param {Api.ReplicaChange} change */
export const replicaChange = ({ replicas, new_replicas: target }) =>
  target.length > 0 ? change(replicas.join(", "), target.join(", ")) : replicas.join(", ");

/** @type {Column<Api.BrokerEffect>[]} */
const BROKER_COLUMNS = [
  { label: "Broker", value: ({ broker }) => broker },
  {
    label: "Replicas",
    number: true,
    cell: (row) => change(formatNumber(row.replicas_before), formatNumber(row.replicas_after)),
  },
  { label: "Receives", number: true, cell: (row) => formatSize(row.incoming_bytes) },
  {
    label: "Disk usage",
    number: true,
    cell: (row) =>
      row.total_bytes && row.used_bytes_before !== null && row.used_bytes_after !== null
        ? change(percent(row.used_bytes_before, row.total_bytes), percent(row.used_bytes_after, row.total_bytes))
        : NO_VALUE,
  },
];

/** @type {Column<Api.Plan["moves"][number]>[]} */
const MOVE_COLUMNS = [
  { label: "Partition", wrap: true, value: partitionName },
  { label: "Replicas", value: replicaChange },
  { label: "Copies", number: true, cell: (row) => formatSize(row.copied_bytes) },
];

/** @param {Api.Plan["blocked"][number]} group */
const describeBlocked = ({ partitions, example, message }) =>
  `${formatCount(partitions, "partition")} cannot move (${partitions > 1 ? "such as " : ""}${example}): ${message}.`;

/** @param {Api.Plan} plan */
function planSummary({ totals, moves, blocked, brokers }) {
  return [
    h(
      "p",
      {},
      h(
        "strong",
        {},
        `The plan reassigns ${formatCount(totals.partitions, "partition")} and copies ${formatSize(totals.copied_bytes)}.`,
      ),
      " The balancer limits the rate and the number of concurrent reassignments.",
    ),
    blocked.map((group) => notice("warning", describeBlocked(group))),
    totals.shrinking > 0 &&
      notice("warning", `The replication factor of ${formatCount(totals.shrinking, "partition")} decreases.`),
    dataTable({ columns: BROKER_COLUMNS, rows: brokers, pageSize: 10 }).element,
    moves.length > 0 &&
      h(
        "details",
        {},
        h("summary", {}, moves.length < totals.partitions ? `First ${moves.length} partitions` : "Partitions"),
        dataTable({ columns: MOVE_COLUMNS, rows: moves, pageSize: 10 }).element,
      ),
  ];
}

/**
 * Returns the `preview` and `onSubmit` options of a dialog. The node rejects a plan that differs from the preview.
 * @param {"reassignments" | "drains"} path
 * @param {(values: FormValues) => object} toRequest
 * @param {() => void} onStart
 * @param {(plan: Api.Plan) => void} validate
 * @returns {Pick<DialogOptions<Api.Plan>, "preview" | "onSubmit">}
 */
function planSteps(path, toRequest, onStart, validate = () => {}) {
  /** @type {Api.Plan["totals"] | undefined} */
  let confirmed;
  return {
    preview: async (values) => {
      const plan = await post(path, toRequest(values));
      validate(plan);
      confirmed = plan.totals;
      return planSummary(plan);
    },
    onSubmit: async (values) => {
      const plan = await post(path, { ...toRequest(values), confirmed });
      onStart();
      return plan;
    },
  };
}

/** @param {() => void} onStart */
export function openReassignDialog(onStart) {
  /** @type {(goal: string) => Field["when"]} */
  const when = (goal) => (values) => values.goal === goal;
  /** @param {FormValues} values */
  const target = (values) =>
    values.goal === "replication_factor" ? Number(values.replication_factor) : parseNumbers(values[values.goal]);
  /** @param {FormValues} values */
  const toRequest = (values) => ({
    goal: { [values.goal]: target(values) },
    ...selectionRequest(values),
    allow_fewer_racks: values.allow_fewer_racks,
  });
  /** @param {FormValues} values */
  const goalOption = (values) =>
    ({
      spread: `--brokers ${String(target(values)) || "all"}`,
      assign: `--to ${String(target(values)) || "ID,ID"}`,
      replication_factor: `--replicas ${values.replication_factor || "N"}`,
    })[values.goal];
  /** @param {Api.Plan} plan */
  const validate = ({ totals, blocked }) => {
    if (totals.partitions === 0)
      throw new Error(
        blocked.map(describeBlocked).join(" ") ||
          "The replicas already match this goal, so there is nothing to reassign.",
      );
  };
  openFormDialog(
    "Reassign partitions",
    [
      ...selectionFields({ placeholder: "All topics" }),
      { name: "goal", label: "Goal", type: "select", options: GOALS },
      {
        name: "spread",
        label: "Broker IDs",
        placeholder: "All online brokers, or a list such as 1,2,3",
        ...NUMBER_LIST,
        when: when("spread"),
      },
      {
        name: "assign",
        label: "Broker IDs",
        hint: "The first broker is the preferred leader.",
        required: true,
        ...NUMBER_LIST,
        when: when("assign"),
      },
      {
        name: "replication_factor",
        label: "Replication factor",
        type: "number",
        min: 1,
        required: true,
        when: when("replication_factor"),
      },
      { ...FEWER_RACKS, when: (values) => values.goal !== "assign" },
    ],
    {
      submitLabel: "Start reassignment",
      wide: true,
      ...planSteps("reassignments", toRequest, onStart, validate),
      toCommand: (values) => {
        const options = [goalOption(values), values.allow_fewer_racks && "--allow-fewer-racks"];
        return `barnabas cluster reassign ${shellArguments(selectionArgument(values), options)}`;
      },
      success: (_, { totals }) => `Started the reassignment of ${formatCount(totals.partitions, "partition")}.`,
    },
  );
}

/**
 * @param {number} broker
 * @param {() => void} onStart
 */
export function openDrainDialog(broker, onStart) {
  openFormDialog(
    `Drain broker ${broker}`,
    [
      {
        name: "allow_fewer_replicas",
        label: "Lower the replication factor if too few brokers remain",
        type: "checkbox",
      },
      FEWER_RACKS,
    ],
    {
      description:
        "A drain reassigns all replicas of the broker to other brokers, and keeps new partitions off it until you cancel the drain.",
      submitLabel: "Start drain",
      danger: true,
      wide: true,
      ...planSteps("drains", (values) => ({ broker, ...values }), onStart),
      toCommand: (values) =>
        `barnabas cluster drain ${broker}${values.allow_fewer_replicas ? " --allow-fewer-replicas" : ""}${values.allow_fewer_racks ? " --allow-fewer-racks" : ""}`,
      success: `Started draining broker ${broker}.`,
    },
  );
}

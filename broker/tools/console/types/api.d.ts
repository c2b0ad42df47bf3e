// The responses of the HTTP API, which docs/reference/http-api.md describes.
//
// The tests compare the examples of that page with a running broker and with these types.

declare namespace Api {
  /** The response to a GET request, by its path below /api. */
  interface Get {
    session: Session;
    search: { topics: string[]; groups: string[] };
    permissions: { operations: Operation[] };
    overview: Overview;
    cluster: Cluster;
    load: Load;
    clients: { clients: Client[]; missing_brokers: { broker: number; error: string }[] };
    doctor: Report;
    mirrors: { mirrors: Mirror[] };
    subjects: Counts & { subjects: Subject[]; enabled: boolean };
    subject: SubjectVersion;
    schema: { id: string; type: string; versions: { subject: string; version: number }[]; built_in: boolean };
    "tiered-storage": { status: TierStatus | null };
    topics: Counts & { topics: Topic[]; details: boolean };
    /** This is not a pattern, because it would also match the longer paths. */
    "topics/{topic}": TopicDescription;
    [path: `topics/${string}/summary`]: DetailedTopic;
    [path: `topics/${string}/partitions`]: Partition[];
    [path: `topics/${string}/producers`]: { producers: Producer[] | null; failed_brokers: number[] };
    [path: `topics/${string}/consumers`]: { groups: Consumer[]; unchecked: number; failed_brokers: number[] };
    [path: `topics/${string}/${"records" | "records/page"}`]: RecordPage;
    [path: `topics/${string}/delete-records`]: PlannedDeletion[];
    [path: `topics/${string}/schedule`]: Schedule | null;
    [path: `topics/${string}/schedule/pending`]: { records: PendingRecord[]; unavailable_partitions: number[] };
    [path: `${"topics" | "brokers"}/${string}/configs`]: Config[];
    groups: Counts & { groups: GroupRow[]; warnings: string[] };
    group: Group;
    users: Counts & { users: User[] };
    acls: AclList;
    "acls/check": { allowed: boolean; explanation: string };
    quotas: Counts & { quotas: Quota[] };
    transactions: { transactions: Transaction[]; total: number; now_ms: number; warnings: string[] };
    "transactions/hanging": { transactions: HangingTransaction[]; total: number; partitions: number; offline: number };
    reassignments: Balancer;
  }

  /** The response to a POST request, by its path below /api. */
  interface Post {
    login: null;
    logout: null;
    topics: { name: string; partitions: number | null; replication_factor: number | null };
    [path: `topics/${string}/records/page`]: RecordPage;
    [path: `topics/${string}/records`]: { partition: number; offset: number | null };
    [path: `topics/${string}/${"partitions" | "delete-records" | "delete"}`]: null;
    [path: `${"topics" | "brokers"}/${string}/configs`]: null;
    [path: `${"topics" | "brokers"}/${string}/configs/check`]: string[];
    "group/reset-offsets": OffsetChange[];
    "group/skip-record": Skip;
    [path: `topics/${string}/resend`]: Resend;
    "group/delete": null;
    users: null;
    "users/password": null;
    "users/delete": null;
    acls: Acl[];
    "acls/delete": null;
    quotas: null;
    "transactions/abort": null;
    "transactions/hanging/abort": null;
    reassignments: Plan;
    "reassignments/cancel": number;
    drains: Plan;
    "drains/cancel": null;
    balancer: null;
  }

  type Operation = "Read" | "Write" | "Create" | "Delete" | "Alter" | "AlterConfigs";

  interface Counts {
    matching: number;
    total: number;
  }

  interface PartitionName {
    topic: string;
    partition: number;
  }

  interface Session {
    node_id: number | null;
    cluster_id: string | null;
    version: string | null;
    login: "none" | "required" | "unavailable";
    cluster_name: string | null;
    password_auth: boolean;
    token_auth: boolean;
    oidc_auth: boolean;
    certificate_auth: boolean;
    user: string | null;
    writable: boolean;
  }

  interface Disk {
    directory: string;
    total_bytes: number | null;
    usable_bytes: number | null;
    offline: boolean;
    hung: boolean;
    cordoned: boolean;
  }

  interface Broker {
    id: number;
    host: string;
    port: number;
    rack: string | null;
    controller: boolean;
    fenced: boolean;
    maintenance: boolean;
    state: "online" | "fenced" | "unreachable";
    leader_count: number;
    replicas: number;
    in_sync: number;
    disks: Disk[];
    disk_error: string | null;
  }

  interface Health {
    brokers: Broker[];
    may_describe_cluster: boolean;
    partitions: number;
    offline: string[];
    under_replicated: string[];
    offline_count: number;
    under_replicated_count: number;
  }

  interface Traffic {
    records_in: number;
    bytes_in: number;
    bytes_out: number;
  }

  interface Overview extends Health {
    cluster_id: string | null;
    has_active_controller: boolean;
    offline_controllers: number[];
    under_min_isr: string[];
    under_min_isr_count: number;
    limit_problems: string[];
    delivery_problems: string[];
    mirror_problems: string[];
    group_problems: { group: string; cause: string }[];
    group_problem_count: number;
    group_errors: string[];
    topics: number;
    traffic: Traffic | null;
  }

  interface Cluster extends Health {
    draining: number[];
    quorum: Quorum | null;
    quorum_error: string | null;
    lagging_replicas: LaggingReplica[];
    reassignments: (PartitionName & { replicas: number[]; adding: number[]; removing: number[] })[] | null;
    reassignment_count: number;
  }

  interface Quorum {
    leader: number | null;
    leader_epoch: number;
    high_watermark: number;
    clock_ms: number | null;
    voters: QuorumMember[];
    observers: QuorumMember[];
  }

  interface QuorumMember {
    id: number;
    lag: number;
    last_contact_ms: number | null;
  }

  interface LaggingReplica extends PartitionName {
    broker: number;
    bytes: number | null;
    leader_bytes: number | null;
  }

  interface Report {
    findings: { level: "problem" | "application" | "advice"; check: string; message: string }[];
    not_checked: { check: string; reason: string }[];
  }

  interface Subject {
    subject: string;
  }

  interface SubjectVersion extends Subject {
    version: number;
    id: number;
    type: string;
    schema: string;
    references: { name: string; subject: string; version: number }[];
    versions: number[];
    compatibility: string;
  }

  interface MirrorProgress {
    lag: number | null;
    lag_bytes: number;
    bytes_per_second: number;
    remaining_ms: number | null;
  }

  interface MirrorTopic extends MirrorProgress {
    topic: string;
    state: "mirroring" | "promoting" | "writable" | "resyncing" | "repairing" | "returning" | "returned" | "failed";
    partition_count: number;
    source: "active" | "unknown" | "fenced" | "idle";
    producers: string[];
  }

  interface MirrorGroupActivity {
    has_members: boolean;
    commit_age_ms: number | null;
  }

  interface MirrorGroup {
    group: string;
    state: "synced" | "moved" | "behind" | "unknown" | "diverged";
    reason: string | null;
    is_left_behind: boolean;
    source: MirrorGroupActivity;
    destination: MirrorGroupActivity;
  }

  interface Mirror extends MirrorProgress {
    mirror: string;
    source_cluster_id: string;
    topics: MirrorTopic[];
    sync: { offsets: { synced_at_ms: number | null; groups: number; listed: MirrorGroup[] } } | null;
    is_source_unused: boolean;
    problems: string[];
    notes: string[];
  }

  interface TierUsage {
    partitions: number;
    remote_bytes: number;
    lag_bytes: number;
    lag_segments: number;
    failing_partitions: number;
    waiting_partitions: number;
  }

  interface TierStatus extends TierUsage {
    topics: Record<string, TierUsage>;
    brokers: TierBroker[];
    disabled_brokers: number[];
    unreachable_brokers: number[];
  }

  interface TierBroker extends TierUsage {
    id: number;
    url: string;
    suspended: string | null;
    is_read_only: boolean;
    is_starting: boolean;
    overdue_backup: string | null;
    missing_upload: string | null;
    unavailable: string | null;
    waiting: string | null;
    topics: Record<string, TierUsage>;
    failed_reads: number;
    last_error: { time_ms: number; message: string } | null;
  }

  interface Topic {
    name: string;
    partitions: number;
    replication_factor: number;
    internal: boolean;
    health: "healthy" | "under_replicated" | "under_min_isr" | "offline";
    affected_partitions: number;
    size_bytes: number | null;
    records: number | null;
    cleanup_policy: string | null;
    partial: boolean;
    rate: Traffic | null;
  }

  interface DetailedTopic extends Topic {
    rate: Traffic;
  }

  interface TopicDescription {
    name: string;
    id: string | null;
    internal: boolean;
    configs: Record<string, string | null> | null;
    partitions: Partition[];
    remote_size_bytes?: number;
  }

  interface Partition {
    partition: number;
    leader: number | null;
    replicas: number[];
    in_sync: number[];
    start_offset: number | null;
    end_offset: number | null;
    size_bytes: number | null;
    rate: { records_in: number; bytes_in: number; bytes_out: number } | null;
    hot: boolean;
  }

  interface Client {
    principal: string | null;
    client_id: string | null;
    address: string | null;
    software: string | null;
    connections: number;
    new_connections: number;
    bytes_in: number;
    bytes_out: number;
    requests: number;
    errors: number;
    throttle_ms: number;
    exceeded_quota: string | null;
    last_error: { error: string; api: string; time_ms: number } | null;
    quota_entity: { type: "user" | "client-id"; name: string } | null;
  }

  interface Config {
    name: string;
    value: string | null;
    source: "topic" | "broker" | "all_brokers" | "file" | "default" | "group" | "client_metrics" | "other";
    sensitive: boolean;
    read_only: boolean;
    documentation: string | null;
    readable: string | null;
  }

  interface PlannedDeletion {
    partition: number;
    start_offset: number;
    new_start_offset: number;
    end_offset: number;
  }

  interface Backlog {
    pending: number;
    is_upper_bound: boolean;
    next_delivery_ms: number | null;
    lateness_ms: number;
    error: string | null;
  }

  interface Schedule extends Backlog {
    topic: string;
    partition_count: number;
    target: string;
    target_partition_count: number | null;
    partitions: (Backlog & { partition: number })[];
    unavailable_partitions: number[];
  }

  interface PendingRecord {
    partition: number;
    offset: number;
    delivery_ms: number;
    key: Bytes | null;
    is_key_truncated: boolean;
  }

  interface GroupListing {
    group: string;
    type: string | null;
    state: string | null;
    protocol: string;
    lag: number | null;
    leaderless: boolean;
  }

  interface GroupRow extends GroupListing {
    time_lag_ms: number | null;
    members: number | null;
    topics: string[];
    error: string | null;
    causes: LagCause[];
  }

  interface LagCause {
    cause: string;
    problem: boolean;
    partition: string;
    partitions: number;
    message: string;
    steps: { purpose: string; command: string }[];
    idle_ms: number | null;
  }

  interface Consumer extends GroupListing {
    assigned_partitions: number;
  }

  interface Group {
    group: string;
    type: "consumer" | "classic" | "share" | "streams" | null;
    state: string;
    assignor: string;
    members: Member[];
    lag: {
      group: string;
      state: string;
      lag: number | null;
      time_lag_ms: number | null;
      topics: TopicLag[];
      causes?: LagCause[];
    };
    configs: Config[] | null;
  }

  interface Member {
    member: string;
    instance: string | null;
    client_id: string;
    host: string;
    assigned: Record<string, number[]>;
  }

  interface TopicLag {
    topic: string;
    lag: number | null;
    time_lag_ms: number | null;
    partitions: PartitionLag[];
  }

  interface PartitionLag {
    cause?: string;
    partition: number;
    committed_offset: number | null;
    end_offset: number | null;
    lag: number | null;
    time_lag_ms: number | null;
    leaderless: boolean;
    member: string | null;
    members: number;
  }

  interface OffsetChange extends PartitionName {
    committed_offset: number | null;
    new_offset: number;
    end_offset: number | null;
  }

  interface User {
    name: string;
    credentials: { mechanism: string; iterations: number }[];
  }

  interface Acl {
    principal: string;
    allow: boolean;
    operation: string;
    resource: string;
    name: string;
    prefixed: boolean;
    host: string;
  }

  interface AclList extends Counts {
    authorizer: boolean;
    super_users: string[] | null;
    allow_everyone_if_no_acl_found: boolean | null;
    acls: Acl[];
  }

  /** The name for each entity type. Null stands for the default. */
  type Entity = Record<string, string | null>;

  interface Quota {
    entity: Entity;
    values: Record<string, number>;
  }

  interface Transaction {
    may_abort: boolean;
    transactional_id: string;
    state: string;
    producer_id: number;
    producer_epoch: number;
    timeout_ms: number;
    started_ms: number | null;
    partitions: Record<string, number[]>;
  }

  interface HangingTransaction extends PartitionName {
    start_offset: number;
    last_written_ms: number | null;
    producer_id: number;
    producer_epoch: number;
    coordinator_epoch: number;
    transactional_id: null;
  }

  interface Balancer {
    mode: string;
    paused: boolean;
    running: number;
    queued: number;
    blocked: number;
    remaining_bytes: number;
    remaining_ms: number | null;
    moves: Move[];
    drains: Drain[];
    alerts: { code: "outage" | "disk_full"; message: string }[];
    notes: string[];
  }

  interface ReplicaChange extends PartitionName {
    replicas: number[];
    new_replicas: number[];
  }

  interface Move extends ReplicaChange {
    reason: "lost_broker" | "drain" | "requested" | "full_disk" | "rack_repair" | "new_broker" | "external";
    reason_message: string;
    started: boolean;
    blocked: { code: string; broker?: number; limit_percent?: number } | null;
    blocked_message: string | null;
    remaining_bytes: number;
    remaining_ms: number | null;
  }

  interface Drain {
    broker: number;
    replicas: number;
    blocked: number;
    options: { allow_fewer_replicas: boolean; allow_fewer_racks: boolean };
  }

  interface Plan {
    totals: { partitions: number; copied_bytes: number; shrinking: number; targets: number[]; sources: number[] };
    moves: (ReplicaChange & { copied_bytes: number })[];
    blocked: { message: string; partitions: number; example: string }[];
    brokers: BrokerEffect[];
  }

  interface BrokerEffect {
    broker: number;
    replicas_before: number;
    replicas_after: number;
    incoming_bytes: number;
    outgoing_bytes: number;
    total_bytes: number | null;
    used_bytes_before: number | null;
    used_bytes_after: number | null;
  }
}

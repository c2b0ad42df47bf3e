// The responses of the HTTP API that describe the load of brokers, topics and groups.

declare namespace Api {
  type Series =
    keyof Traffic | "produce_p50_ms" | "produce_p99_ms" | "disk_fullest" | "disk_average" | "lag" | "time_lag_ms";
  type History = { time_ms: number[] } & Record<Series, (number | null)[]>;
  type BusyTopic = Traffic & { topic: string };
  type LaggingGroup = { group: string; lag: number; partial: boolean };

  interface Load {
    history: History | null;
    busiest_topics: BusyTopic[];
    lagging_groups: LaggingGroup[];
    unreachable_brokers: number[];
    brokers_without_history: number[];
    brokers_at_limit: number[];
    short_histories: { broker: number; time_ms: number }[];
  }

  interface Producer {
    principal: string | null;
    client_id: string | null;
    address: string | null;
    records_in: number;
    bytes_in: number;
    last_write_ms: number;
  }
}

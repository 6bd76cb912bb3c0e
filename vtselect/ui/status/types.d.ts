/** `/select/ui/status`. */
export interface Status {
  version: string;
  commit: string;
  /** `null` while no node can distinguish new spans from those fetched by repair. */
  spans_per_second: number | null;
  /** Since the process started; `null` if this process does not ingest spans. */
  spans_taken: number | null;
  rejected: { reason: string; spans: number }[];
  /** Insert requests that were rejected as a whole. Their spans are not counted in `rejected`. */
  rejected_requests: import('../shared/types.js').RejectedRequests[];
  queries_running: number;
  queries_refused: number;
  queries_slow: number;
  retention_days: number | null;
  /** Nanoseconds since 1970, `null` where there is no span. `error` says why they are not known. */
  times: { earliest: string | null; latest: string | null; error: string | null };
  /** The trash: partitions (UTC days) that are hidden but not yet deleted. Counts all replicas; `until` is in nanoseconds since 1970. */
  bin: { first_day: string; last_day: string; spans: number; bytes: number; until: string } | null;
  nodes: StoreNode[];
  /** Number of replicas that are missing, and that are on the wrong node. */
  copies_to_make: number;
  copies_to_move: number;
  /** `runbook` is a heading of docs/runbooks.md, or empty. */
  warnings: { text: string; runbook: string }[];
}

export interface StoreNode {
  /** Empty if the store runs in the responding process. */
  name: string;
  zone: string;
  release: string | null;
  commit: string | null;
  is_live: boolean;
  is_in_sync: boolean;
  state: 'active' | 'draining' | 'away';
  store: {
    disk_bytes: number;
    free_bytes: number;
    data_bytes: number;
    spans: number;
    days: number;
    damaged: number;
    is_read_only: boolean;
  } | null;
  days_until_full: number | null;
}

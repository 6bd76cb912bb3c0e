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
  /** Of the selected tenant; `null` while the cluster state is unknown. */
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

/** `/select/ui/senders`. Times are in nanoseconds since 1970. */
export interface Senders {
  now: string;
  /** Problems first. */
  senders: Sender[];
  /** Number of further services. */
  omitted: number;
  /** Latest first. */
  rejected_requests: RejectedExport[];
  /** Which nodes the rejections come from. They are unknown if no node is reporting. */
  rejections: { reporting_nodes: number; silent_nodes: number; is_truncated: boolean };
  /** Why stored spans could not be read. The rows then have only rejections. */
  error: string | null;
}

/** The export requests from one address that were rejected as a whole with the same status. */
export interface RejectedExport {
  address: string;
  /** `null` if the requests did not pass access control. */
  tenant: string | null;
  status: number;
  requests: number;
  last_at: string;
}

export interface Sender {
  /** Empty if the name is missing or unknown. */
  service: string;
  /** The worst problem. */
  state: 'rejected' | 'in_future' | 'missing_parents' | 'clock_offset' | 'quiet' | 'healthy';
  last_span: SpanTime | null;
  future_span: SpanTime | null;
  rejections: { message: string; spans: number; last_at: string }[];
  sampled_traces: number;
  sampled_spans: number;
  missing_parents: { spans: number; trace_id: string; span_id: string } | null;
  /** `nanos` is positive if the clock is ahead of that of the service `reference`. */
  clock_offset: { nanos: number; reference: string; traces: number; trace_id: string } | null;
}

/** Unless the time is exact, the span starts up to five minutes later. */
export interface SpanTime {
  start: string;
  is_exact: boolean;
}

/** One URL in the response of `/select/federation`. */
export interface MemberStatus {
  name: string;
  url: string;
  role: 'member' | 'archive';
  is_up: boolean;
  error: string | null;
  from: string | null;
  until: string | null;
}

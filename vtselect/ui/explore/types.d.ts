// Server responses used by Explore.

/** A trace of `/select/logsql/traces`. Times are nanoseconds since 1970, as strings. */
export interface ListedTrace {
  trace_id: string;
  start: string;
  end: string;
  rank: string;
  root: { service: string; name: string } | null;
  spans: number;
  failed: number;
  orphans: number;
  services: { name: string; spans: number; failed: number }[];
  match: {
    span_id: string;
    service: string;
    name: string;
    start: string;
    duration: number;
    spans: number;
    columns: Record<string, string>;
  } | null;
}

/** An attribute or label of the Tempo API, whose JSON omits empty values. */
export interface TempoAttribute {
  key: string;
  value?: Record<string, unknown>;
}

/** A trace of `/select/tempo/api/search`. */
export interface TempoTrace {
  traceID: string;
  rootServiceName?: string;
  rootTraceName?: string;
  startTimeUnixNano?: string;
  durationMs?: number;
  rank?: string;
  spanSets?: TempoSpanSet[];
  serviceStats?: Record<string, { spanCount?: number; errorCount?: number }>;
}

export interface TempoSpanSet {
  spans?: { spanID: string; name?: string; startTimeUnixNano?: string; durationNanos?: string; attributes?: TempoAttribute[] }[];
  matched?: number;
  attributes?: TempoAttribute[];
}

/** A series of `/select/tempo/api/metrics/query_range`. */
export interface TempoSeries {
  labels?: TempoAttribute[];
  samples?: { timestampMs: string; value?: number | string }[];
}

/** `/select/logsql/differences`. */
export interface Differences {
  selected: number;
  rest: number;
  /** The spans that were compared, if the counts of values are estimates. */
  sample?: { selected: number; rest: number };
  fields: DifferingField[];
}

export interface DifferingField {
  name: string;
  /** Number of distinct values; `null` if there are too many to count. */
  values: number | null;
  /** True if no value is frequent, as with IDs. */
  spread: boolean;
  top: { value: string; selected: number; rest: number; difference: number }[];
}

/** A count and the total that it is part of. */
export interface Share {
  hits: number;
  all: number;
}

export interface Operation {
  service: string;
  /** `null` for all names together. */
  name: string | null;
  request: boolean;
}

export interface Example {
  trace_id: string;
  span_id: string;
}

/** `/select/logsql/findings`. */
export interface FindingsResponse {
  findings: Finding[];
  more: number;
  from: string;
  judged: number;
  unknown: number;
  lacks_waits: boolean;
  lacks_call_graph: boolean;
  sampled: boolean;
}

export interface Finding {
  /** One sentence without the time. Empty in `evidence`. */
  summary: string;
  operation: Operation;
  symptom:
    | 'failing'
    | 'refused'
    | 'slower'
    | 'repeated'
    | 'waiting'
    | 'slow_inbound'
    | 'slow_outbound'
    | 'slow_self_time'
    | 'missing_calls'
    | 'unconsumed'
    | 'unreported'
    | 'no_spans';
  suspect: string;
  within: { field: string; value: string } | null;
  since: string;
  until: string | null;
  /** A fraction, nanoseconds or a call count, depending on the symptom. */
  now: number;
  usual: number;
  border: number;
  affected: Share;
  sure: boolean;
  peer: string | null;
  message: string | null;
  statement: string | null;
  repeats: { operation: Operation; now: number; usual: number } | null;
  values: { field: string; values: string[]; affected: Share; others: Share }[];
  victims: Operation[];
  missing_calls: { name: string; peer: string | null }[];
  evidence: Finding[];
  /** Added by the UI: see `fetchLoadGrowth`. */
  loadGrowth?: number | null;
  example: Example | null;
}

/** `/select/logsql/trace_differences`. */
export interface TraceDifferences {
  selected: number;
  rest: number;
  values: { service: string; also: number; of: { field: string; value: string }; selected: Share; rest: Share }[];
}

/** `/select/logsql/time_goes`. Times are nanoseconds per trace. */
export interface TimeBreakdown {
  traces: number;
  too_large: number;
  usual_traces: number;
  usual_before: boolean;
  time: number;
  operations: { service: string; name: string; now: PerTrace; usual: PerTrace }[];
}

export interface PerTrace {
  time: number;
  calls: number;
  traces: number;
}

/** `/select/logsql/errors`. */
export interface ErrorsResponse {
  kinds: {
    operation: Operation;
    kind: number;
    exception: string;
    message: string;
    /** `derived:error` with `<N>` for its numbers. */
    pattern: string;
    varies: boolean;
    spans: number;
    first: string;
    last: string;
    new: boolean;
    steps: number[];
    example: Example | null;
  }[];
  all_kinds: number;
  spans: number;
  succeeded: Share;
}

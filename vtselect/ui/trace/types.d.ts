// Types shared by the trace modules.

/**
 * The spans of a trace in columns. A span is an index into these arrays, which are sorted by start. Times are in nanoseconds; span times
 * are relative to `origin`.
 */
export interface Trace {
  traceId: string;
  /** Nanoseconds since 1970. */
  origin: bigint;
  count: number;
  id: string[];
  /** Index of the parent, or `NO_PARENT`, or `MISSING_PARENT` if the parent is not stored. */
  parent: Int32Array;
  start: Float64Array;
  duration: Float64Array;
  kind: Uint8Array;
  /** As the sender set it. */
  status: Uint8Array;
  /** 1 where the server's outcome is a failure. */
  failed: Uint8Array;
  /** Indexes into the string tables `names`, `services` and `attributes`. */
  name: Uint32Array;
  service: Uint32Array;
  /** -1 where the span has none. */
  attribute: Int32Array;
  names: string[];
  services: string[];
  attributes: string[];
  /** The traces in the timeline, the main one first. `of` gives the index of each span's trace. */
  traces: { traceId: string; origin: bigint }[];
  of: Uint8Array;
  /** Clock skew correction: how much later a span is shown than reported. */
  moved: Float64Array;
  /** Self time: the duration that children do not cover. */
  self: Float64Array;
  /** Whether the span or a descendant is on the critical path, and the span's own time on it. */
  on: Uint8Array;
  critical: Float64Array;
  /** Index into `groups`, or -1. */
  group: Int32Array;
  groups: RepeatedCalls[];
  /** The main root span, which represents the trace. */
  root: number;
  /** The span in which the failure originated, or -1. */
  firstFailure: number;
  /** End of the request if long queue waits follow it, otherwise 0. */
  requestEnd: number;
  clocks: { service: string; spans: number; by: number }[];
  /** The analysis of the trace without a baseline. */
  localAnalysis: TraceAnalysis;
}

/** A stable reference to a span, whose index changes while the trace is arriving. */
export interface SpanRef {
  id: string;
  kind: number;
}

/** The server's analysis of a trace. */
export interface TraceAnalysis {
  causes: (Omit<Cause, 'span' | 'group'> & { span: SpanRef })[];
  waits: (Omit<QueueWait, 'span'> & { span: SpanRef })[];
}

/** A suspect span and the reason. */
export interface Cause {
  span: number;
  reason: 'slow' | 'repeated' | 'repeated as usual' | 'waited' | 'failed';
  /** The baseline: nanoseconds, or a count for repeated calls. */
  usual: number | null;
  /** True if the failure or refusal also originated in this span. */
  failed: boolean;
  /** The error of that failure, if the span recorded one. */
  error?: string | null;
  /** The derived operation, such as the statement, if it differs from the span's name. */
  operation?: string | null;
  /** Where the span ran, and the peer of a call that no span has answered. An alert can name either as its suspect. */
  host?: string | null;
  silent_peer?: string | null;
  /** Added by the UI if such failures are routine: the share of these calls that failed in the preceding hour. */
  usualFailureRate?: number;
  group?: CallGroup | undefined;
}

/** How long a message waited in a queue. */
export interface QueueWait {
  /** The consumer span or, with `sent`, the producer of a message consumed in another trace. */
  span: number;
  sent: boolean;
  waited: number;
  usual: number | null;
  /** Service and name of the consumer. */
  service: string;
  name: string;
  /** The other end, where a link leads to it. */
  other: { trace_id: string; span_id: string } | null;
}

/** The wire format of a trace. */
export interface Outline {
  trace_id: string;
  start: string;
  spans: {
    id: string[];
    parent: number[];
    start: number[];
    duration: number[];
    kind: number[];
    status: number[];
    /** Missing until the server has analyzed a file. */
    failed?: number[];
    name: number[];
    service: number[];
    attribute?: number[];
    /** Time covered by children. */
    covered?: number[];
    /** The part of the duration that is not the span's own critical path time; -1 for spans off the path. */
    passed?: number[];
    group?: number[];
    moved?: number[];
  };
  groups?: RepeatedCalls[];
  explained?: TraceAnalysis & { root: number; first_failure: number | null; request_end: number | null; clocks: Trace['clocks'] };
  names: string[];
  services: string[];
  attributes?: string[];
  /** Only for a file: its spans with an exception or a status message. Equal exceptions have the same number. */
  errors?: { span: number; exception: number | null; has_status_message: boolean; text: string }[];
  /** Only for a file: its spans, grouped by the attributes that decide their outcome. */
  outcome_inputs?: { spans: number[]; attributes: Record<string, string> }[];
}

/** The parent-child structure of the spans. */
export interface Tree {
  /** Children of span `i` are `children[first[i]]` up to `children[first[i + 1]]`, in order of start. */
  first: Int32Array;
  children: Int32Array;
  roots: Int32Array;
  /** All spans, each before its children. */
  order: Int32Array;
  depth: Int32Array;
  /** Number of descendants of each span, and of failed ones. */
  below: Int32Array;
  failedBelow: Int32Array;
}

/** Five or more calls under one parent that are equal or differ only in numbers, which `<N>` then replaces. */
export interface RepeatedCalls {
  service: string;
  name: string;
  /** The derived operation, such as the statement, if it differs from the name. */
  operation?: string;
  total: number;
  shortest: number;
  longest: number;
  failed: number;
  /** True if the calls ran sequentially. */
  in_turn: boolean;
}

/** Repeated calls with their position in the tree. */
export interface CallGroup extends RepeatedCalls {
  parent: number;
  members: number[];
  /** Number of descendants of the calls, and of failed ones. */
  below: number;
  failedBelow: number;
  end: number;
  /** The most calls that ran at once. */
  concurrency: number;
  /** The services that received the calls. */
  callees: string[];
}

/** What a timeline row shows of a span beyond the outline. */
export interface SpanAnnotation {
  id: string;
  /** Nanoseconds since 1970. */
  start: bigint;
  /** `at`: nanoseconds since the span's start. */
  events: { name: string; at: number }[];
  /** The type and message of its last exception, or ''. */
  exception: string;
  /** The name of a gRPC status other than OK, or ''. */
  grpcStatus: string;
}

/** A value as a string, with its original type. */
export interface Attribute {
  key: string;
  value: string;
  type: string;
}

/** All data of a span. */
export interface SpanDetails {
  id: string;
  message: string;
  /** Nanoseconds since 1970. */
  start: bigint;
  attributes: Attribute[];
  resource: Attribute[];
  /** Its name and version come first. */
  scope: Attribute[];
  /** `at`: nanoseconds since the span's start. */
  events: { name: string; at: number; attributes: Attribute[] }[];
  links: { traceId: string; spanId: string; attributes: Attribute[] }[];
  state: string;
  /** Data dropped by the sender's limits, such as `3 attributes`. */
  dropped: string[];
}

/** The result of a search in one trace. */
export interface FoundSpans {
  spans: SpanRef[];
  /** True if some spans could not be searched. */
  partial: boolean;
}

/** Where a trace comes from: the server, or a file that was dropped on a page. */
export interface TraceSource {
  fromFile: boolean;
  /** LogsQL name of the attribute that rows show; '' for the default. */
  attribute: string;
  /** `trace` is null if it was not found. */
  outline(signal: AbortSignal): Promise<{ trace: Trace | null; partial: boolean; truncation?: string }>;
  spans(ids: string[], signal: AbortSignal): Promise<SpanDetails[]>;
  /** The spans that match a LogsQL filter. */
  find(query: string, signal: AbortSignal): Promise<FoundSpans>;
  findWithEvents(signal: AbortSignal): Promise<FoundSpans>;
  /** May omit spans that have nothing to show. */
  annotations(ids: string[], signal: AbortSignal): Promise<SpanAnnotation[]>;
}

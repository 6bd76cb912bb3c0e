// What the modules of a trace hand to each other.

/**
 * The spans of a trace by column. A span is its place in these lists, which are in order of start. Times are
 * nanoseconds; those of spans count from `origin`.
 */
export interface Trace {
  traceId: string;
  /** Nanoseconds since 1970. */
  origin: bigint;
  count: number;
  id: string[];
  /** The parent's place, or `ROOT`, or `LOST` for a parent that is not stored. */
  parent: Int32Array;
  start: Float64Array;
  duration: Float64Array;
  kind: Uint8Array;
  status: Uint8Array;
  /** Codes, whose texts are in `names`, `services` and `attributes`. */
  name: Uint32Array;
  service: Uint32Array;
  /** -1 where the span has none. */
  attribute: Int32Array;
  names: string[];
  services: string[];
  attributes: string[];
  /** The traces that were laid into the timeline; `of` says which of them a span is from. The first is the page's own. */
  traces: { traceId: string; origin: bigint }[];
  of: Uint8Array;
  /** How much later a span is shown than its sender said, whose clock is wrong. */
  moved: Float64Array;
  /** Its duration without the time that its children cover. */
  self: Float64Array;
  /** Whether its time, or that of one below it, is on the critical path; and how much of its own. */
  on: Uint8Array;
  critical: Float64Array;
  /** Its place in `groups`, or -1. */
  group: Int32Array;
  groups: Repeats[];
  /** The span that a person means by "the trace". */
  root: number;
  /** The failure that began it, or -1. */
  firstFailure: number;
  /** When the request was done, if long waits in queues follow; else 0. */
  requestEnd: number;
  clocks: { service: string; spans: number; by: number }[];
  /** What the trace says without others to compare it with. */
  alone: Judgement;
}

/** A span as the server names it: its place changes while a trace arrives. */
export interface Named {
  id: string;
  kind: number;
}

/** What the server says of a trace. */
export interface Judgement {
  causes: (Omit<Cause, 'span' | 'group'> & { span: Named })[];
  waits: (Omit<Wait, 'span'> & { span: Named })[];
}

/** One span, with what speaks against it. */
export interface Cause {
  span: number;
  reason: 'slow' | 'repeated' | 'repeated as usual' | 'waited' | 'failed';
  /** Nanoseconds or, of repeated calls, their number. */
  usual: number | null;
  /** Whether it is also the failure that began it. */
  failed: boolean;
  group?: Group | undefined;
}

/** How long a message waited in a queue. */
export interface Wait {
  /** The consumer or, with `sent`, the producer of one in another trace. */
  span: number;
  sent: boolean;
  waited: number;
  usual: number | null;
  /** Of the consumer. */
  service: string;
  name: string;
  /** The other end, where a link leads to it. */
  other: { trace_id: string; span_id: string } | null;
}

/** The form in which the server sends a trace. */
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
    name: number[];
    service: number[];
    attribute?: number[];
    /** By its children. */
    covered?: number[];
    /** Of its duration, what is not its own on the critical path; -1 for spans that are not on it. */
    passed?: number[];
    group?: number[];
    moved?: number[];
  };
  groups?: Repeats[];
  explained?: Judgement & { root: number; first_failure: number | null; request_end: number | null; clocks: Trace['clocks'] };
  names: string[];
  services: string[];
  attributes?: string[];
}

/** Who is below whom. */
export interface Tree {
  /** Children of span `i` are `children[first[i]]` up to `children[first[i + 1]]`, in order of start. */
  first: Int32Array;
  children: Int32Array;
  roots: Int32Array;
  /** All spans, each before its children. */
  order: Int32Array;
  depth: Int32Array;
  /** Numbers of spans below each one, and of failed ones among them. */
  below: Int32Array;
  failedBelow: Int32Array;
}

/** Five or more calls under one parent that are equal, or differ only in numbers: then `<N>` stands for these. */
export interface Repeats {
  service: string;
  name: string;
  total: number;
  shortest: number;
  longest: number;
  failed: number;
  /** Whether each call waited for the one before. */
  in_turn: boolean;
}

/** The same with its place in the tree. */
export interface Group extends Repeats {
  parent: number;
  members: number[];
  /** Spans below the calls, and failed ones among them. */
  below: number;
  failedBelow: number;
  end: number;
}

/** A value as text, with the type that it had. */
export interface Attribute {
  key: string;
  value: string;
  type: string;
}

/** A span with all that it has. */
export interface Full {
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
  /** What was dropped by the sender's limits, such as `3 attributes`. */
  dropped: string[];
}

/** Where a trace comes from: the server, or a file that was dropped on a page. */
export interface Source {
  fromFile: boolean;
  /** What rows show of their spans, as LogsQL names it; '' for what tells most. */
  attribute: string;
  /** Nothing where the trace is not known. */
  outline(signal: AbortSignal): Promise<{ trace: Trace | null; partial: boolean }>;
  spans(ids: string[], signal: AbortSignal): Promise<Full[]>;
}

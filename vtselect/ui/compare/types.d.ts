// What the server says of two traces, or of one and the usual ones. Times are nanoseconds.

/** What one side knows of a step. */
export interface Side {
  calls: number;
  /** Of all calls; `own` is without the time that children cover. */
  time: number;
  own: number;
  /** An example: the longest call. */
  trace: string | null;
  span: string | null;
}

export interface Step {
  service: string;
  name: string;
  /** Not the operation, but how long its messages waited before it. */
  wait: boolean;
  /** The place of another step. */
  parent: number | null;
  a: Side;
  b: Side;
}

/** A trace by its root. */
export interface Head {
  trace_id: string;
  start: string;
  service: string;
  name: string;
  duration: number;
  spans: number;
}

/** An attribute of a step's span, or of its resource, that differs. */
export interface Value {
  step: number;
  key: string;
  of_resource: boolean;
  a: string | null;
  b: string | null;
  /** So many of the other `traces` have `b`. */
  agreeing: number;
  traces: number;
  more_services: number;
  /** Its service has a step that makes much of the difference. */
  near: boolean;
}

export interface Comparison {
  a: Head;
  /** Of the usual ones, that in the middle. */
  b: Head;
  others: number;
  /** Each before its children. */
  steps: Step[];
  by_difference: number[];
  values: Value[];
  steps_with_values: number;
}

/** What the tables have in common. */
export interface How {
  names: { a: string; b: string };
  colours: Map<string, number>;
  usual: boolean;
}

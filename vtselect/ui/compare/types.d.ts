// The server's comparison of two traces, or of a trace and its baseline. Times are in nanoseconds.

/** Statistics of a step on one side of the comparison. */
export interface StepStats {
  calls: number;
  /** Total over all calls. `own` is the self time, which excludes time covered by children. */
  time: number;
  own: number;
  /** An example: the longest call. */
  trace: string | null;
  span: string | null;
  /** Number of failed calls, and one of them. */
  failed: number;
  failed_trace: string | null;
  failed_span: string | null;
}

export interface Step {
  service: string;
  name: string;
  /** True if the step is the queue wait before the operation, not the operation itself. */
  wait: boolean;
  /** Index of the parent step. */
  parent: number | null;
  a: StepStats;
  b: StepStats;
}

/** Summary of a trace, named after its root span. */
export interface TraceSummary {
  trace_id: string;
  start: string;
  service: string;
  name: string;
  duration: number;
  spans: number;
}

/** An attribute of a step's span, or of its resource, that differs. */
export interface AttributeDifference {
  step: number;
  key: string;
  of_resource: boolean;
  a: string | null;
  b: string | null;
  /** Number of the baseline `traces` that have the value `b`. */
  agreeing: number;
  traces: number;
  more_services: number;
  /** True if its service has a step that accounts for much of the difference. */
  near: boolean;
}

export interface Comparison {
  a: TraceSummary;
  /** For a baseline, the median trace. */
  b: TraceSummary;
  others: number;
  /** Parents come before their children. */
  steps: Step[];
  by_difference: number[];
  values: AttributeDifference[];
  steps_with_values: number;
}

/** Options shared by the tables. */
export interface CompareOptions {
  names: { a: string; b: string };
  colors: Map<string, number>;
  usual: boolean;
}

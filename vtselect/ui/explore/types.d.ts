// Forms of the server's answers that Explore reads.

/** A trace of `/select/logsql/traces`. Times are nanoseconds since 1970 as texts. */
export interface ListedTrace {
  trace_id: string;
  start: string;
  end: string;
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

/** `/select/logsql/differences`. */
export interface Differences {
  selected: number;
  rest: number;
  fields: DifferingField[];
}

export interface DifferingField {
  name: string;
  /** How many values there are; `null` if too many to be counted. */
  values: number | null;
  /** No value is frequent: ids, say. */
  spread: boolean;
  top: { value: string; selected: number; rest: number; difference: number }[];
}

// The answer of `/select/usage`.

export interface Figures {
  bytes: number;
  monthly_cost: number | null;
  /** Null where keys are asked for, as are the next two. */
  spans: number | null;
  spans_in_log: number | null;
  query_cpu_seconds: number | null;
  steps?: { bytes: number[] };
}

export interface Row extends Figures {
  value: string;
  /** Of an attribute's key. */
  level?: string;
  /** Of a tenant. */
  name?: string;
}

export interface Disk {
  bytes: number;
  monthly_cost: number | null;
  parts: { part: string; bytes: number; monthly_cost: number | null }[];
}

export interface Report {
  by: string;
  /** When each step begins, in seconds. */
  times: number[];
  price: { gigabyte_month: number; currency: string } | null;
  total: Figures;
  rows: Row[];
  others: (Figures & { rows: number }) | null;
  disk: Disk | null;
  partial: boolean;
}

/** Bytes over time. */
export interface Course {
  /** When the first step begins, and how long each is, in seconds. */
  start: number;
  step: number;
  total: number[];
  rows: { row: Row; bytes: number[] }[];
}

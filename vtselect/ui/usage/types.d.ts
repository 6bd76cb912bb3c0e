// The response of `/select/usage`.

export interface UsageFigures {
  bytes: number;
  monthly_cost: number | null;
  /** Null when grouping by attribute key, as are the next two. */
  spans: number | null;
  spans_in_log: number | null;
  query_cpu_seconds: number | null;
  steps?: { bytes: number[] };
}

export interface Row extends UsageFigures {
  value: string;
  /** Set for attribute keys. */
  level?: string;
  /** Set for tenants. */
  name?: string;
}

export interface Disk {
  bytes: number;
  monthly_cost: number | null;
  parts: { part: string; bytes: number; monthly_cost: number | null }[];
}

export interface UsageReport {
  by: string;
  /** When each step begins, in seconds. */
  times: number[];
  price: { gigabyte_month: number; currency: string } | null;
  total: UsageFigures;
  rows: Row[];
  others: (UsageFigures & { rows: number }) | null;
  disk: Disk | null;
  partial: boolean;
}

/** Bytes over time. */
export interface UsageSeries {
  /** Start of the first step and the step length, in seconds. */
  start: number;
  step: number;
  total: number[];
  rows: { row: Row; bytes: number[] }[];
}

// The answer to `/select/retention`.

export type KeptAs = 'whole' | 'thinned' | 'bucket' | 'thinned_in_bucket';

export interface Size {
  spans: number;
  disk_bytes: number;
  bucket_bytes: number;
  /** `null` without the prices */
  monthly_cost: number | null;
}

export interface Day extends Size {
  day: string;
  kept: KeptAs;
  one_in: number | null;
  spans_before: number | null;
  /** In seconds since 1970 */
  undo_until: number | null;
  note: string | null;
}

export interface Overview {
  rules: { names: string[]; full_days: number; one_in: number; text: string } | null;
  closed_before: string | null;
  bucket: { url: string; after_days: number } | null;
  currency: string;
  kinds: (Size & { kept: KeptAs; days: number })[];
  total: Size;
  days: Day[];
  warnings: { text: string; runbook: string }[];
  silent: string[];
}

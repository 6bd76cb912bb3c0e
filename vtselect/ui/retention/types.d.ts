// The response of `/select/retention`.

export type StorageState = 'whole' | 'thinned' | 'bucket' | 'thinned_in_bucket';

export interface StorageUsage {
  spans: number;
  disk_bytes: number;
  bucket_bytes: number;
  /** `null` if no prices are configured */
  monthly_cost: number | null;
}

export interface DailyPartition extends StorageUsage {
  day: string;
  kept: StorageState;
  one_in: number | null;
  spans_before: number | null;
  /** In seconds since 1970 */
  undo_until: number | null;
  note: string | null;
}

export interface RetentionOverview {
  rules: { names: string[]; full_days: number; one_in: number; text: string } | null;
  closed_before: string | null;
  bucket: { url: string; after_days: number } | null;
  currency: string;
  kinds: (StorageUsage & { kept: StorageState; days: number })[];
  total: StorageUsage;
  days: DailyPartition[];
  warnings: { text: string; runbook: string }[];
  silent: string[];
}

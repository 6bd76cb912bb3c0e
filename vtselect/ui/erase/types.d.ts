import type { TimeRange } from '../shared/time.js';

/** The data that a page shows and offers to erase. */
export type EraseTarget =
  | { trace: string }
  | {
      /** LogsQL */
      filter: string;
      /** What Explore adds to the filter, besides the time range */
      limits: EraseLimit[];
      range: TimeRange;
    };

/** A restriction that the user may lift. Its checkbox reads "`lifted`, not only `name`". */
export interface EraseLimit {
  name: string;
  lifted: string;
  /** LogsQL */
  filter: string;
}

/** What the user has chosen to erase. The count, the confirmation and the request all use the same one. */
export interface EraseChoice {
  params: EraseParams;
  /** Names of the restrictions that apply, including the time range */
  limits: string[];
  /** Set if the user has narrowed an earlier choice to one value */
  narrowed?: { from: EraseChoice; count: number };
}

export interface MatchedValue {
  field: string;
  value: string;
  spans: number;
  /** The text around `value`, if that is only a part of a long text */
  excerpt?: string;
}

export interface MatchedValues {
  values: MatchedValue[];
  truncated: boolean;
  left_out?: string[];
}

/** Parameters of a count request. The erasure request repeats them. */
export type EraseParams = Record<string, string>;

export interface Snapshot {
  node: string;
  name: string;
}

/** The matches in one mirror of a federation member. `count` is null if it could not be searched */
export interface MemberMatches {
  name: string;
  url: string | null;
  tenant: string;
  count: number | null;
  error: string | null;
  commands: string[];
}

interface ErasureCounts {
  what: 'traces' | 'spans' | 'attribute';
  /** Number of traces if whole traces are erased, otherwise of spans */
  count: number;
  /** Size of the erasure list, which also has the ids that this deployment does not store */
  entries?: number;
  traces: number;
  spans: number;
  first_day: string | null;
  last_day: string | null;
  snapshots: Snapshot[];
  backups?: { name: string; stays_erased: boolean }[];
  backup_warnings?: string[];
  /** Matches in the archive, if there is one. `count` is null if it could not be queried */
  archive?: { count: number | null; error: string | null; command: string | null };
  uncovered_members?: string[];
  members?: MemberMatches[];
  search_warnings?: string[];
}

export interface ErasureEstimate extends ErasureCounts {
  examples: string[];
  matched: MatchedValues;
  /** Hash of the matches */
  list: string;
  away: string[];
  /** URL of the bucket, if some partitions are in object storage */
  bucket?: string;
}

export interface Erasure extends ErasureCounts {
  number: number;
  state: 'erasing' | 'done';
  key: string | null;
  nodes: { node: string; state: 'done' | 'erasing' | 'away'; blocks_done: number; blocks: number; error: string | null }[];
}

import type { TimeRange } from '../shared/time.js';

/** The data that a page shows and offers to erase. */
export type EraseTarget =
  | { trace: string }
  | {
      /** LogsQL */
      filter: string;
      /** Name and filter of the span type, if the page counts only some spans */
      among: { name: string; filter: string } | null;
      range: TimeRange;
    };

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

import type { Range } from '../shared/time.js';

/** What a page shows, and so offers to erase. */
export type Subject =
  | { trace: string }
  | {
      /** LogsQL */
      filter: string;
      /** Where the page counts some spans only: what it calls them, and their filter */
      among: { name: string; filter: string } | null;
      range: Range;
    };

/** The parameters of a count, which its order repeats. */
export type Wish = Record<string, string>;

export interface Snapshot {
  node: string;
  name: string;
}

interface Numbers {
  what: 'traces' | 'spans' | 'attribute';
  /** Traces where whole ones are erased, otherwise spans */
  count: number;
  traces: number;
  spans: number;
  first_day: string | null;
  last_day: string | null;
  snapshots: Snapshot[];
}

export interface Counted extends Numbers {
  examples: string[];
  /** A hash of what was found */
  list: string;
  away: string[];
  /** Its address, if some of the days are there */
  bucket?: string;
}

export interface Erasure extends Numbers {
  number: number;
  state: 'erasing' | 'done';
  key: string | null;
  nodes: { node: string; state: 'done' | 'erasing' | 'away'; blocks_done: number; blocks: number; error: string | null }[];
}

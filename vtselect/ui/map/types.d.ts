// What the modules of the map hand to each other.

/** Times are nanoseconds. */
export interface Numbers {
  calls: number;
  failed: number;
  p50: number;
  p95: number;
  /** How long messages waited in their queue. */
  wait_p50?: number;
  wait_p95?: number;
}

/** Calls from one service to another in the time that is shown. */
export interface Call extends Numbers {
  caller: string;
  callee: string;
  /** `database` and `to_outside` have no spans of the callee, `from_outside` none of the caller. */
  connection: 'direct' | 'messaging' | 'database' | 'from_outside' | 'to_outside';
  /** Those that the callee did not record, although it records others. */
  unanswered?: { calls: number; address: string };
  /** In the time of the same length before. */
  before: Numbers | null;
}

/** What a box stands for. */
export interface Node {
  /** Differs from the name where a service has several boxes. */
  id: string;
  name: string;
  /** `more` are the least used of a level. */
  kind: 'service' | 'group' | 'more';
  /** Of a group, or of `more`. */
  members: string[];
  /** It has its place further left, and stands here as the end of calls that go back. */
  isRepeated: boolean;
  /** Those of callers of the service in the middle are below 0. */
  level: number;
}

/** The calls between two boxes. */
export interface Edge {
  from: string;
  to: string;
  /** Of the pair of services that does worst. */
  call: Call;
  /** How many pairs there are, and their calls and failures together. */
  pairs: number;
  calls: number;
  failed: number;
}

export interface Graph {
  nodes: Map<string, Node>;
  edges: Edge[];
  /** There are so many edges that only those that are slow or fail have numbers. */
  isDense: boolean;
  /** How many edges that go back are left out for that reason. */
  leftOut: number;
}

/** Something that takes room in a column. `y` is its middle. */
export interface Place {
  column: number;
  y: number;
  height: number;
}

export interface Box extends Node, Place {}

/** An edge at its place. */
export interface Line {
  edge: Edge;
  from: Box;
  to: Box;
  fromY: number;
  toY: number;
  /** Where it passes the columns between its ends. */
  via: Place[];
  /** At which end its numbers stand. */
  numbers: 'from' | 'to' | null;
}

export interface Layout {
  boxes: Box[];
  lines: Line[];
  height: number;
}

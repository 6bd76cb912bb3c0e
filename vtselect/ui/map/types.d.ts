// Types shared by the map modules.

/** Times are nanoseconds. */
export interface CallStats {
  calls: number;
  failed: number;
  /** Failed calls with a 4xx response that the callee did not count as failed. */
  client_errors?: number;
  p50: number;
  p95: number;
  /** How long the caller waited. Only for direct calls, whose `p50` and `p95` are measured by the callee. */
  client_p50?: number;
  client_p95?: number;
  /** How long messages waited in their queue. */
  wait_p50?: number;
  wait_p95?: number;
}

/** Calls from one service to another in the time range. */
export interface Call extends CallStats {
  caller: string;
  callee: string;
  /** `database` and `to_outside` have no spans of the callee, `from_outside` none of the caller. */
  connection: 'direct' | 'messaging' | 'database' | 'from_outside' | 'to_outside';
  /** Calls that the callee did not record, although it records others. */
  unanswered?: { calls: number; address: string };
  /** The spans of one side are not all in the selected environment. */
  crosses_environments?: boolean;
  /** For the preceding period of the same length. */
  before: CallStats | null;
}

/** The data behind a box. */
export interface GraphNode {
  /** Differs from the name where a service has several boxes. */
  id: string;
  name: string;
  /** `more` merges the least used services of a level. */
  kind: 'service' | 'group' | 'more';
  /** Of a group, or of `more`. */
  members: string[];
  /** True for a duplicate of a node further left, which serves as the target of back edges. */
  isRepeated: boolean;
  /** Negative for callers of the center service. */
  level: number;
}

/** The calls between two boxes. */
export interface Edge {
  from: string;
  to: string;
  /** The worst pair of services. */
  call: Call;
  /** Number of pairs, followed by their total calls and failures. */
  pairs: number;
  calls: number;
  failed: number;
}

export interface Graph {
  nodes: Map<string, GraphNode>;
  edges: Edge[];
  /** True if there are so many edges that only slow or failing ones show numbers. */
  isDense: boolean;
  /** Number of back edges omitted because the graph is dense. */
  leftOut: number;
}

/** An item that occupies space in a column. `y` is its center. */
export interface LayoutItem {
  column: number;
  y: number;
  height: number;
}

export interface Box extends GraphNode, LayoutItem {}

/** A positioned edge. */
export interface Line {
  edge: Edge;
  from: Box;
  to: Box;
  fromY: number;
  toY: number;
  /** The points where it crosses the columns between its ends. */
  via: LayoutItem[];
  /** The end at which its numbers are shown. */
  numbers: 'from' | 'to' | null;
}

export interface Layout {
  boxes: Box[];
  lines: Line[];
  height: number;
}

// The answer of `/select/ui/conversation`. Durations are nanoseconds.

export interface Transcript {
  currency: string;
  usage: Usage;
  turns: Turn[];
  entries: Entry[];
  /** Where the conversation has earlier turns than these: the time up to which they are. */
  earlierUntil: string | null;
  partial: boolean;
  /** Whether it was asked for with them. */
  hasMessages: boolean;
}

/** Null where none was sent. `input` includes `cached` and `written`, and `output` includes `reasoning`. */
export interface Tokens {
  input: number | null;
  cached: number | null;
  written: number | null;
  output: number | null;
  reasoning: number | null;
}

export interface Usage {
  modelCalls: number;
  /** Calls whose cost `cost` lacks. */
  unpricedCalls: number;
  toolCalls: number;
  failedToolCalls: number;
  tokens: Tokens;
  cost: number | null;
}

/** One trace. */
export interface Turn {
  traceId: string;
  /** Nanoseconds since 1970. */
  start: string;
  duration: number;
  service: string;
  name: string;
  failed: boolean;
  usage: Usage;
  conversations: string[];
  /** Entries that the answer had no room for. */
  leftOut: number;
}

export type Entry = Agent | Message | ModelCall | ToolCall | Failure;

interface Placed {
  turn: number;
  span: string;
  /** The entry of the tool during which it happened. */
  within?: number;
  /** It is known only as the history that a call brings along. */
  earlier?: true;
}

export interface Agent extends Placed {
  kind: 'agent';
  name: string;
}

export interface Message extends Placed {
  kind: 'text' | 'reasoning' | 'attachment';
  speaker: 'system' | 'user' | 'assistant' | 'tool';
  said: Excerpt;
}

export interface ModelCall extends Placed {
  kind: 'call';
  operation: string | null;
  model: string | null;
  agent: string | null;
  tokens: Tokens;
  cost: number | null;
  duration: number;
  firstTokenSeconds: number | null;
  /** Parts of its input that stand further up. */
  repeated: number;
  hasContent: boolean;
  isCut: boolean;
  finishReason: string | null;
  /** Empty where it failed without saying why. */
  failure: string | null;
}

export interface ToolCall extends Placed {
  kind: 'tool';
  name: string;
  arguments: Excerpt | null;
  result: Excerpt | null;
  /** What the model was given, if that is not the result. */
  told: Excerpt | null;
  resultIsAnswer: boolean;
  /** Null where it has no span of its own. */
  duration: number | null;
  failure: string | null;
  spans: SpanBehind[];
  moreSpans: number;
  /** The span with which its failure began. */
  cause: SpanBehind | null;
}

export interface Failure extends Placed {
  kind: 'failure';
  failure: string;
}

export interface SpanBehind {
  span: string;
  service: string;
  name: string;
  remark: string | null;
  duration: number;
  failed: boolean;
  depth: number;
}

/** A text, or its beginning and how to ask for all of it. */
export interface Excerpt {
  text: string;
  whole?: { traceId: string; spanId: string; hash: string; bytes: number };
}

/** What entries are drawn with. */
export interface Setting {
  currency: string;
  /** The address of a span of the turn. `alone`: in the timeline, with only what is below it. */
  href(span: string, alone?: boolean): string;
  signal: AbortSignal;
}

/** Markdown as it is read: a text, or an element of a few harmless kinds. */
export type Prose = string | ProseElement;

export interface ProseElement {
  tag: 'p' | 'b' | 'em' | 's' | 'code' | 'pre' | 'a' | 'ul' | 'ol' | 'li' | 'blockquote' | 'hr' | 'table' | 'tr' | 'th' | 'td';
  props?: Record<string, string | number>;
  children: Prose[];
}

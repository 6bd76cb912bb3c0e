// Forms of data that several modules share.

/** What a page is opened with. Everything else is in the address. */
export interface Page {
  /** The path behind the page's name: the id of `trace/ID`. */
  rest: string;
  /** Ends when the page closes: for listeners, keys and questions. */
  signal: AbortSignal;
}

/** A link to another system, made by `shared/links.js`. */
export interface LinkTemplate {
  name: string;
  /** `span`, `trace`, or an attribute's key. */
  on: string;
  url: string;
}

/** The answer of `/select/ui/about`. */
export interface About {
  version: string;
  user: string | null;
  rights: string[];
  /** Whose spans the page shows. */
  tenant: string;
  tenants: { id: string; name: string | null }[];
  /** The user may name others too, but has to know them. */
  more_tenants: boolean;
  /** His provider has left out groups, so that he may lack rights or tenants. */
  groups_are_cut: boolean;
  retention_ns: number | null;
  limits: { traces: number; query_seconds: number; query_memory_bytes: number } | null;
  links: LinkTemplate[];
  /** Why the server tells this user nothing; empty where it does. */
  refusal: string;
}

// Types shared by several modules.

/** Arguments for opening a page. All other state is in the URL. */
export interface PageContext {
  /** The path after the page name, such as the ID in `trace/ID`. */
  rest: string;
  /** Aborts when the page closes. Use it for listeners, shortcuts and requests. */
  signal: AbortSignal;
}

/** A link to another system, expanded by `trace/templates.js`. */
export interface LinkTemplate {
  name: string;
  /** `span`, `trace`, or an attribute's key. */
  on: string;
  url: string;
}

/** The response of `/select/ui/about`. */
export interface ServerInfo {
  version: string;
  user: string | null;
  rights: string[];
  /** The current tenant. */
  tenant: string;
  tenants: { id: string; name: string | null }[];
  /** True if the user may also access tenants that are not listed. */
  more_tenants: boolean;
  /** True if the identity provider omitted groups, so that the user may lack permissions or tenants. */
  groups_are_cut: boolean;
  retention_ns: number | null;
  limits: { traces: number; query_seconds: number; query_memory_bytes: number } | null;
  links: LinkTemplate[];
  /** The reason why access is denied; empty if it is granted. */
  refusal: string;
}

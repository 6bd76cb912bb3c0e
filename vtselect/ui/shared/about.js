// What the server says of itself, of the user and of the services: asked once, as every page needs it.

import { ApiError, json } from './api.js';

/** @typedef {import('./types.js').About} About */

/** @type {Promise<About> | undefined} */
let asked;

/** Never fails: a server that does not answer has one tenant, no links, and grants nothing beyond reading. */
export function about() {
  asked ??= json('ui/about').then(
    ({ value }) => ({ ...UNKNOWN, ...value }),
    (error) => (error instanceof ApiError && error.status === 403 ? { ...UNKNOWN, refusal: error.message } : UNKNOWN),
  );
  return asked;
}

/** Milliseconds that the first page waits for the names of services. */
const PATIENCE = 1000;
/** @type {string[]} */
let names = [];
/** @type {Promise<unknown> | undefined} */
let awaited;

/** All of the tenant, from the catalogue, which reads no spans. Never fails: there are none as long as they have not come. */
export async function services() {
  awaited ??= Promise.race([
    json('jaeger/api/services').then(
      ({ value }) => (names = value.data ?? []),
      () => {},
    ),
    new Promise((done) => setTimeout(done, PATIENCE)),
  ]);
  await awaited;
  return names;
}

/** @type {About} */
const UNKNOWN = {
  version: '',
  user: null,
  groups_are_cut: false,
  rights: ['select'],
  tenant: '',
  tenants: [],
  more_tenants: false,
  retention_ns: null,
  limits: null,
  links: [],
  refusal: '',
};

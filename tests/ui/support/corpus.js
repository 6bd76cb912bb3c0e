// The test corpus: two hours of requests to a shop, with faults planted in the last hour. `PLANTED` names what the tests look for.
//
//   node corpus.js http://127.0.0.1:10428 [SPANS]
//
// VT_UI_SEED  seed of the corpus: changes the requests, the faults and their rates

import { pathToFileURL } from 'node:url';
import { send } from './otlp.js';
import { Random } from './random.js';

/** @typedef {import('./otlp.js').Span} Span */

const DEFAULT_SEED = 7;
const SEED = Number(process.env['VT_UI_SEED'] ?? DEFAULT_SEED);
const DATABASES = 4;

/**
 * The faults during the incident, and their rates.
 * @param {number} seed
 */
function causes(seed) {
  const random = new Random(seed);
  const between = (/** @type {number} */ low, /** @type {number} */ high) => low + random.next() * (high - low);
  const isDefault = seed === DEFAULT_SEED;
  return {
    failingVersion: isDefault ? '1.8.2' : `${2 + random.below(5)}.${random.below(20)}.${random.below(10)}`,
    /** Fraction of the orders that this version handles, and the fraction of those that fail */
    versionShare: isDefault ? 0.5 : between(0.1, 0.6),
    failingShare: isDefault ? 0.4 : between(0.2, 0.6),
    slowDatabase: isDefault ? 'orders-3' : `orders-${1 + random.below(DATABASES)}`,
    /** Fraction of the queries to this database that are slow, and their duration in milliseconds */
    slowShare: isDefault ? 0.6 : between(0.3, 0.9),
    slowTime: isDefault ? 1900 : between(600, 4000),
    /** Number of sequential calls of one operation in the trace `repeated` */
    repeatedCalls: isDefault ? 132 : 40 + random.below(200),
  };
}

/** IDs of the traces that tests open, and the planted faults. */
export const PLANTED = {
  ...causes(SEED),
  /** A failed checkout: the faulty version cannot reach the payment service */
  failing: 'fa000000000000000000000000000001',
  /** A checkout that waits 1.9 s for `SELECT stock` on the slow database */
  slow: '510000000000000000000000000000a1',
  /** A cart that fetches the prices of its many articles sequentially */
  repeated: '4e000000000000000000000000000132',
  /** Has a span whose parent was never sent */
  orphan: '04000000000000000000000000000001',
  /** A nightly job of 50,000 spans */
  large: 'b1000000000000000000000000050000',
  /** A mail that was sent because of `slow`, and links to it */
  linked: '11000000000000000000000000000001',
  /** Its strings look like HTML */
  markup: 'e5000000000000000000000000000001',
  /** A child that starts before its parent because of clock skew */
  skewed: 'c1000000000000000000000000000001',
  largeSpans: 50_000,
  markupText: '<img src=x onerror="document.title=\'read as HTML\'"><b>bold</b>',
};

const MINUTE = 60_000;
/** Enough for every operation to occur within a few minutes. */
const REQUESTS_PER_MINUTE = 10;
/** The incident covers the last 35 minutes. */
const INCIDENT_MS = 35 * MINUTE;

/** Builds the spans of one trace. */
class TraceBuilder {
  /** @param {Random} random @param {string} [id] */
  constructor(random, id = random.hex(32)) {
    this.random = random;
    this.id = id;
    /** @type {Span[]} */
    this.spans = [];
  }

  /**
   * @param {Span | undefined} parent
   * @param {Omit<Span, 'trace' | 'id' | 'parent'>} fields
   * @returns {Span}
   */
  span(parent, fields) {
    const id = this.random.hex(16);
    const span = { trace: this.id, id, ...(parent ? { parent: parent.id } : {}), ...fields };
    this.spans.push(span);
    return span;
  }

  /**
   * A call from `parent` to another service: a client span with a server span inside it.
   * @param {Span} parent
   * @param {Omit<Span, 'trace' | 'id' | 'parent' | 'kind'>} fields
   */
  call(parent, fields) {
    const attributes = { 'server.address': fields.service };
    const client = { service: parent.service, version: parent.version, start: fields.start - 0.4, duration: fields.duration + 0.8 };
    const failure = fields.failure === undefined ? {} : { failure: fields.failure };
    const clientSpan = this.span(parent, { name: fields.name, kind: 3, attributes, ...client, ...failure });
    return this.span(clientSpan, { kind: 2, ...fields });
  }
}

/** True if the time is within the incident. @param {number} time @param {number} now */
const inIncident = (time, now) => time > now - INCIDENT_MS;

/** A user browses articles. @param {TraceBuilder} trace @param {number} start */
function browse(trace, start) {
  const { random } = trace;
  const page = random.pick(['/products', '/products/{id}', '/']);
  const duration = random.logNormal(38);
  const root = trace.span(undefined, {
    service: 'shop',
    name: `GET ${page}`,
    kind: 2,
    start,
    duration,
    attributes: {
      'http.request.method': 'GET',
      'http.route': page,
      'http.response.status_code': 200,
      'enduser.id': `user-${random.below(4000)}`,
    },
  });
  const catalogue = trace.call(root, { service: 'catalogue', name: 'ListProducts', start: start + 3, duration: duration * 0.8 });
  const hit = random.chance(0.7);
  trace.span(catalogue, {
    service: 'catalogue',
    name: 'GET products',
    kind: 3,
    start: start + 4,
    duration: random.logNormal(0.8),
    attributes: { 'db.system.name': 'redis', 'cache.hit': hit },
  });
  if (hit) return;
  const attributes = {
    'db.system.name': 'postgresql',
    'db.namespace': 'catalogue-1',
    'db.query.text': 'SELECT id, name, price FROM products WHERE category = $1',
  };
  trace.span(catalogue, { service: 'catalogue', name: 'SELECT products', kind: 3, start: start + 6, duration: duration * 0.5, attributes });
}

/**
 * A user views the cart, which fetches the price of each article.
 * @param {TraceBuilder} trace
 * @param {number} start
 * @param {number} articles
 */
function cart(trace, start, articles) {
  const { random } = trace;
  const prices = Array.from({ length: articles }, () => random.logNormal(2.2));
  const total = prices.reduce((sum, price) => sum + price + 1, 0);
  const root = trace.span(undefined, {
    service: 'shop',
    name: 'GET /cart',
    kind: 2,
    start,
    duration: total + 12,
    attributes: { 'http.request.method': 'GET', 'http.route': '/cart', 'http.response.status_code': 200, 'cart.articles': articles },
  });
  const cartSpan = trace.call(root, { service: 'cart', name: 'GetCart', start: start + 2, duration: total + 8 });
  trace.span(cartSpan, {
    service: 'cart',
    name: 'HGETALL cart',
    kind: 3,
    start: start + 3,
    duration: random.logNormal(0.9),
    attributes: { 'db.system.name': 'redis' },
  });
  let time = start + 6;
  for (const price of prices) {
    trace.span(cartSpan, {
      service: 'cart',
      name: 'GET /price',
      kind: 3,
      start: time,
      duration: price,
      attributes: { 'http.request.method': 'GET', 'server.address': 'price' },
    });
    time += price + 1;
  }
}

/** The error message of a failed order. */
const REFUSED = 'payment-gateway: connection refused';

/**
 * @typedef {{ version: string, database: string, fails: boolean, slow: boolean, stock?: number }} OrderScenario
 *   `stock`: duration of the stock query, in milliseconds
 */

/** A user places an order. @param {TraceBuilder} trace @param {number} start @param {OrderScenario} scenario */
function order(trace, start, scenario) {
  const { random } = trace;
  const stock = scenario.stock ?? random.logNormal(scenario.slow ? PLANTED.slowTime : 12);
  const pay = scenario.fails ? 3 : random.logNormal(60);
  const duration = stock + pay + 45;
  const failed = scenario.fails ? { failure: 'payment failed' } : {};
  const root = trace.span(undefined, {
    service: 'shop',
    name: 'POST /orders',
    kind: 2,
    start,
    duration,
    ...failed,
    attributes: {
      'http.request.method': 'POST',
      'http.route': '/orders',
      'http.response.status_code': scenario.fails ? 502 : 201,
      'enduser.id': `user-${random.below(4000)}`,
    },
  });
  const checkout = trace.call(root, {
    service: 'checkout',
    version: scenario.version,
    name: 'PlaceOrder',
    start: start + 4,
    duration: duration - 8,
    ...failed,
  });
  const orders = trace.call(checkout, { service: 'orders', name: 'Reserve', start: start + 8, duration: stock + 12 });
  trace.span(orders, {
    service: 'orders',
    name: 'SELECT stock',
    kind: 3,
    start: start + 10,
    duration: stock,
    attributes: {
      'db.system.name': 'postgresql',
      'db.namespace': scenario.database,
      'db.query.text': 'SELECT amount FROM stock WHERE article = ANY($1) FOR UPDATE',
    },
  });
  trace.span(orders, {
    service: 'orders',
    name: 'INSERT orders',
    kind: 3,
    start: start + stock + 12,
    duration: random.logNormal(5),
    attributes: { 'db.system.name': 'postgresql', 'db.namespace': scenario.database },
  });
  const paying = start + stock + 24;
  const refused = { name: 'exception', at: 1, attributes: { 'exception.type': 'ConnectionRefused', 'exception.message': REFUSED } };
  trace.span(checkout, {
    service: 'checkout',
    version: scenario.version,
    name: 'POST payment-gateway',
    kind: 3,
    start: paying,
    duration: pay,
    attributes: { 'server.address': 'payment-gateway', 'server.port': 443 },
    ...(scenario.fails ? { failure: REFUSED, events: [refused] } : {}),
  });
  if (scenario.fails) return;
  const sent = trace.span(checkout, {
    service: 'checkout',
    version: scenario.version,
    name: 'orders publish',
    kind: 4,
    start: paying + pay + 1,
    duration: 1,
    attributes: { 'messaging.system': 'kafka', 'messaging.destination.name': 'orders' },
  });
  trace.span(sent, {
    service: 'shipping',
    name: 'orders process',
    kind: 5,
    start: paying + pay + 20,
    duration: random.logNormal(30),
    attributes: { 'messaging.system': 'kafka', 'messaging.destination.name': 'orders' },
  });
}

/** @param {Random} random @param {boolean} isIncident @returns {OrderScenario} */
function randomScenario(random, isIncident) {
  const version = isIncident && random.chance(PLANTED.versionShare) ? PLANTED.failingVersion : '1.8.1';
  const database = `orders-${1 + random.below(DATABASES)}`;
  return {
    version,
    database,
    fails: random.chance(version === PLANTED.failingVersion ? PLANTED.failingShare : 0.002),
    slow: isIncident && database === PLANTED.slowDatabase && random.chance(PLANTED.slowShare),
  };
}

/** One background request. @param {Random} random @param {number} start @param {number} now */
function backgroundRequest(random, start, now) {
  const trace = new TraceBuilder(random);
  const kind = random.next();
  if (kind < 0.5) browse(trace, start);
  else if (kind < 0.7) cart(trace, start, 1 + random.below(4));
  else order(trace, start, randomScenario(random, inIncident(start, now)));
  return trace.spans;
}

/** The traces that tests open. @param {Random} random @param {number} now */
function planted(random, now) {
  const minutesAgo = (/** @type {number} */ minutes) => now - minutes * MINUTE;
  const trace = (/** @type {string} */ id) => new TraceBuilder(random, id);
  const healthy = { version: '1.8.1', database: 'orders-1', fails: false, slow: false };
  const failing = trace(PLANTED.failing);
  order(failing, minutesAgo(6), { ...healthy, version: PLANTED.failingVersion, fails: true });
  const slow = trace(PLANTED.slow);
  order(slow, minutesAgo(8), { ...healthy, database: PLANTED.slowDatabase, slow: true, stock: 1900 });
  const repeated = trace(PLANTED.repeated);
  cart(repeated, minutesAgo(9), PLANTED.repeatedCalls);
  const linked = trace(PLANTED.linked);
  const cause = slow.spans.find((span) => span.kind === 4);
  linked.span(undefined, {
    service: 'mailer',
    name: 'confirm order',
    kind: 5,
    start: minutesAgo(7.5),
    duration: 40,
    links: cause ? [{ trace: cause.trace, span: cause.id }] : [],
  });
  const orphan = trace(PLANTED.orphan);
  order(orphan, minutesAgo(10), healthy);
  orphan.spans = orphan.spans.filter((span) => span.name !== 'Reserve' || span.kind !== 2);
  return [
    failing,
    slow,
    repeated,
    linked,
    orphan,
    markup(trace(PLANTED.markup), minutesAgo(11)),
    skewed(trace(PLANTED.skewed), minutesAgo(12)),
  ].map((builder) => builder.spans);
}

/** A trace in which every displayed string looks like HTML. @param {TraceBuilder} trace @param {number} start */
function markup(trace, start) {
  const text = PLANTED.markupText;
  const events = [{ name: text, attributes: { 'exception.type': text, 'exception.message': text, [text]: text } }];
  const root = trace.span(undefined, {
    service: text,
    name: text,
    kind: 2,
    start,
    duration: 50,
    failure: text,
    events,
    attributes: { [text]: text, 'db.query.text': text },
  });
  trace.call(root, { service: `${text}2`, name: text, start: start + 5, duration: 30, failure: text });
  return trace;
}

/** @param {TraceBuilder} trace @param {number} start */
function skewed(trace, start) {
  const root = trace.span(undefined, { service: 'shop', name: 'GET /skewed', kind: 2, start, duration: 50 });
  trace.span(root, { service: 'catalogue', name: 'ahead of its time', kind: 2, start: start - 20, duration: 30 });
  return trace;
}

/** A tree that is too large to be shown at once. @param {Random} random @param {number} start @param {number} spans */
function large(random, start, spans) {
  const trace = new TraceBuilder(random, PLANTED.large);
  const duration = spans * 2;
  const root = trace.span(undefined, { service: 'indexer', name: 'reindex', kind: 1, start, duration });
  const batches = Math.ceil((spans - 1) / 500);
  for (let batch = 0; trace.spans.length < spans; batch++) {
    const length = duration / batches;
    const from = start + batch * length;
    const batchSpan = trace.span(root, {
      service: 'indexer',
      name: 'batch',
      kind: 1,
      start: from,
      duration: length * 0.98,
      attributes: { 'batch.number': batch },
    });
    for (let item = 0; item < 499 && trace.spans.length < spans; item++) {
      const begin = from + (item * length * 0.98) / 499;
      const service = random.pick(['catalogue', 'search', 'indexer']);
      const failure = batch === 3 && item === 7 ? { failure: 'document too large' } : {};
      trace.span(batchSpan, {
        service,
        name: random.pick(['read product', 'write document', 'tokenize']),
        kind: 3,
        start: begin,
        duration: random.logNormal(1.5),
        ...failure,
      });
    }
  }
  return trace.spans;
}

/**
 * Sends the corpus.
 * @param {string} server
 * @param {number} [spans] Approximate count; the planted traces do not depend on it
 * @param {string[]} [omitted] IDs of small planted traces to leave out
 */
export async function load(server, spans = 200_000, omitted = []) {
  const random = new Random(SEED);
  const now = Date.now() - 5_000;
  /** @type {Span[]} */
  let pending = [];
  let sent = 0;
  const flush = async (/** @type {number} */ minSpans) => {
    if (pending.length < minSpans) return;
    sent += pending.length;
    await send(server, pending);
    pending = [];
  };
  const job = large(random, now - 100 * MINUTE, PLANTED.largeSpans);
  for (let from = 0; from < job.length; from += 5_000) {
    pending = job.slice(from, from + 5_000);
    await flush(1);
  }
  for (const trace of planted(random, now)) pending.push(...trace.filter((span) => !omitted.includes(span.trace)));
  const requests = Math.max(1_000, (spans - sent) / 6.45);
  for (let request = 0; request < requests; request++) {
    // At irregular intervals, and never ending in the future.
    const start = now - 5_000 - ((request + random.next()) / requests) * 120 * MINUTE;
    pending.push(...backgroundRequest(random, start, now));
    await flush(5_000);
  }
  await flush(1);
  return sent;
}

/**
 * Continues the corpus every minute. After five minutes without spans, the first anomaly would be that silence, and after ten, Services
 * would show an outage for each service or operation without requests.
 * @param {string} server
 * @returns {() => Promise<void>} Stops it, and fails if a request was rejected
 */
export function keepSending(server) {
  // Another seed than that of the corpus gives other IDs.
  const random = new Random(SEED + 1);
  let sending = Promise.resolve();
  const timer = setInterval(() => {
    const start = Date.now() - 10_000;
    const spans = Array.from({ length: REQUESTS_PER_MINUTE }, () => backgroundRequest(random, start, start)).flat();
    sending = sending.then(() => send(server, spans));
  }, MINUTE);
  return () => {
    clearInterval(timer);
    return sending;
  };
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? '').href) {
  const [, , server = 'http://127.0.0.1:10428', spans] = process.argv;
  const startTime = Date.now();
  const sent = await load(server, spans ? Number(spans) : undefined);
  console.log(`${sent} spans in ${((Date.now() - startTime) / 1000).toFixed(1)} s; traces to open:`);
  for (const [name, id] of Object.entries(PLANTED)) {
    if (/^[0-9a-f]{32}$/.test(String(id))) console.log(`  ${name.padEnd(9)} ${server}/ui/trace/${id}`);
  }
}

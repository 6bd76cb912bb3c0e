// A shop with two hours of requests, and causes of trouble planted in the last one. What a test looks for has a name here.
//
//   node corpus.js http://127.0.0.1:10428 [SPANS]
//
// VT_UI_SEED  another number makes another corpus: other requests, and other causes at other rates

import { pathToFileURL } from 'node:url';
import { send } from './otlp.js';
import { Random } from './random.js';

/** @typedef {import('./otlp.js').Span} Span */

const USUAL_SEED = 7;
const SEED = Number(process.env['VT_UI_SEED'] ?? USUAL_SEED);
const DATABASES = 4;

/**
 * What goes wrong in the time of trouble, and how often.
 * @param {number} seed
 */
function causes(seed) {
  const random = new Random(seed);
  const between = (/** @type {number} */ low, /** @type {number} */ high) => low + random.next() * (high - low);
  const isUsual = seed === USUAL_SEED;
  return {
    failingVersion: isUsual ? '1.8.2' : `${2 + random.below(5)}.${random.below(20)}.${random.below(10)}`,
    /** Part of the orders that this version takes, and part of these that fail */
    versionShare: isUsual ? 0.5 : between(0.1, 0.6),
    failingShare: isUsual ? 0.4 : between(0.2, 0.6),
    slowDatabase: isUsual ? 'orders-3' : `orders-${1 + random.below(DATABASES)}`,
    /** Part of the queries to this database that are slow, and how long these take, in milliseconds */
    slowShare: isUsual ? 0.6 : between(0.3, 0.9),
    slowTime: isUsual ? 1900 : between(600, 4000),
    /** Calls of one operation, one after the other, in the trace `repeated` */
    repeatedCalls: isUsual ? 132 : 40 + random.below(200),
  };
}

/** Ids of traces that tests open, and what was planted. */
export const PLANTED = {
  ...causes(SEED),
  /** A checkout that failed: the version that fails cannot reach the payment */
  failing: 'fa000000000000000000000000000001',
  /** A checkout that waits 1.9 s for `SELECT stock` on the slow database */
  slow: '510000000000000000000000000000a1',
  /** A cart that asks for the price of each of its many articles, one after the other */
  repeated: '4e000000000000000000000000000132',
  /** Has a span whose parent was never sent */
  orphan: '04000000000000000000000000000001',
  /** A nightly job of 50,000 spans */
  large: 'b1000000000000000000000000050000',
  /** A mail that was sent because of `slow`, and links to it */
  linked: '11000000000000000000000000000001',
  /** Its texts look like HTML */
  markup: 'e5000000000000000000000000000001',
  /** A child that begins before its parent, as clocks disagree */
  skewed: 'c1000000000000000000000000000001',
  largeSpans: 50_000,
  markupText: '<img src=x onerror="document.title=\'read as HTML\'"><b>bold</b>',
};

const MINUTE = 60_000;
/** The requests of the last 35 minutes meet the causes. */
const TROUBLE = 35 * MINUTE;

/** Makes the spans of one trace. */
class Trace {
  /** @param {Random} random @param {string} [id] */
  constructor(random, id = random.hex(32)) {
    this.random = random;
    this.id = id;
    /** @type {Span[]} */
    this.spans = [];
  }

  /**
   * @param {Span | undefined} parent
   * @param {Omit<Span, 'trace' | 'id' | 'parent'>} what
   * @returns {Span}
   */
  span(parent, what) {
    const id = this.random.hex(16);
    const span = { trace: this.id, id, ...(parent ? { parent: parent.id } : {}), ...what };
    this.spans.push(span);
    return span;
  }

  /**
   * A call from `parent` to another service: the client's span and the server's inside of it.
   * @param {Span} parent
   * @param {Omit<Span, 'trace' | 'id' | 'parent' | 'kind'>} what
   */
  call(parent, what) {
    const attributes = { 'server.address': what.service };
    const client = { service: parent.service, version: parent.version, start: what.start - 0.4, duration: what.duration + 0.8 };
    const failure = what.failure === undefined ? {} : { failure: what.failure };
    const asking = this.span(parent, { name: what.name, kind: 3, attributes, ...client, ...failure });
    return this.span(asking, { kind: 2, ...what });
  }
}

/** Whether `at` is in the time of trouble. @param {number} at @param {number} now */
const isTrouble = (at, now) => at > now - TROUBLE;

/** Someone looks at articles. @param {Trace} trace @param {number} start */
function browse(trace, start) {
  const { random } = trace;
  const page = random.of(['/products', '/products/{id}', '/']);
  const duration = random.about(38);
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
  const hit = random.is(0.7);
  trace.span(catalogue, {
    service: 'catalogue',
    name: 'GET products',
    kind: 3,
    start: start + 4,
    duration: random.about(0.8),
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

/** Someone looks into his cart, which asks for the price of each article. @param {Trace} trace @param {number} start @param {number} articles */
function cart(trace, start, articles) {
  const { random } = trace;
  const prices = Array.from({ length: articles }, () => random.about(2.2));
  const total = prices.reduce((sum, price) => sum + price + 1, 0);
  const root = trace.span(undefined, {
    service: 'shop',
    name: 'GET /cart',
    kind: 2,
    start,
    duration: total + 12,
    attributes: { 'http.request.method': 'GET', 'http.route': '/cart', 'http.response.status_code': 200, 'cart.articles': articles },
  });
  const own = trace.call(root, { service: 'cart', name: 'GetCart', start: start + 2, duration: total + 8 });
  trace.span(own, {
    service: 'cart',
    name: 'HGETALL cart',
    kind: 3,
    start: start + 3,
    duration: random.about(0.9),
    attributes: { 'db.system.name': 'redis' },
  });
  let at = start + 6;
  for (const price of prices) {
    trace.span(own, {
      service: 'cart',
      name: 'GET /price',
      kind: 3,
      start: at,
      duration: price,
      attributes: { 'http.request.method': 'GET', 'server.address': 'price' },
    });
    at += price + 1;
  }
}

/** What may go wrong with an order. */
const REFUSED = 'payment-gateway: connection refused';

/** @typedef {{ version: string, database: string, fails: boolean, slow: boolean, stock?: number }} Fate `stock`: how long its query takes, in milliseconds */

/** Someone orders. @param {Trace} trace @param {number} start @param {Fate} fate */
function order(trace, start, fate) {
  const { random } = trace;
  const stock = fate.stock ?? random.about(fate.slow ? PLANTED.slowTime : 12);
  const pay = fate.fails ? 3 : random.about(60);
  const duration = stock + pay + 45;
  const failed = fate.fails ? { failure: 'payment failed' } : {};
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
      'http.response.status_code': fate.fails ? 502 : 201,
      'enduser.id': `user-${random.below(4000)}`,
    },
  });
  const checkout = trace.call(root, {
    service: 'checkout',
    version: fate.version,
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
      'db.namespace': fate.database,
      'db.query.text': 'SELECT amount FROM stock WHERE article = ANY($1) FOR UPDATE',
    },
  });
  trace.span(orders, {
    service: 'orders',
    name: 'INSERT orders',
    kind: 3,
    start: start + stock + 12,
    duration: random.about(5),
    attributes: { 'db.system.name': 'postgresql', 'db.namespace': fate.database },
  });
  const paying = start + stock + 24;
  const refused = { name: 'exception', at: 1, attributes: { 'exception.type': 'ConnectionRefused', 'exception.message': REFUSED } };
  trace.span(checkout, {
    service: 'checkout',
    version: fate.version,
    name: 'POST payment-gateway',
    kind: 3,
    start: paying,
    duration: pay,
    attributes: { 'server.address': 'payment-gateway', 'server.port': 443 },
    ...(fate.fails ? { failure: REFUSED, events: [refused] } : {}),
  });
  if (fate.fails) return;
  const sent = trace.span(checkout, {
    service: 'checkout',
    version: fate.version,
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
    duration: random.about(30),
    attributes: { 'messaging.system': 'kafka', 'messaging.destination.name': 'orders' },
  });
}

/** @param {Random} random @param {boolean} trouble @returns {Fate} */
function fate(random, trouble) {
  const version = trouble && random.is(PLANTED.versionShare) ? PLANTED.failingVersion : '1.8.1';
  const database = `orders-${1 + random.below(DATABASES)}`;
  return {
    version,
    database,
    fails: random.is(version === PLANTED.failingVersion ? PLANTED.failingShare : 0.002),
    slow: trouble && database === PLANTED.slowDatabase && random.is(PLANTED.slowShare),
  };
}

/** One request of the many. @param {Random} random @param {number} start @param {number} now */
function ordinary(random, start, now) {
  const trace = new Trace(random);
  const kind = random.next();
  if (kind < 0.5) browse(trace, start);
  else if (kind < 0.7) cart(trace, start, 1 + random.below(4));
  else order(trace, start, fate(random, isTrouble(start, now)));
  return trace.spans;
}

/** The traces that tests open. @param {Random} random @param {number} now */
function planted(random, now) {
  const at = (/** @type {number} */ minutes) => now - minutes * MINUTE;
  const trace = (/** @type {string} */ id) => new Trace(random, id);
  const usual = { version: '1.8.1', database: 'orders-1', fails: false, slow: false };
  const failing = trace(PLANTED.failing);
  order(failing, at(6), { ...usual, version: PLANTED.failingVersion, fails: true });
  const slow = trace(PLANTED.slow);
  order(slow, at(8), { ...usual, database: PLANTED.slowDatabase, slow: true, stock: 1900 });
  const repeated = trace(PLANTED.repeated);
  cart(repeated, at(9), PLANTED.repeatedCalls);
  const linked = trace(PLANTED.linked);
  const cause = slow.spans.find((span) => span.kind === 4);
  linked.span(undefined, {
    service: 'mailer',
    name: 'confirm order',
    kind: 5,
    start: at(7.5),
    duration: 40,
    links: cause ? [{ trace: cause.trace, span: cause.id }] : [],
  });
  const orphan = trace(PLANTED.orphan);
  order(orphan, at(10), usual);
  orphan.spans = orphan.spans.filter((span) => span.name !== 'Reserve' || span.kind !== 2);
  return [failing, slow, repeated, linked, orphan, markup(trace(PLANTED.markup), at(11)), skewed(trace(PLANTED.skewed), at(12))].map(
    (made) => made.spans,
  );
}

/** Every text that a page may show looks like HTML. @param {Trace} trace @param {number} start */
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

/** @param {Trace} trace @param {number} start */
function skewed(trace, start) {
  const root = trace.span(undefined, { service: 'shop', name: 'GET /skewed', kind: 2, start, duration: 50 });
  trace.span(root, { service: 'catalogue', name: 'ahead of its time', kind: 2, start: start - 20, duration: 30 });
  return trace;
}

/** A tree of some depth, so that not all of it can be shown at once. @param {Random} random @param {number} start @param {number} spans */
function large(random, start, spans) {
  const trace = new Trace(random, PLANTED.large);
  const duration = spans * 2;
  const root = trace.span(undefined, { service: 'indexer', name: 'reindex', kind: 1, start, duration });
  const batches = Math.ceil((spans - 1) / 500);
  for (let batch = 0; trace.spans.length < spans; batch++) {
    const length = duration / batches;
    const from = start + batch * length;
    const own = trace.span(root, {
      service: 'indexer',
      name: 'batch',
      kind: 1,
      start: from,
      duration: length * 0.98,
      attributes: { 'batch.number': batch },
    });
    for (let item = 0; item < 499 && trace.spans.length < spans; item++) {
      const begin = from + (item * length * 0.98) / 499;
      const service = random.of(['catalogue', 'search', 'indexer']);
      const failure = batch === 3 && item === 7 ? { failure: 'document too large' } : {};
      trace.span(own, {
        service,
        name: random.of(['read product', 'write document', 'tokenize']),
        kind: 3,
        start: begin,
        duration: random.about(1.5),
        ...failure,
      });
    }
  }
  return trace.spans;
}

/**
 * Sends the corpus.
 * @param {string} server
 * @param {number} [spans] About so many; the planted traces are the same in any case
 */
export async function load(server, spans = 200_000) {
  const random = new Random(SEED);
  const now = Date.now() - 5_000;
  /** @type {Span[]} */
  let waiting = [];
  let sent = 0;
  const flush = async (/** @type {number} */ least) => {
    if (waiting.length < least) return;
    sent += waiting.length;
    await send(server, waiting);
    waiting = [];
  };
  const job = large(random, now - 100 * MINUTE, PLANTED.largeSpans);
  for (let from = 0; from < job.length; from += 5_000) {
    waiting = job.slice(from, from + 5_000);
    await flush(1);
  }
  for (const trace of planted(random, now)) waiting.push(...trace);
  const requests = Math.max(1_000, (spans - sent) / 6.45);
  for (let request = 0; request < requests; request++) {
    // Not at equal distances, and none that would end in the future.
    const start = now - 5_000 - ((request + random.next()) / requests) * 120 * MINUTE;
    waiting.push(...ordinary(random, start, now));
    await flush(5_000);
  }
  await flush(1);
  return sent;
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? '').href) {
  const [, , server = 'http://127.0.0.1:10428', spans] = process.argv;
  const began = Date.now();
  const sent = await load(server, spans ? Number(spans) : undefined);
  console.log(`${sent} spans in ${((Date.now() - began) / 1000).toFixed(1)} s; traces to open:`);
  for (const [name, id] of Object.entries(PLANTED)) {
    if (/^[0-9a-f]{32}$/.test(String(id))) console.log(`  ${name.padEnd(9)} ${server}/ui/trace/${id}`);
  }
}

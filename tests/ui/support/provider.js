// A provider of OpenID Connect for tests. It is as strict as real ones about the client, the address to lead back to, PKCE and codes, and a
// test can have it answer wrongly. For a browser it is another site than the servers of the tests.

import { createHash, generateKeyPairSync, constants, randomBytes, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';

/** @typedef {Record<string, unknown>} Claims */
/** @typedef {'RS256' | 'PS256' | 'ES256' | 'ES384' | 'EdDSA'} Algorithm */
/** @typedef {{ kid: string, alg: Algorithm } & import('node:crypto').KeyPairKeyObjectResult} Key */
/** @typedef {{ status: number, json?: unknown, html?: string, location?: string }} Answer */
/** @typedef {{ id: string, secret: string, redirect: string, secretInForm?: boolean }} Client */

const random = () => randomBytes(24).toString('base64url');
/** @param {unknown} value */
export const encoded = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');

/** @param {Algorithm} alg @returns {Key} */
export function newKey(alg) {
  const own = { kid: random(), alg };
  if (alg === 'EdDSA') return { ...own, ...generateKeyPairSync('ed25519') };
  if (alg.startsWith('ES')) return { ...own, ...generateKeyPairSync('ec', { namedCurve: `P-${alg.slice(2)}` }) };
  return { ...own, ...generateKeyPairSync('rsa', { modulusLength: 2048 }) };
}

/** @param {Key} key @param {Claims} claims */
export function signed({ alg, kid, privateKey }, claims) {
  const content = `${encoded({ alg, kid, typ: 'JWT' })}.${encoded(claims)}`;
  const padding = alg === 'PS256' ? { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 } : {};
  const hash = alg === 'EdDSA' ? null : `sha${alg.slice(2)}`;
  return `${content}.${sign(hash, Buffer.from(content), { key: privateKey, dsaEncoding: 'ieee-p1363', ...padding }).toString('base64url')}`;
}

export class Provider {
  issuer = '';
  /** The one that it signs with and publishes */
  key = newKey('RS256');
  /** Claims by the names that people type. @type {Record<string, Claims>} */
  people = {};
  /** Makes the ID token of a sign-in. @type {(claims: Claims) => string} */
  idToken = (claims) => signed(this.key, claims);
  /** Changes the parameters with which browsers are led back. @type {(back: URLSearchParams) => void} */
  changeAnswer = () => {};
  /** It ends all connections. It keeps its port, which would be anybody's otherwise */
  isAway = false;
  /** The paths that were asked for. @type {string[]} */
  asked = [];
  /** All codes, tokens and verifiers that it has seen. @type {string[]} */
  secrets = [];
  /** @type {Map<string, URLSearchParams>} */
  #codes = new Map();
  #server = createServer(async (request, response) => {
    if (this.isAway) return void request.socket.destroy();
    const url = new URL(request.url ?? '', this.issuer);
    this.asked.push(url.pathname);
    const { status, json, html, location } = this.#answer(url, new URLSearchParams(await text(request)), request.headers.authorization);
    response.writeHead(status, { 'content-type': html ? 'text/html' : 'application/json', ...(location ? { location } : {}) });
    response.end(html ?? JSON.stringify(json ?? {}));
  });

  /** @param {Client} client */
  constructor(client) {
    this.client = client;
  }

  async start() {
    await once(this.#server.listen(0, '127.0.0.2'), 'listening');
    this.issuer = `http://127.0.0.2:${/** @type {import('node:net').AddressInfo} */ (this.#server.address()).port}`;
    return this;
  }

  stop() {
    this.#server.close().closeAllConnections();
  }

  /** Those of a good token. @param {string} name @returns {Claims} */
  claims(name) {
    const now = Math.floor(Date.now() / 1000);
    const own = { sub: `id-of-${name}`, preferred_username: name, ...this.people[name] };
    return { iss: this.issuer, aud: this.client.id, iat: now, exp: now + 3600, ...own };
  }

  /** @param {URL} url @param {URLSearchParams} form @param {string} [authorization] @returns {Answer} */
  #answer({ pathname, searchParams }, form, authorization) {
    switch (pathname) {
      case '/.well-known/openid-configuration':
        return { status: 200, json: this.#description() };
      case '/keys':
        return { status: 200, json: { keys: [{ ...this.key.publicKey.export({ format: 'jwk' }), kid: this.key.kid, use: 'sig' }] } };
      case '/authorize':
        return this.#authorize(searchParams, form.get('name'));
      case '/token':
        return this.#token(form, authorization);
      case '/end':
        return { status: 303, location: searchParams.get('post_logout_redirect_uri') ?? '' };
      default:
        return { status: 404 };
    }
  }

  #description() {
    return {
      issuer: this.issuer,
      jwks_uri: `${this.issuer}/keys`,
      authorization_endpoint: `${this.issuer}/authorize`,
      token_endpoint: `${this.issuer}/token`,
      end_session_endpoint: `${this.issuer}/end`,
      token_endpoint_auth_methods_supported: [this.client.secretInForm ? 'client_secret_post' : 'client_secret_basic'],
    };
  }

  /** @param {URLSearchParams} asked @param {string | null} name Once somebody has typed it @returns {Answer} */
  #authorize(asked, name) {
    const needed = { response_type: 'code', client_id: this.client.id, redirect_uri: this.client.redirect, code_challenge_method: 'S256' };
    const isGood = Object.entries(needed).every(([name, value]) => asked.get(name) === value);
    if (!isGood || !asked.get('scope')?.split(' ').includes('openid')) return { status: 400, json: { error: 'invalid_request' } };
    if (!name) return { status: 200, html: '<form method="post"><label>Who <input name="name"></label></form>' };
    const code = random();
    this.secrets.push(code);
    this.#codes.set(code, new URLSearchParams([...asked, ['name', name]]));
    const back = new URLSearchParams({ code, state: asked.get('state') ?? '', iss: this.issuer });
    this.changeAnswer(back);
    return { status: 303, location: `${this.client.redirect}?${back}` };
  }

  /** @param {URLSearchParams} form @param {string} [authorization] @returns {Answer} */
  #token(form, authorization = '') {
    const basic = Buffer.from(authorization.replace('Basic ', ''), 'base64').toString().split(':').map(decodeURIComponent);
    const [id, secret] = this.client.secretInForm ? [form.get('client_id'), form.get('client_secret')] : basic;
    if (id !== this.client.id || secret !== this.client.secret) return { status: 401, json: { error: 'invalid_client' } };
    const [code, verifier] = [form.get('code') ?? '', form.get('code_verifier') ?? ''];
    const asked = this.#codes.get(code);
    this.#codes.delete(code);
    const challenge = verifier.length >= 43 && createHash('sha256').update(verifier).digest('base64url');
    const fits = form.get('grant_type') === 'authorization_code' && form.get('redirect_uri') === this.client.redirect;
    if (!asked || !fits || asked.get('code_challenge') !== challenge)
      return { status: 400, json: { error: 'invalid_grant', error_description: `bad code ${code}` } };
    const tokens = {
      access_token: random(),
      id_token: this.idToken({ ...this.claims(asked.get('name') ?? ''), nonce: asked.get('nonce') }),
    };
    this.secrets.push(verifier, ...Object.values(tokens));
    return { status: 200, json: { token_type: 'Bearer', ...tokens } };
  }
}

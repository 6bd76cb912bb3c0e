// A mock OIDC provider. It is as strict as real ones about the client, the redirect URI, PKCE and codes, and tests can make it respond
// incorrectly. For the browser it is a different site than the test servers.

import { createHash, generateKeyPairSync, constants, randomBytes, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';

/** @typedef {Record<string, unknown>} Claims */
/** @typedef {'RS256' | 'PS256' | 'ES256' | 'ES384' | 'EdDSA'} Algorithm */
/** @typedef {{ kid: string, alg: Algorithm } & import('node:crypto').KeyPairKeyObjectResult} Key */
/** @typedef {{ status: number, json?: unknown, html?: string, location?: string }} MockResponse */
/** @typedef {{ id: string, secret: string, redirect: string, secretInForm?: boolean }} Client */

const random = () => randomBytes(24).toString('base64url');
/** @param {unknown} value */
export const encoded = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');

/** @param {Algorithm} alg @returns {Key} */
export function newKey(alg) {
  const header = { kid: random(), alg };
  if (alg === 'EdDSA') return { ...header, ...generateKeyPairSync('ed25519') };
  if (alg.startsWith('ES')) return { ...header, ...generateKeyPairSync('ec', { namedCurve: `P-${alg.slice(2)}` }) };
  return { ...header, ...generateKeyPairSync('rsa', { modulusLength: 2048 }) };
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
  /** The signing key that it publishes */
  key = newKey('RS256');
  /** Claims by the user name that is typed. @type {Record<string, Claims>} */
  people = {};
  /** Creates the ID token of a sign-in. @type {(claims: Claims) => string} */
  idToken = (claims) => signed(this.key, claims);
  /** Modifies the parameters of the redirect back to the client. @type {(back: URLSearchParams) => void} */
  changeRedirect = () => {};
  /** If true, it drops all connections. It keeps its port, so that no other process can take it */
  isDown = false;
  /** The requested paths. @type {string[]} */
  requestedPaths = [];
  /** All codes, tokens and verifiers that it has seen. @type {string[]} */
  secrets = [];
  /** @type {Map<string, URLSearchParams>} */
  #codes = new Map();
  #server = createServer(async (request, response) => {
    if (this.isDown) return void request.socket.destroy();
    const url = new URL(request.url ?? '', this.issuer);
    this.requestedPaths.push(url.pathname);
    const { status, json, html, location } = this.#respond(url, new URLSearchParams(await text(request)), request.headers.authorization);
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

  /** The claims of a valid token. @param {string} name @returns {Claims} */
  claims(name) {
    const now = Math.floor(Date.now() / 1000);
    const userClaims = { sub: `id-of-${name}`, preferred_username: name, ...this.people[name] };
    return { iss: this.issuer, aud: this.client.id, iat: now, exp: now + 3600, ...userClaims };
  }

  /** @param {URL} url @param {URLSearchParams} form @param {string} [authorization] @returns {MockResponse} */
  #respond({ pathname, searchParams }, form, authorization) {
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

  /** @param {URLSearchParams} params @param {string | null} name Null until the user has entered it @returns {MockResponse} */
  #authorize(params, name) {
    const required = {
      response_type: 'code',
      client_id: this.client.id,
      redirect_uri: this.client.redirect,
      code_challenge_method: 'S256',
    };
    const isValid = Object.entries(required).every(([name, value]) => params.get(name) === value);
    if (!isValid || !params.get('scope')?.split(' ').includes('openid')) return { status: 400, json: { error: 'invalid_request' } };
    if (!name) return { status: 200, html: '<form method="post"><label>Who <input name="name"></label></form>' };
    const code = random();
    this.secrets.push(code);
    this.#codes.set(code, new URLSearchParams([...params, ['name', name]]));
    const redirectParams = new URLSearchParams({ code, state: params.get('state') ?? '', iss: this.issuer });
    this.changeRedirect(redirectParams);
    return { status: 303, location: `${this.client.redirect}?${redirectParams}` };
  }

  /** @param {URLSearchParams} form @param {string} [authorization] @returns {MockResponse} */
  #token(form, authorization = '') {
    const basic = Buffer.from(authorization.replace('Basic ', ''), 'base64').toString().split(':').map(decodeURIComponent);
    const [id, secret] = this.client.secretInForm ? [form.get('client_id'), form.get('client_secret')] : basic;
    if (id !== this.client.id || secret !== this.client.secret) return { status: 401, json: { error: 'invalid_client' } };
    const [code, verifier] = [form.get('code') ?? '', form.get('code_verifier') ?? ''];
    const params = this.#codes.get(code);
    this.#codes.delete(code);
    const challenge = verifier.length >= 43 && createHash('sha256').update(verifier).digest('base64url');
    const matches = form.get('grant_type') === 'authorization_code' && form.get('redirect_uri') === this.client.redirect;
    if (!params || !matches || params.get('code_challenge') !== challenge)
      return { status: 400, json: { error: 'invalid_grant', error_description: `bad code ${code}` } };
    const tokens = {
      access_token: random(),
      id_token: this.idToken({ ...this.claims(params.get('name') ?? ''), nonce: params.get('nonce') }),
    };
    this.secrets.push(verifier, ...Object.values(tokens));
    return { status: 200, json: { token_type: 'Bearer', ...tokens } };
  }
}

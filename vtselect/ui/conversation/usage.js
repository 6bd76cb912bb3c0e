// Tokens and cost in words. What is not known is said to be so, and never shown as 0.

import { make } from '../shared/dom.js';
import { count, counted } from '../shared/format.js';

/** @typedef {import('./types.js').Tokens} Tokens */
/** @typedef {import('./types.js').Usage} Usage */
/** @typedef {import('../shared/dom.js').Child} Child */

const SIGNS = /** @type {Record<string, string>} */ ({ USD: '$', EUR: '€', GBP: '£' });

/** `$0.0022`, `$12.40`, `0.31 CHF`. @param {number} amount @param {string} currency @param {number} digits That count, below 1 */
export function money(amount, currency, digits) {
  const decimals = amount > 0 && amount < 1 ? Math.min(digits - 1 - Math.floor(Math.log10(amount)), 12) : 2;
  const [whole = '', fraction = ''] = amount.toFixed(decimals).split('.');
  const number = `${count(whole)}.${fraction.replace(/0+$/, '').padEnd(2, '0')}`;
  return Object.hasOwn(SIGNS, currency) ? SIGNS[currency] + number : `${number} ${currency}`;
}

/** `453 in · 79 out · $0.00012`. @param {{ tokens: Pick<Tokens, 'input' | 'output'>, cost: number | null }} of @param {string} currency */
export const brief = ({ tokens: { input, output }, cost }, currency) =>
  [input !== null && `${count(input)} in`, output !== null && `${count(output)} out`, cost !== null && money(cost, currency, 2)]
    .filter(Boolean)
    .join(' · ');

/** `453 tokens in (200 cached)` and `79 out`. @param {Tokens} tokens @returns {string[]} */
export function tokensInWords({ input, cached, written, output, reasoning }) {
  /** @param {[number | null, string][]} parts */
  const ofThem = (...parts) => {
    const texts = parts.flatMap(([number, word]) => (number ? [`${count(number)} ${word}`] : []));
    return texts.length > 0 ? ` (${texts.join(', ')})` : '';
  };
  return [
    input === null ? '' : `${counted(input, 'token')} in${ofThem([cached, 'cached'], [written, 'written to the cache'])}`,
    output === null ? '' : `${count(output)}${input === null ? ' tokens' : ''} out${ofThem([reasoning, 'reasoning'])}`,
  ].filter(Boolean);
}

/** Parts with a dot between them. @param {Child[]} parts */
export const dotted = (parts) => parts.filter(Boolean).flatMap((part, at) => (at > 0 ? [' · ', part] : [part]));

/** The sums of a trace or a conversation. @param {import('./types.js').Transcript} transcript */
export function sums({ usage, currency, entries }) {
  const { modelCalls, toolCalls, failedToolCalls, tokens } = usage;
  const unpriced = entries.flatMap((entry) => (entry.kind === 'call' && entry.cost === null && entry.model ? [entry.model] : []));
  return make(
    'span',
    { class: 'sums' },
    dotted([
      counted(modelCalls, 'model call'),
      ...tokensInWords(tokens),
      usage.cost !== null && make('b', {}, money(usage.cost, currency, 5)),
      usage.unpricedCalls > 0 &&
        make(
          'span',
          { class: 'second', title: `No price for ${[...new Set(unpriced)].join(', ') || 'its model'}: add one to --prices.config` },
          usage.cost === null ? 'no price configured' : `${counted(usage.unpricedCalls, 'call')} without a price`,
        ),
      failedToolCalls > 0
        ? make('span', { class: 'failed' }, `${count(failedToolCalls)} of ${counted(toolCalls, 'tool call')} failed`)
        : toolCalls > 0 && counted(toolCalls, 'tool call'),
    ]),
  );
}

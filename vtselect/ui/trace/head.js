// The trace header: the request, its duration, and actions.

import { eraseButton } from '../erase/button.js';
import { copyLink } from '../frame/copy_link.js';
import { serverInfo } from '../shared/about.js';
import { apiFetch } from '../shared/api.js';
import { apiBase, getParam, navigate, pageUrl } from '../shared/address.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { count, pluralize, duration } from '../shared/format.js';
import { operationLabel } from '../shared/names.js';
import { button } from '../shared/notice.js';
import { drawAfterPopups, popup } from '../shared/popup.js';
import { copyText, showToast } from '../shared/toast.js';
import { onTimeZoneChange } from '../shared/settings.js';
import { formatDateTime, formatZone } from '../shared/time.js';
import { archiveControl } from './archive.js';
import { endOf, nameOf, serviceOf } from './outline.js';
import { linkedTracesButton } from './links.js';
import { externalLinksFor } from './templates.js';
import { fetchBaselineRank } from './baseline.js';
import { saveFile } from '../shared/download.js';

/** @typedef {import('./view.js').TraceView} TraceView */

/**
 * @param {TraceView} view @param {{ fromFile: boolean, file: string, linked: import('./linked.js').LinkedTraces, signal: AbortSignal }} options
 */
export function traceHeader(view, options) {
  const element = make('header', { class: 'trace-head' });
  const rankLabel = make('span', { class: 'stands' });
  const externalLinks = make('span', { class: 'row' });
  const linked = linkedTracesButton(view, options.linked);
  const archive = options.fromFile ? null : archiveControl(view.model.trace.traceId, options.signal);
  let baselineKey = '';
  const draw = () => {
    const { trace, root: span, failed, spans } = view.model;
    const [service, name] = [serviceOf(trace, span), nameOf(trace, span)];
    document.title = `${name}, ${service} · vt`;
    const services = new Set(trace.service.subarray(0, spans)).size;
    setChildren(
      element,
      make('h1', { class: 'cut' }, operationLabel(service, name)),
      make('span', { class: 'trace-took' }, make('b', {}, duration(trace.duration[span] ?? 0)), ' ', rankLabel),
      failed > 0 &&
        make(
          'button',
          { type: 'button', class: 'quiet failed', title: 'Next failed span (x)', onclick: () => view.selectNext(view.failedSpans, 1) },
          icon('fail'),
          `${count(failed)} failed`,
        ),
      make(
        'span',
        { class: 'second cut trace-facts' },
        [
          `${formatDateTime(trace.origin, 3)} ${formatZone(trace.origin)}`,
          pluralize(spans, 'span'),
          pluralize(services, 'service'),
          options.fromFile && `from the file ${options.file}; nothing is stored`,
        ]
          .filter(Boolean)
          .join('  ·  '),
      ),
      make('span', { class: 'push' }),
      externalLinks,
      linked,
      options.fromFile ? null : actions(view, archive),
    );
    // The baseline is fetched again only if the root span changes.
    const key = `${trace.id[span]} ${trace.duration[span]}`;
    if (options.fromFile || baselineKey === key) return;
    baselineKey = key;
    fetchBaselineRank(trace, span, options.signal).then(
      (found) => setChildren(rankLabel, found && `${found.isSlower ? 'slower' : 'faster'} than ${found.than} similar spans`),
      () => {},
    );
  };
  view.watch(['model'], () => drawAfterPopups(element, () => options.signal.aborted || draw()));
  onTimeZoneChange(draw, options.signal);
  serverInfo().then(({ links }) => {
    const { trace } = view.model;
    const end = trace.origin + BigInt(Math.round(endOf(trace, view.model.root)));
    const templateValues = {
      trace_id: trace.traceId,
      start: trace.origin,
      end,
      attributes: new Map([['service.name', serviceOf(trace, view.model.root)]]),
    };
    setChildren(
      externalLinks,
      externalLinksFor(links, 'trace', templateValues).map(({ name, href }) =>
        make('a', { class: 'act', href, target: '_blank', rel: 'noreferrer' }, name),
      ),
    );
  });
  return element;
}

/** @param {TraceView} view @param {HTMLElement | null} archive */
function actions(view, archive) {
  const { traceId } = view.model.trace;
  const compare = make(
    'button',
    { type: 'button', class: 'act', 'aria-label': 'Compare with another trace' },
    'another trace',
    icon('down'),
  );
  const baselineLink = make('a', { class: 'button', href: pageUrl('compare', { a: traceId, b: 'usual' }) }, 'Compare with baseline');
  popup(
    compare,
    (close) => [
      make(
        'form',
        {
          class: 'range-form',
          onsubmit: (/** @type {SubmitEvent} */ event) => {
            event.preventDefault();
            const typed = new FormData(/** @type {HTMLFormElement} */ (event.target)).get('other');
            const other = /[0-9a-f]{32}|[0-9a-f]{16}/i.exec(String(typed).replaceAll('-', ''))?.[0];
            if (!other) return showToast('A trace ID has 32 hexadecimal digits');
            close();
            navigate(pageUrl('compare', { a: traceId, b: other.toLowerCase() }));
          },
        },
        make(
          'span',
          { class: 'field' },
          make('input', { name: 'other', 'aria-label': 'ID of another trace', placeholder: 'ID of another trace' }),
        ),
        make('button', { class: 'button' }, 'Compare'),
      ),
    ],
    'Compare with another trace',
  );
  const copyButtons = [
    button('Copy link', () => void copyLink(), 'act'),
    button('Copy ID', () => void copyText(traceId, 'the trace ID'), 'act'),
  ];
  const erase = eraseButton(() => ({ trace: traceId }), 'act');
  return make('span', { class: 'row trace-actions' }, baselineLink, compare, jsonLink(traceId), copyButtons, archive, erase);
}

/** A link cannot send tenant headers, so with selected tenants or members the response is downloaded as a file. @param {string} traceId */
function jsonLink(traceId) {
  // Adjustments change ids and times, so an import of the file would not recognize the stored spans.
  const path = `jaeger/api/traces/${traceId}?raw=true`;
  if (!getParam('tenant') && !getParam('members'))
    return make('a', { class: 'act', href: `${apiBase()}${path}`, target: '_blank' }, 'JSON');
  return button(
    'JSON',
    async () => {
      try {
        saveFile(`${traceId}.json`, await (await apiFetch(path)).blob());
      } catch (error) {
        showToast(error instanceof Error ? error.message : String(error));
      }
    },
    'act',
  );
}

// One row of the timeline. Its elements are made once, and filled anew when it scrolls to another span.

import { make, svg } from '../shared/dom.js';
import { count, counted, duration } from '../shared/format.js';
import { Cover, boxes, failureMark, pixel, strips } from './bars.js';
import { FAILED, attributeOf, endOf, nameOf, serviceOf, timeOf } from './outline.js';
import { marked } from './marked.js';
import { spoken } from './spoken.js';

/** @typedef {import('./view.js').View} View */
/** @typedef {import('./bars.js').Scale} Scale */
/** @typedef {import('./types.js').Group} Group */

export const HEIGHT = 22;
const FOLD = { open: 'M3 4.5 6 7.5 9 4.5', closed: 'M4.5 3 7.5 6 4.5 9' };

export class Row {
  constructor() {
    this.deep = make('span', { class: 'span-deep' });
    this.foldPath = svg('path');
    this.fold = make(
      'span',
      { class: 'span-fold' },
      svg('svg', { class: 'i', viewBox: '0 0 12 12', 'aria-hidden': 'true' }, this.foldPath),
    );
    this.service = make('span', { class: 'span-service' });
    this.name = make('span', { class: 'span-name' });
    this.times = make('span', { class: 'span-times' });
    this.more = make('span', { class: 'span-more cut' });
    this.took = make('span', { class: 'span-took', role: 'gridcell' });
    this.bar = svg('path', { class: 'span-bar' });
    this.wait = svg('path', { class: 'span-wait' });
    this.path = svg('path', { class: 'critical' });
    this.mark = svg('path', { class: 'span-bad' });
    this.element = make(
      'div',
      { class: 'span-row', role: 'row' },
      make(
        'span',
        { class: 'span-tree', role: 'gridcell' },
        this.deep,
        this.fold,
        make('span', { class: 'mark' }),
        this.service,
        this.name,
        this.times,
        this.more,
      ),
      this.took,
      make(
        'span',
        { class: 'span-lane', role: 'gridcell' },
        svg('svg', { 'aria-hidden': 'true' }, this.wait, this.bar, this.path, this.mark),
      ),
    );
    this.row = -1;
  }

  /** @param {View} view @param {number} at Its place among the rows @param {Scale} scale @param {number} step Pixels for each level */
  show(view, at, scale, step) {
    const { rows, model } = view;
    this.row = rows.id[at] ?? 0;
    const group = view.group(this.row);
    const span = group?.members[0] ?? this.row;
    const depth = rows.depth[this.row] ?? 0;
    const element = this.element;
    element.id = `row-${this.row}`;
    element.style.top = `${at * HEIGHT}px`;
    element.className = `span-row ${model.colour(span, group)}`;
    this.deep.style.width = `${depth * step}px`;
    this.deep.style.setProperty('--step', `${step}px`);
    const opens = view.canOpen(this.row);
    const open = Boolean(view.openNow[this.row]);
    this.foldPath.setAttribute('d', opens ? FOLD[open ? 'open' : 'closed'] : '');
    this.#texts(view, span, group, open);
    this.#bars(view, span, group, open, scale);
    element.setAttribute('aria-rowindex', String(at + 2));
    element.setAttribute('aria-level', String(depth + 1));
    element.setAttribute('aria-posinset', String(rows.place[this.row]));
    element.setAttribute('aria-setsize', String(rows.siblings[this.row]));
    if (opens) element.setAttribute('aria-expanded', String(open));
    else element.removeAttribute('aria-expanded');
    this.select(view);
  }

  /** @param {View} view */
  select(view) {
    const on = view.row === this.row;
    this.element.classList.toggle('on', on);
    this.element.setAttribute('aria-selected', String(on));
  }

  /** @param {View} view @param {number} span @param {Group | undefined} group @param {boolean} open */
  #texts(view, span, group, open) {
    const { trace, tree } = view.model;
    const failed = group ? group.failed > 0 : trace.status[span] === FAILED;
    const causes = view.causes.filter((one) => (one.group ? one.group === group : !group && one.span === span));
    const because = (/** @type {import('./types.js').Cause['reason']} */ reason) => causes.find((one) => one.reason === reason);
    const { service, name } = group ?? { service: serviceOf(trace, span), name: nameOf(trace, span) };
    const below = open ? 0 : group ? group.below : (tree.below[span] ?? 0);
    const failedBelow = open ? 0 : group ? group.failedBelow : (tree.failedBelow[span] ?? 0);
    const wanted = view.keep && !group && view.only !== 'critical' ? (view.only === 'failed' ? failed : view.matches.includes(span)) : true;
    this.element.classList.toggle('above', !wanted);
    marked(this.service, service, view.find);
    marked(this.name, name, view.find);
    this.times.textContent = group ? `×${count(group.members.length)}` : '';
    this.times.classList.toggle('warning', Boolean(because('repeated')));
    const hidden =
      below > 0 ? (failedBelow > 0 ? `${count(failedBelow)} failed of ${counted(below, 'span')} below` : counted(below, 'more span')) : '';
    const wait = group ? undefined : view.waits.get(span);
    const remark = view.remarks.get(this.row);
    const parts = group
      ? failedBelow > 0
        ? [hidden, remark, groupText(group)]
        : [remark, groupText(group), hidden]
      : [hidden || (remark ?? attributeOf(trace, span)), hidden && remark];
    if (wait) parts.splice(because('waited') && !failed ? 0 : 1, 0, waitText(wait));
    const text = parts.filter(Boolean).join(', ');
    const bad = failed || failedBelow > 0;
    this.more.classList.toggle('failed', bad);
    this.more.classList.toggle('warning', !bad && Boolean(because('waited')));
    marked(this.more, failed && !text ? 'failed' : text, view.find);
    if (bad) this.more.prepend(make('b', { class: 'exclaim', 'aria-hidden': 'true' }, '!'));
    const took = group ? group.total : (trace.duration[span] ?? 0);
    this.took.textContent = duration(took);
    const slow = because('slow');
    this.took.classList.toggle('warning', Boolean(slow ?? because('repeated')));
    this.element.setAttribute(
      'aria-label',
      [
        service,
        name,
        group && `${group.members.length} calls`,
        spoken(took),
        slow && `usually ${spoken(slow.usual ?? 0)}`,
        failed && 'failed',
        text,
        view.model.on[span] && 'on the critical path',
      ]
        .filter(Boolean)
        .join(', '),
    );
  }

  /** @param {View} view @param {number} span @param {Group | undefined} group @param {boolean} open @param {Scale} scale */
  #bars(view, span, group, open, scale) {
    const { model } = view;
    const { trace } = model;
    const start = trace.start[span] ?? 0;
    const end = group ? group.end : endOf(trace, span);
    this.bar.setAttribute(
      'd',
      group
        ? strips(
            scale,
            group.members.map((member) => [trace.start[member] ?? 0, endOf(trace, member)]),
            5,
            8,
          )
        : boxes(scale, [[start, end]], 5, 8),
    );
    const waited = new Cover(scale);
    for (const one of view.waits.size > 0 ? (group?.members ?? [span]) : []) {
      const wait = view.waits.get(one);
      if (wait) waited.add(...timeOf(trace, wait));
    }
    // A message from another trace was sent before the axis begins: its line comes in from the margin.
    const own = view.waits.get(span);
    const [sent, taken] = own ? timeOf(trace, own) : [Infinity, 0];
    this.wait.setAttribute('d', waited.path(9, 1) + (sent < scale.from && taken >= scale.from ? 'M-10 9h10v1h-10z' : ''));
    this.wait.classList.toggle(
      'warning',
      view.causes.some((cause) => cause.reason === 'waited' && cause.span === span),
    );
    // What is folded away shows its part of the path here.
    const critical = new Cover(scale);
    const add = critical.add.bind(critical);
    if (!group) model.criticalParts(span, !open, add);
    else if (!open) for (const member of group.members) model.criticalParts(member, true, add);
    // Below a long bar a few single pixels say nothing.
    const isLong = pixel(scale, end) - pixel(scale, start) > 40;
    this.path.setAttribute('d', critical.path(15, 2, isLong ? 6 : 0));
    const failed = group ? group.failed > 0 : trace.status[span] === FAILED;
    this.mark.setAttribute('d', failed ? failureMark(scale, start, end) : '');
  }
}

/** @param {Group} group */
function groupText(group) {
  const failed = group.failed > 0 ? `${count(group.failed)} failed, ` : '';
  const times = new Set([group.shortest, group.longest].map(duration));
  return `${failed}${[...times].join(' to ')} each`;
}

/** @param {import('./types.js').Wait} wait */
function waitText({ sent, waited, usual }) {
  return `${sent ? 'its message ' : ''}waited ${duration(waited)}${usual === null ? '' : `, usually ${duration(usual)}`}`;
}

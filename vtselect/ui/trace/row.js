// One timeline row. Its elements are created once and reused for other spans while scrolling.

import { make, svg } from '../shared/dom.js';
import { count, pluralize, duration } from '../shared/format.js';
import { cutClasses } from '../shared/names.js';
import { longestPause } from './annotations.js';
import { PixelCoverage, boxPath, failureMark, lanesPath, toPixel, stripedPath } from './bars.js';
import { describeConcurrency, intervalsOf, splitIntoLanes } from './concurrency.js';
import { eventMarks } from './event_marks.js';
import { attributeOf, endOf, hasFailed, nameOf, serviceOf, waitInterval } from './outline.js';
import { setHighlightedText } from './highlight.js';
import { spokenDuration } from './spoken.js';
import { timeOutsideServer } from './transit.js';

/** @typedef {import('./view.js').TraceView} TraceView */
/** @typedef {import('./bars.js').Scale} Scale */
/** @typedef {import('./types.js').CallGroup} CallGroup */
/** @typedef {import('./types.js').Trace} Trace */

export const ROW_HEIGHT = 22;
/** No more lines of concurrent calls fit into a row. */
const MAX_LANES = 6;
const MAX_NAMED_CALLEES = 2;
const FOLD_ICONS = { open: 'M3 4.5 6 7.5 9 4.5', closed: 'M4.5 3 7.5 6 4.5 9' };

export class TimelineRow {
  /** @param {import('./annotation_loader.js').AnnotationLoader} annotations */
  constructor(annotations) {
    this.annotations = annotations;
    this.indent = make('span', { class: 'span-deep' });
    this.foldPath = svg('path');
    this.fold = make(
      'span',
      { class: 'span-fold' },
      svg('svg', { class: 'i', viewBox: '0 0 12 12', 'aria-hidden': 'true' }, this.foldPath),
    );
    this.service = make('span', {}, make('bdi'));
    this.name = make('span', {}, make('bdi'));
    this.repeatCount = make('span', { class: 'span-times' });
    this.remark = make('span', { class: 'span-more cut' });
    this.durationCell = make('span', { class: 'span-took', role: 'gridcell' });
    this.bar = svg('path', { class: 'span-bar' });
    this.wait = svg('path', { class: 'span-wait' });
    this.path = svg('path', { class: 'critical' });
    this.mark = svg('path', { class: 'span-bad' });
    this.pause = svg('path', { class: 'span-pause' });
    this.events = svg('g', { class: 'event-marks' });
    this.element = make(
      'div',
      { class: 'span-row', role: 'row' },
      make(
        'span',
        { class: 'span-tree', role: 'gridcell' },
        this.indent,
        this.fold,
        make('span', { class: 'mark' }),
        this.service,
        this.name,
        this.repeatCount,
        this.remark,
      ),
      this.durationCell,
      make(
        'span',
        { class: 'span-lane', role: 'gridcell' },
        svg('svg', { 'aria-hidden': 'true' }, this.wait, this.bar, this.pause, this.path, this.events, this.mark),
      ),
    );
    this.row = -1;
  }

  /**
   * @param {TraceView} view
   * @param {number} index Index in the row list
   * @param {Scale} scale
   * @param {number} step Indentation per level, in pixels
   */
  show(view, index, scale, step) {
    const { rows, model } = view;
    this.row = rows.id[index] ?? 0;
    const group = view.group(this.row);
    const span = group?.members[0] ?? this.row;
    const depth = rows.depth[this.row] ?? 0;
    const element = this.element;
    element.id = `row-${this.row}`;
    element.style.top = `${index * ROW_HEIGHT}px`;
    element.className = `span-row ${model.color(span, group)}`;
    this.indent.style.width = `${depth * step}px`;
    this.indent.style.setProperty('--step', `${step}px`);
    const isExpandable = view.canOpen(this.row);
    const open = Boolean(view.expanded[this.row]);
    this.foldPath.setAttribute('d', isExpandable ? FOLD_ICONS[open ? 'open' : 'closed'] : '');
    this.#drawTexts(view, span, group, open);
    this.#drawBars(view, span, group, open, scale);
    this.#drawEvents(view, span, group ? [] : (this.annotations.get(span)?.events ?? []), scale);
    element.setAttribute('aria-rowindex', String(index + 2));
    element.setAttribute('aria-level', String(depth + 1));
    element.setAttribute('aria-posinset', String(rows.place[this.row]));
    element.setAttribute('aria-setsize', String(rows.siblings[this.row]));
    if (isExpandable) element.setAttribute('aria-expanded', String(open));
    else element.removeAttribute('aria-expanded');
    this.select(view);
  }

  /** @param {TraceView} view */
  select(view) {
    const isSelected = view.row === this.row;
    this.element.classList.toggle('on', isSelected);
    this.element.setAttribute('aria-selected', String(isSelected));
  }

  /** @param {TraceView} view @param {number} span @param {CallGroup | undefined} group @param {boolean} open */
  #drawTexts(view, span, group, open) {
    const { trace, tree } = view.model;
    const failed = group ? group.failed > 0 : hasFailed(trace, span);
    const causes = view.causes.filter((cause) => (cause.group ? cause.group === group : !group && cause.span === span));
    const causeFor = (/** @type {import('./types.js').Cause['reason']} */ reason) => causes.find((cause) => cause.reason === reason);
    const { service, name } = group ?? { service: serviceOf(trace, span), name: nameOf(trace, span) };
    const below = open ? 0 : group ? group.below : (tree.below[span] ?? 0);
    const failedBelow = open ? 0 : group ? group.failedBelow : (tree.failedBelow[span] ?? 0);
    const isMatch =
      view.keep && !group && view.only !== 'critical' ? (view.only === 'failed' ? failed : view.matches.includes(span)) : true;
    this.element.classList.toggle('above', !isMatch);
    showName(this.service, 'span-service', service, view.highlighted);
    showName(this.name, 'span-name', name, view.highlighted);
    this.repeatCount.textContent = group ? `×${count(group.members.length)}` : '';
    this.repeatCount.classList.toggle('warning', Boolean(causeFor('repeated')));
    const hidden =
      below > 0
        ? failedBelow > 0
          ? `${count(failedBelow)} failed of ${pluralize(below, 'span')} below`
          : pluralize(below, 'more span')
        : '';
    const wait = group ? undefined : view.waits.get(span);
    const remark = view.remarks.get(this.row);
    const parts = group
      ? failedBelow > 0
        ? [hidden, remark, groupText(group)]
        : [remark, groupText(group), hidden]
      : [hidden || (remark ?? this.#summary(trace, span)), hidden && remark];
    if (wait) parts.splice(causeFor('waited') && !failed ? 0 : 1, 0, waitText(wait));
    const outside = group ? null : timeOutsideServer(view.model, span);
    const showsOutside = outside !== null && outside.isNotable && !failed && failedBelow === 0;
    if (showsOutside) parts.unshift(`${duration(outside.nanos)} outside the server`);
    this.remark.classList.toggle('outside-server', showsOutside);
    const text = parts.filter(Boolean).join(', ');
    const hasFailure = failed || failedBelow > 0;
    this.remark.classList.toggle('failed', hasFailure);
    this.remark.classList.toggle('warning', !hasFailure && Boolean(causeFor('waited')));
    setHighlightedText(this.remark, failed && !text ? 'failed' : text, view.highlighted);
    if (hasFailure) this.remark.prepend(make('b', { class: 'exclaim', 'aria-hidden': 'true' }, '!'));
    this.remark.title = text;
    const elapsed = group ? groupDuration(trace, group) : (trace.duration[span] ?? 0);
    this.durationCell.textContent = duration(elapsed);
    const slow = causeFor('slow');
    this.durationCell.classList.toggle('warning', Boolean(slow ?? causeFor('repeated')));
    this.element.setAttribute(
      'aria-label',
      [
        service,
        name,
        group && `${group.members.length} calls`,
        spokenDuration(elapsed),
        slow && `usually ${spokenDuration(slow.usual ?? 0)}`,
        failed && 'failed',
        text,
        view.model.onCriticalPath[span] && 'on the critical path',
      ]
        .filter(Boolean)
        .join(', '),
    );
  }

  /** The most telling text of a span. @param {Trace} trace @param {number} span */
  #summary(trace, span) {
    const attribute = attributeOf(trace, span);
    const annotation = this.annotations.get(span);
    if (!annotation || this.annotations.hasChosenAttribute) return attribute;
    const failed = hasFailed(trace, span);
    if (failed && annotation.exception) return annotation.exception;
    const pause = failed ? null : longestPause(trace, span, annotation.events);
    return [pause && `${duration(pause.length)} after “${pause.name}”`, annotation.grpcStatus, attribute].filter(Boolean).join(', ');
  }

  /** @param {TraceView} view @param {number} span @param {import('./event_marks.js').Events} events @param {Scale} scale */
  #drawEvents({ model: { trace } }, span, events, scale) {
    const start = trace.start[span] ?? 0;
    const pause = longestPause(trace, span, events);
    this.pause.setAttribute('d', pause ? boxPath(scale, [[start + pause.at, start + pause.at + pause.length]], 6, 6) : '');
    this.events.replaceChildren(...eventMarks(scale, start, events));
  }

  /** @param {TraceView} view @param {number} span @param {CallGroup | undefined} group @param {boolean} open @param {Scale} scale */
  #drawBars(view, span, group, open, scale) {
    const { model } = view;
    const { trace } = model;
    const start = trace.start[span] ?? 0;
    const end = group ? group.end : endOf(trace, span);
    this.bar.setAttribute('d', group ? groupPath(scale, trace, group) : boxPath(scale, [[start, end]], 5, 8));
    const waited = new PixelCoverage(scale);
    for (const member of view.waits.size > 0 ? (group?.members ?? [span]) : []) {
      const wait = view.waits.get(member);
      if (wait) waited.add(...waitInterval(trace, wait));
    }
    // A message from another trace was sent before the axis starts, so its line enters from the margin.
    const ownWait = view.waits.get(span);
    const [sent, consumed] = ownWait ? waitInterval(trace, ownWait) : [Infinity, 0];
    this.wait.setAttribute('d', waited.path(9, 1) + (sent < scale.from && consumed >= scale.from ? 'M-10 9h10v1h-10z' : ''));
    this.wait.classList.toggle(
      'warning',
      view.causes.some((cause) => cause.reason === 'waited' && cause.span === span),
    );
    // A collapsed row also shows the critical path of its descendants.
    const critical = new PixelCoverage(scale);
    const add = critical.add.bind(critical);
    if (!group) model.criticalParts(span, !open, add);
    else if (!open) for (const member of group.members) model.criticalParts(member, true, add);
    // Under a long bar, a few isolated pixels are noise.
    const isLong = toPixel(scale, end) - toPixel(scale, start) > 40;
    this.path.setAttribute('d', critical.path(15, 2, isLong ? 6 : 0));
    const failed = group ? group.failed > 0 : hasFailed(trace, span);
    this.mark.setAttribute('d', failed ? failureMark(scale, start, end) : '');
  }
}

/** @param {HTMLElement} element Contains a `<bdi>` @param {string} className @param {string} name @param {string} find */
function showName(element, className, name, find) {
  element.className = `${className} ${cutClasses(name)}`;
  element.title = name;
  setHighlightedText(/** @type {HTMLElement} */ (element.firstElementChild), name, find);
}

/** @param {Scale} scale @param {Trace} trace @param {CallGroup} group */
function groupPath(scale, trace, { members, concurrency }) {
  const calls = intervalsOf(trace, members);
  return concurrency > 1 ? lanesPath(scale, splitIntoLanes(calls, Math.min(concurrency, MAX_LANES))) : stripedPath(scale, calls, 5, 8);
}

/** The sum of concurrent calls would exceed the length of their bar. @param {Trace} trace @param {CallGroup} group */
const groupDuration = (trace, group) => (group.concurrency > 1 ? group.end - (trace.start[group.members[0] ?? 0] ?? 0) : group.total);

/** The most telling parts come first, because the end may be cut off. @param {CallGroup} group */
function groupText(group) {
  const callees = group.callees.length > MAX_NAMED_CALLEES ? pluralize(group.callees.length, 'service') : group.callees.join(' and ');
  const times = new Set([group.shortest, group.longest].map(duration));
  const parts = [
    group.failed > 0 && `${count(group.failed)} failed`,
    callees && `→ ${callees}`,
    describeConcurrency(group),
    group.operation,
    `${[...times].join(' to ')} each`,
  ];
  return parts.filter(Boolean).join(', ');
}

/** @param {import('./types.js').QueueWait} wait */
function waitText({ sent, waited, usual }) {
  return `${sent ? 'its message ' : ''}waited ${duration(waited)}${usual === null ? '' : `, usually ${duration(usual)}`}`;
}

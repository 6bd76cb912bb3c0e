// Pointer handling for a chart: tooltip, click and drag.

import { make } from '../shared/dom.js';

/** @typedef {{ x: number, y: number }} ChartPoint From 0 to 1 */

/** @param {number} fraction */
export const percent = (fraction) => `${(fraction * 100).toFixed(3)}%`;

/**
 * @param {HTMLElement} chart
 * @param {{ tooltip: (at: ChartPoint) => string, click: (at: ChartPoint) => void, drag: (from: ChartPoint, to: ChartPoint) => void, selectsArea: boolean }} handlers
 *   `drag` gets the top left corner first; without `selectsArea`, a drag selects only time
 */
export function attachPointer(chart, handlers) {
  const tip = make('span', { class: 'tip', hidden: true });
  const dragBox = make('div', { class: 'drawn', hidden: true });
  chart.append(dragBox, tip);
  /** @type {ChartPoint | null} */
  let from = null;
  /** @param {PointerEvent} event @returns {ChartPoint} */
  const positionOf = (event) => {
    const box = chart.getBoundingClientRect();
    const clamp = (/** @type {number} */ value) => Math.min(0.99999, Math.max(0, value));
    return { x: clamp((event.clientX - box.left) / box.width), y: clamp((event.clientY - box.top) / box.height) };
  };
  /** @param {ChartPoint} to */
  const corners = (to) => {
    const start = from ?? to;
    return [
      { x: Math.min(start.x, to.x), y: handlers.selectsArea ? Math.min(start.y, to.y) : 0 },
      { x: Math.max(start.x, to.x), y: handlers.selectsArea ? Math.max(start.y, to.y) : 1 },
    ];
  };
  chart.addEventListener('pointermove', (event) => {
    const position = positionOf(event);
    tip.textContent = handlers.tooltip(position);
    tip.hidden = tip.textContent === '';
    tip.style.left = percent(position.x);
    tip.classList.toggle('to-left', position.x > 0.7);
    if (!from) return;
    const [first, last] = corners(position);
    if (!first || !last) return;
    dragBox.hidden = false;
    Object.assign(dragBox.style, {
      left: percent(first.x),
      width: percent(last.x - first.x),
      top: percent(first.y),
      height: percent(last.y - first.y),
    });
  });
  chart.addEventListener('pointerleave', () => {
    tip.hidden = true;
  });
  chart.addEventListener('pointerdown', (event) => {
    if (event.button !== 0 || (event.target instanceof Element && event.target.closest('button'))) return;
    from = positionOf(event);
    chart.setPointerCapture(event.pointerId);
    event.preventDefault();
  });
  chart.addEventListener('pointerup', (event) => {
    if (!from) return;
    const to = positionOf(event);
    const box = chart.getBoundingClientRect();
    const isClick = Math.abs(to.x - from.x) * box.width < 4 && (!handlers.selectsArea || Math.abs(to.y - from.y) * box.height < 4);
    const [first, last] = corners(to);
    from = null;
    dragBox.hidden = true;
    if (isClick) handlers.click(to);
    else if (first && last) handlers.drag(first, last);
  });
  chart.addEventListener('pointercancel', () => {
    from = null;
    dragBox.hidden = true;
  });
}

// Number formatting: durations with three significant digits, counts with separators, percentages with at most one decimal.

const UNIT_SIZES = /** @type {const} */ ([
  [1e9, 's'],
  [1e6, 'ms'],
  [1e3, 'µs'],
]);

/** `1.24 s`, `84.0 ms`, `2 min 05 s`. @param {number | bigint | string} nanos @returns {string} */
export function duration(nanos) {
  const value = Number(nanos);
  if (!Number.isFinite(value)) return '–';
  if (value < 0) return `−${duration(-value)}`;
  if (value >= 59.95e9) return longDuration(Math.round(value / 1e9));
  for (const [size, unit] of UNIT_SIZES) {
    // A value that rounds up to 1000 is shown as 1.00 of the next unit.
    if (value >= size * 0.9995) return `${threeDigits(value / size)} ${unit}`;
  }
  return `${Math.round(value)} ns`;
}

/** @param {number} seconds */
function longDuration(seconds) {
  const pad = (/** @type {number} */ n) => String(n).padStart(2, '0');
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min ${pad(seconds % 60)} s`;
  const minutes = Math.round(seconds / 60);
  if (minutes < 1440) return `${Math.floor(minutes / 60)} h ${pad(minutes % 60)} min`;
  return `${threeDigits(seconds / 86400)} d`;
}

/** Three significant digits. @param {number} value */
export function threeDigits(value) {
  if (value >= 99.95) return count(Math.round(value));
  return value.toFixed(value >= 9.995 ? 1 : 2);
}

/** `12,480`. @param {number | bigint | string} value */
export function count(value) {
  return String(typeof value === 'number' ? Math.round(value) : value).replace(/\B(?=(\d{3})+(?!\d))/g, ',');
}

/** `214 spans`, `1 span`. @param {number} value @param {string} singular @param {string} [plural] */
export function pluralize(value, singular, plural = `${singular}s`) {
  return `${count(value)} ${value === 1 ? singular : plural}`;
}

/** Formats a fraction as `3.1 %`. A small value is never rounded to zero. @param {number} fraction */
export function formatPercent(fraction) {
  if (!Number.isFinite(fraction)) return '–';
  const percent = fraction * 100;
  if (percent <= 0) return '0 %';
  if (percent < 0.1) return '<0.1 %';
  if (percent > 99.9 && percent < 100) return '>99.9 %';
  return `${percent >= 100 ? count(Math.round(percent)) : percent.toFixed(1).replace(/\.0$/, '')} %`;
}

/** Events per second: `41.3`, `0.02`. @param {number} perSecond */
export function rate(perSecond) {
  if (perSecond <= 0) return '0';
  if (perSecond < 0.01) return '<0.01';
  return perSecond < 1 ? perSecond.toFixed(2) : threeDigits(perSecond);
}

/** `3.20 GiB`. @param {number} value */
export function bytes(value) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  const unitIndex = value < 1024 ? 0 : Math.min(Math.floor(Math.log2(value) / 10), units.length - 1);
  return `${unitIndex === 0 ? Math.round(value) : threeDigits(value / 1024 ** unitIndex)} ${units[unitIndex]}`;
}

/** Isolates bidirectional text, like `isolatedNames` but for plain strings. @param {string} name */
export const bidiIsolate = (name) => `\u2068${name}\u2069`;

const UNITS = { ns: 1, us: 1e3, µs: 1e3, μs: 1e3, ms: 1e6, s: 1e9, m: 60e9, min: 60e9, h: 3600e9, d: 86400e9, w: 604800e9 };

/** Nanoseconds of `1.5s`, `2 min` or `1h30m`; NaN for anything else. @param {string} text */
export function parseDuration(text) {
  let total = 0;
  const rest = text.replace(/\s*([\d.]+)\s*(ns|us|µs|μs|ms|min|[smhdw])\s*/g, (_, number, unit) => {
    total += Number(number) * UNITS[/** @type {keyof typeof UNITS} */ (unit)];
    return '';
  });
  return rest === '' && text.trim() !== '' ? total : NaN;
}

/** Formats a duration losslessly for LogsQL and URLs: `1500ms`. @param {number} nanos An integer */
export function serializeDuration(nanos) {
  const value = Math.round(nanos);
  for (const [size, unit] of [
    [1e9, 's'],
    [1e6, 'ms'],
    [1e3, 'us'],
  ]) {
    if (value >= Number(size) && value % Number(size) === 0) return `${value / Number(size)}${unit}`;
  }
  return `${value}ns`;
}

// Toasts, screen reader announcements, and copying to the clipboard.

import { make } from './dom.js';

/** @type {HTMLElement | undefined} */
let liveRegion;
let hideTimer = 0;

/** Announces the text to screen readers only. @param {string} text */
export function announce(text) {
  liveRegion ??= make('div', { class: 'unseen', role: 'status' });
  if (!liveRegion.isConnected) document.body.append(liveRegion);
  liveRegion.textContent = text;
}

/** Shows a message for five seconds. @param {string} text */
export function showToast(text) {
  clearTimeout(hideTimer);
  document.querySelector('.said')?.remove();
  const toast = make('div', { class: 'said', role: 'status' }, text);
  document.body.append(toast);
  hideTimer = window.setTimeout(() => toast.remove(), 5000);
}

/** @param {string} text @param {string} label Name for the confirmation message */
export async function copyText(text, label) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    copyWithExecCommand(text);
  }
  showToast(`Copied ${label}`);
}

/** Fallback for pages without HTTPS, where the Clipboard API is unavailable. @param {string} text */
function copyWithExecCommand(text) {
  const field = make('textarea', { class: 'unseen' });
  const focused = document.activeElement;
  field.value = text;
  (document.querySelector('dialog[open]') ?? document.body).append(field);
  field.select();
  document.execCommand('copy');
  field.remove();
  if (focused instanceof HTMLElement) focused.focus();
}

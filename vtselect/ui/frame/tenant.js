// Whose spans are shown. Hidden where there is no choice.

import { change, get } from '../shared/address.js';
import { fill, icon, make } from '../shared/dom.js';
import { choice, popup } from '../shared/popup.js';

/** @typedef {import('../shared/types.js').About} About */

/** From so many tenants on, a field narrows the list. */
const MANY = 10;

/** @param {About} known */
export function tenantButton(known) {
  const now = known.tenant || get('tenant');
  // Most servers without users have one tenant, though anybody could name others.
  const hasChoice = known.tenants.length > 1 || (known.user !== null && known.more_tenants);
  if (!hasChoice && !get('tenant')) return null;
  const shown = known.tenants.find((tenant) => tenant.id === now);
  const button = make('button', { type: 'button', class: 'quiet', title: 'Tenant' }, shown?.name || now, icon('down'));
  return popup(
    button,
    (close) => {
      /** All that was read belongs to the tenant before: the frame begins anew where the address names another. @param {string} tenant */
      const show = (tenant) => {
        close();
        change({ tenant });
      };
      return [...listed(known.tenants, now, show), known.more_tenants && other(show)];
    },
    'Tenant',
  );
}

/** By their names, with a field that narrows them where they are many. @param {About['tenants']} tenants @param {string} now @param {(tenant: string) => void} show */
function listed(tenants, now, show) {
  const text = (/** @type {About['tenants'][number]} */ tenant) => tenant.name || tenant.id;
  const sorted = [...tenants].sort((a, b) => text(a).localeCompare(text(b), undefined, { numeric: true }));
  const list = make('div', {});
  const field = make('input', { 'aria-label': 'Find a tenant', placeholder: 'Find a tenant', autofocus: true });
  const draw = () => {
    const found = sorted.filter((tenant) => `${text(tenant)} ${tenant.id}`.toLowerCase().includes(field.value.trim().toLowerCase()));
    const choices = found.map((tenant) =>
      choice(text(tenant), () => show(tenant.id), { on: tenant.id === now, hint: tenant.name ? tenant.id : '' }),
    );
    fill(list, choices, field.value !== '' && found.length === 0 && make('p', { class: 'second small' }, 'No tenant has this name'));
  };
  field.addEventListener('input', draw);
  field.addEventListener('keydown', (event) => event.key === 'Enter' && list.querySelector('button')?.click());
  draw();
  return [tenants.length >= MANY && make('div', { class: 'range-form' }, make('span', { class: 'field' }, field)), list];
}

/** Tenants that have no names are not listed. @param {(tenant: string) => void} show */
function other(show) {
  const field = make('input', { 'aria-label': 'Other tenant', placeholder: 'Other: 12:0', pattern: '\\d+(:\\d+)?' });
  return make(
    'form',
    {
      class: 'range-form',
      onsubmit: (/** @type {Event} */ event) => {
        event.preventDefault();
        if (field.value) show(field.value.includes(':') ? field.value : `${field.value}:0`);
      },
    },
    make('span', { class: 'field' }, field),
    make('button', { class: 'button' }, 'Show'),
  );
}

// The tenant selector. Hidden if there is nothing to choose.

import { encodeList, fullTenantId, selectedTenants, setParams, getParam } from '../shared/address.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { popup } from '../shared/popup.js';
import { multiChoice } from './multi_choice.js';

/** @typedef {import('../shared/types.js').ServerInfo} ServerInfo */

/** With this many tenants, the list gets a search field. */
const MIN_TENANTS_FOR_SEARCH = 10;

/** @param {ServerInfo} info */
export function tenantButton(info) {
  const currentIds = getParam('tenant') ? selectedTenants() : [info.tenant];
  // Most servers without users have one tenant, although any client could name others.
  const hasChoice = info.tenants.length > 1 || (info.user !== null && info.more_tenants);
  if (!hasChoice && !getParam('tenant')) return null;
  const current = currentIds.map((id) => info.tenants.find((tenant) => tenant.id === id) ?? { id, name: null });
  // A selected tenant must be listed, so that it can be deselected.
  const listed = [...new Set([...info.tenants, ...current])];
  const label = make('span', { class: 'cut' }, current.map(({ id, name }) => name || id).join(', '));
  const button = make('button', { type: 'button', class: 'quiet scope', title: 'Tenant' }, label, icon('down'));
  return popup(
    button,
    (close) => {
      /**
       * The top bar reloads the page when the tenant in the URL changes, because all loaded data belongs to the old one.
       * @param {string[]} ids
       */
      const select = (ids) => {
        close();
        setParams({ tenant: encodeList(ids) });
      };
      return [...tenantList(listed, currentIds, select), info.more_tenants && otherTenantForm(select)];
    },
    'Tenant',
  );
}

/**
 * Lists tenants by name, with a search field if there are many.
 * @param {ServerInfo['tenants']} tenants
 * @param {string[]} currentIds
 * @param {(ids: string[]) => void} select
 */
function tenantList(tenants, currentIds, select) {
  const choice = multiChoice(currentIds, select);
  const text = (/** @type {ServerInfo['tenants'][number]} */ tenant) => tenant.name || tenant.id;
  const sorted = [...tenants].sort((a, b) => text(a).localeCompare(text(b), undefined, { numeric: true }));
  const list = make('div', {});
  const field = make('input', { 'aria-label': 'Find a tenant', placeholder: 'Find a tenant', autofocus: true });
  const draw = () => {
    const found = sorted.filter((tenant) => `${text(tenant)} ${tenant.id}`.toLowerCase().includes(field.value.trim().toLowerCase()));
    const choices = found.map((tenant) => choice.item(tenant.id, text(tenant), tenant.name ? tenant.id : ''));
    setChildren(list, choices, field.value !== '' && found.length === 0 && make('p', { class: 'second small' }, 'No tenant has this name'));
  };
  field.addEventListener('input', draw);
  field.addEventListener('keydown', (event) => event.key === 'Enter' && list.querySelector('button')?.click());
  draw();
  return [
    tenants.length >= MIN_TENANTS_FOR_SEARCH && make('div', { class: 'range-form' }, make('span', { class: 'field' }, field)),
    list,
    choice.footer,
  ];
}

/** A form for entering tenant IDs, because unnamed tenants are not listed. @param {(ids: string[]) => void} select */
function otherTenantForm(select) {
  const field = make('input', {
    'aria-label': 'Other tenant',
    placeholder: 'Other: 12:0, 13:0',
    pattern: '\\d+(:\\d+)?(, *\\d+(:\\d+)?)*',
  });
  return make(
    'form',
    {
      class: 'range-form',
      onsubmit: (/** @type {Event} */ event) => {
        event.preventDefault();
        if (field.value) select(field.value.split(/, */).map(fullTenantId));
      },
    },
    make('span', { class: 'field' }, field),
    make('button', { class: 'button' }, 'Show'),
  );
}

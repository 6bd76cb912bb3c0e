// The tenant selector. Hidden if there is nothing to choose.

import { setParams, getParam } from '../shared/address.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { popupItem, popup } from '../shared/popup.js';

/** @typedef {import('../shared/types.js').ServerInfo} ServerInfo */

/** With this many tenants, the list gets a search field. */
const MIN_TENANTS_FOR_SEARCH = 10;

/** @param {ServerInfo} info */
export function tenantButton(info) {
  const currentId = info.tenant || getParam('tenant');
  // Most servers without users have one tenant, although any client could name others.
  const hasChoice = info.tenants.length > 1 || (info.user !== null && info.more_tenants);
  if (!hasChoice && !getParam('tenant')) return null;
  const shown = info.tenants.find((tenant) => tenant.id === currentId);
  const button = make('button', { type: 'button', class: 'quiet', title: 'Tenant' }, shown?.name || currentId, icon('down'));
  return popup(
    button,
    (close) => {
      /**
       * The top bar reloads the page when the tenant in the URL changes, because all loaded data belongs to the old one.
       * @param {string} tenant
       */
      const selectTenant = (tenant) => {
        close();
        setParams({ tenant });
      };
      return [...tenantList(info.tenants, currentId, selectTenant), info.more_tenants && otherTenantForm(selectTenant)];
    },
    'Tenant',
  );
}

/**
 * Lists tenants by name, with a search field if there are many.
 * @param {ServerInfo['tenants']} tenants
 * @param {string} currentId
 * @param {(tenant: string) => void} selectTenant
 */
function tenantList(tenants, currentId, selectTenant) {
  const text = (/** @type {ServerInfo['tenants'][number]} */ tenant) => tenant.name || tenant.id;
  const sorted = [...tenants].sort((a, b) => text(a).localeCompare(text(b), undefined, { numeric: true }));
  const list = make('div', {});
  const field = make('input', { 'aria-label': 'Find a tenant', placeholder: 'Find a tenant', autofocus: true });
  const draw = () => {
    const found = sorted.filter((tenant) => `${text(tenant)} ${tenant.id}`.toLowerCase().includes(field.value.trim().toLowerCase()));
    const choices = found.map((tenant) =>
      popupItem(text(tenant), () => selectTenant(tenant.id), { on: tenant.id === currentId, hint: tenant.name ? tenant.id : '' }),
    );
    setChildren(list, choices, field.value !== '' && found.length === 0 && make('p', { class: 'second small' }, 'No tenant has this name'));
  };
  field.addEventListener('input', draw);
  field.addEventListener('keydown', (event) => event.key === 'Enter' && list.querySelector('button')?.click());
  draw();
  return [tenants.length >= MIN_TENANTS_FOR_SEARCH && make('div', { class: 'range-form' }, make('span', { class: 'field' }, field)), list];
}

/** A form for entering a tenant ID, because unnamed tenants are not listed. @param {(tenant: string) => void} selectTenant */
function otherTenantForm(selectTenant) {
  const field = make('input', { 'aria-label': 'Other tenant', placeholder: 'Other: 12:0', pattern: '\\d+(:\\d+)?' });
  return make(
    'form',
    {
      class: 'range-form',
      onsubmit: (/** @type {Event} */ event) => {
        event.preventDefault();
        if (field.value) selectTenant(field.value.includes(':') ? field.value : `${field.value}:0`);
      },
    },
    make('span', { class: 'field' }, field),
    make('button', { class: 'button' }, 'Show'),
  );
}

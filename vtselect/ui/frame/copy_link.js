// Copies a shareable link: it has absolute times, and names the tenant if other users may default to another one.

import { serverInfo } from '../shared/about.js';
import { copyText } from '../shared/toast.js';
import { toIso, currentRange } from '../shared/time.js';
import { hasRange } from './range.js';

/** The tenant of users who have no tenants configured. */
const DEFAULT_TENANT = '0:0';

export async function copyLink() {
  const link = new URL(location.href);
  if (hasRange()) {
    const timeRange = currentRange();
    link.searchParams.delete('range');
    link.searchParams.set('from', toIso(timeRange.from));
    link.searchParams.set('to', toIso(timeRange.to));
  }
  const { tenant, tenants } = await serverInfo();
  if (tenant && !link.searchParams.get('tenant') && (tenant !== DEFAULT_TENANT || tenants.length > 1))
    link.searchParams.set('tenant', tenant);
  await copyText(link.href, 'the link');
}

// Reloads the data of the open page.

import { setParams } from './address.js';
import { refreshNow } from './time.js';

let refreshes = 0;

/** Part of the key of loaded data, because a fixed time range stays the same while late spans arrive. */
export const refreshCount = () => refreshes;

export function refresh() {
  refreshes += 1;
  refreshNow();
  setParams({}, { replace: true });
}

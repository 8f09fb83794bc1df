// Finds out which actions the user's policies deny. The node still authorizes every call.

import { call, connection } from './client.js';

/** The limit of CheckAccess. */
const NEEDS_PER_CALL = 100;

/** The call that is about to be sent. @type {{ needs: Need[], reasons: Promise<(string | null)[]> } | null} */
let batch = null;

/**
 * @param {Omit<Need, 'action'>} resource Empty if the user has yet to name it.
 * @param {string[]} operations @returns {Need[]}
 */
export const needs = (resource, ...operations) =>
  operations.map(operation => ({ ...resource, action: `${resource.table ? 'dynamodb' : 'kinesis'}:${operation}` }));

/** The buttons of one render share a call. @param {Need} need */
async function check(need) {
  if (!batch || batch.needs.length === NEEDS_PER_CALL) {
    /** @type {Need[]} */
    const collected = [];
    const reasons = Promise.resolve().then(() => {
      batch = null;
      return call('CheckAccess', { needs: collected });
    });
    batch = { needs: collected, reasons };
  }
  const index = batch.needs.push(need) - 1;
  return (await batch.reasons)[index];
}

/** Why the user may not take an action, or null. @param {Need[]} list @param {boolean} [isOneEnough] */
export async function denialOf(list, isOneEnough) {
  if (!connection.session.user) return null;
  const reasons = await Promise.all(list.map(check));
  return isOneEnough && reasons.includes(null) ? null : reasons.find(Boolean) ?? null;
}

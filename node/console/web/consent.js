// Changes for which the cluster may ask for consent.

import { call, requestId } from "./call.js";
import { confirmed } from "./ui.js";

/**
 * Makes a change, and shows the cluster's description of its consequence first, if it has one.
 * Returns `undefined` if the user declines.
 * @param {string} method
 * @param {object} request
 * @returns {Promise<any>}
 */
export async function callWithConsent(method, request) {
  try {
    return await call(method, { ...request, request_id: requestId() });
  } catch (error) {
    const consequence = /** @type {any} */ (error).metadata?.consequence;
    if (!consequence) throw error;
    if (!(await confirmed(`If you continue, ${consequence}.`, "Accept"))) return undefined;
    return call(method, { ...request, consent: true, request_id: requestId() });
  }
}

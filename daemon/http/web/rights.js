// What the token may do anywhere, so that menus offer nothing else. The servers decide in any case.

import { get, optional } from "./api.js";

let denied = new Set();

/** Whether the token may call an operation in at least one namespace. */
export const may = (operation) => !denied.has(operation);

export async function learnRights() {
  const answer = await optional(get("acl/check"));
  denied = new Set(answer?.Verdicts?.filter((verdict) => verdict.IsDeniedEverywhere).map((verdict) => verdict.Operation));
}

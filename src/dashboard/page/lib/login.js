// Single sign-on: the way to the provider, and back. The tab keeps the secrets of a login in between.

import { ApiError, post, signIn } from "./api.js";
import { recall, remember } from "./ui.js";

export async function startLogin() {
  const { url, state, verifier } = await post("/v1/session/oidc/start");
  remember("sessionStorage", "login", JSON.stringify({ state, verifier, view: location.hash }));
  location.assign(url);
}

/** Signs in if the provider has just sent the browser back. */
export async function finishLogin() {
  const answer = new URLSearchParams(location.search);
  if (!answer.has("state")) return;
  const { state, verifier, view = "" } = JSON.parse(recall("sessionStorage", "login") ?? "{}");
  remember("sessionStorage", "login", null);
  history.replaceState(null, "", location.pathname + view);
  dispatchEvent(new Event("hashchange"));
  // Otherwise, a link could sign a person in to somebody else's account.
  if (answer.get("state") !== state) throw new ApiError(403, "this sign-in did not begin in this tab", "try again");
  if (!answer.has("code")) {
    throw new ApiError(403, `the provider has refused the sign-in: ${answer.get("error_description") ?? answer.get("error")}`);
  }
  await signIn("/v1/session/oidc", { code: answer.get("code"), verifier });
}

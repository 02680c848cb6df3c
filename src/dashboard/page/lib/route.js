// The current view, which is kept in the fragment of the URL: `#/apps/shop/logs?service=web`.

import { Shared } from "./ui.js";

function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

function parse() {
  const [path, query] = location.hash.startsWith("#/") ? location.hash.slice(2).split("?") : [""];
  const [section, name, tab] = path.split("/").map(decode);
  return { section, name, tab, query: new URLSearchParams(query) };
}

export const route = new Shared(parse());
addEventListener("hashchange", () => route.set(parse()));

/** Returns the link to a view. */
export const href = (...parts) => `#/${parts.map(encodeURIComponent).join("/")}`;

/** Returns the one-time code of a sign-in link, if any, and removes it from the address bar and the history. */
export function takeCode() {
  if (!location.hash.startsWith("#code=")) return null;
  const code = decode(location.hash.slice("#code=".length));
  history.replaceState(null, "", location.pathname);
  return code;
}

// Preact with htm templates, and state that several components share. Templates render every value as text.

import htm from "../vendor/htm.js";

export const { render } = globalThis.preact;
export const { useEffect, useErrorBoundary, useId, useLayoutEffect, useMemo, useRef, useState } = globalThis.preactHooks;
export const html = htm.bind(globalThis.preact.h);

/** A value with listeners. */
export class Shared {
  listeners = new Set();

  constructor(value) {
    this.value = value;
  }

  set(value) {
    if (value === this.value) return;
    this.value = value;
    for (const listener of this.listeners) listener(value);
  }

  /** Returns a function that removes the listener. */
  listen(listener) {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }
}

/** Returns a shared value, and renders again when it changes. */
export function useShared(shared) {
  const [, setSeen] = useState(shared.value);
  useLayoutEffect(() => {
    setSeen(shared.value);
    return shared.listen(setSeen);
  }, [shared]);
  return shared.value;
}

/** Whether the tab is visible. Hidden tabs neither poll nor hold streams. */
export const visible = new Shared(!document.hidden);
document.addEventListener("visibilitychange", () => visible.set(!document.hidden));

/** The result of the last action: `{text}` or null. */
export const toast = new Shared(null);

/** Returns `value` once it has not changed for `delayMs`. */
export function useSettled(value, delayMs) {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), delayMs);
    return () => clearTimeout(timer);
  }, [value, delayMs]);
  return settled;
}

/** Reads from `localStorage` or `sessionStorage`. Returns null if the browser blocks it. */
export function recall(storage, key) {
  try {
    return globalThis[storage].getItem(`muster.${key}`);
  } catch {
    return null;
  }
}

/** Stores a value, or removes it if it is null. */
export function remember(storage, key, value) {
  try {
    if (value === null) globalThis[storage].removeItem(`muster.${key}`);
    else globalThis[storage].setItem(`muster.${key}`, value);
  } catch {
    // Blocked or full: the value is lost when the page is reloaded.
  }
}

/** Calls `load` once, and again when `key` changes. Returns `{data}` or `{error}`, and `{}` until then. */
export function useLoaded(load, key) {
  const [loaded, setLoaded] = useState({});
  useEffect(() => {
    let current = true;
    const show = (outcome) => current && setLoaded({ key, ...outcome });
    load().then((data) => show({ data }), (error) => show({ error }));
    return () => {
      current = false;
    };
  }, [key]);
  return loaded.key === key ? loaded : {};
}

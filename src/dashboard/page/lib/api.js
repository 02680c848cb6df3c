// The session, and requests to the API.

import { Shared, recall, remember } from "./ui.js";

/** Reads may ask every host, and wait for those that do not answer. */
const READ_TIMEOUT_MS = 20_000;
/** A change waits until several hosts have stored it. */
const CHANGE_TIMEOUT_MS = 90_000;
/** Registries and repositories may be slow and large. */
const TRANSFER_TIMEOUT_MS = 30 * 60_000;
/** The `Date` header has whole seconds and arrives late, so smaller differences between clocks are noise. */
const SKEW_MIN_MS = 5000;

/** An error of the API. `status` is 0 if there was no response. */
export class ApiError extends Error {
  constructor(status, message, hint) {
    super(message);
    this.status = status;
    this.hint = hint;
  }

  /** True if the same request may succeed later. */
  get transient() {
    return this.status === 0 || this.status === 429 || this.status >= 500;
  }
}

/** `{token}` while signed in, otherwise `{reason}`, which may be undefined. */
export const session = new Shared({ token: recall("localStorage", "token") });

// Tabs share one session.
addEventListener("storage", () => {
  const token = recall("localStorage", "token");
  if (token !== session.value.token) session.set({ token, reason: "Your session has ended." });
});

function setSession(token, reason) {
  remember("localStorage", "token", token);
  session.set({ token, reason });
}

/** Exchanges a one-time code for a session. */
export async function signIn(path, request) {
  const { token } = await post(path, request);
  setSession(token);
}

export async function signOut() {
  let reason = "You are signed out.";
  try {
    await send("DELETE", "/v1/session", undefined, AbortSignal.timeout(READ_TIMEOUT_MS));
  } catch (error) {
    if (error.status !== 401) reason += " The agent did not confirm it, so the session stays valid until it expires.";
  }
  setSession(null, reason);
}

let skewMs = 0;

/** Returns the time by the agent's clock, in seconds since 1970. */
export const now = () => (Date.now() + skewMs) / 1000;

const unanswered = () => new ApiError(0, "the agent does not answer");

/** Returns a successful response, or throws an `ApiError`. */
export async function send(method, path, body, signal) {
  const signingIn = method === "POST" && path.startsWith("/v1/session");
  const token = signingIn ? null : session.value.token;
  const headers = {};
  if (token) headers.Authorization = `Bearer ${token}`;
  if (body !== undefined) headers["Content-Type"] = "application/json";
  let response;
  try {
    response = await fetch(path, { method, headers, body: JSON.stringify(body), signal, cache: "no-store" });
  } catch {
    throw unanswered();
  }
  const skew = Date.parse(response.headers.get("Date")) - Date.now();
  skewMs = Math.abs(skew) > SKEW_MIN_MS ? skew : 0;
  if (response.ok) return response;
  // A late response must not end a newer session.
  if (response.status === 401 && token && token === session.value.token) setSession(null, "Your session has ended.");
  const error = await response.json().catch(() => null);
  throw new ApiError(response.status, error?.message ?? `the server answered ${response.status}`, error?.hint);
}

async function json(method, path, body, timeoutMs) {
  const response = await send(method, path, body, AbortSignal.timeout(timeoutMs));
  return response.json().catch(() => Promise.reject(unanswered()));
}

export const get = (path) => json("GET", path, undefined, READ_TIMEOUT_MS);
export const post = (path, body) => json("POST", path, body, CHANGE_TIMEOUT_MS);
/** Like `post`, for a request that may pull images or fetch a repository. */
export const postSlowly = (path, body) => json("POST", path, body, TRANSFER_TIMEOUT_MS);
/** Like `get`, for a response that needs a server outside the cluster. */
export const getSlowly = (path) => json("GET", path, undefined, CHANGE_TIMEOUT_MS);

/** Returns the path of an app in the API. */
export const appPath = (app, rest = "") => `/v1/apps/${encodeURIComponent(app)}${rest}`;

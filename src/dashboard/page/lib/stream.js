// Reads a stream of JSON lines from the API, and reopens it when it breaks.

import { ApiError, send } from "./api.js";

const RETRY_MS = 1000;
const RETRY_MAX_MS = 10_000;

/**
 * Follows a stream until the returned function is called, or the agent refuses the request.
 *
 * `reader.ask()` returns the body of each request, and `reader.take(line)` gets the lines. `onStatus` gets
 * `{state, error, missing}`: the state is `live`, `ended`, `retrying` or `failed`, and `missing` lists the hosts whose
 * lines are missing as `{host, reason}`.
 */
export function follow(path, reader, onStatus) {
  const control = new AbortController();
  const { signal } = control;
  const report = (status) => signal.aborted || onStatus(status);
  let waitMs = RETRY_MS;

  const onLine = (line) => {
    if (reader.take(line)) waitMs = RETRY_MS;
  };
  const onMissing = (missing) => report({ state: "live", missing });

  (async () => {
    while (!signal.aborted) {
      try {
        await readStream(path, reader.ask(), { onLine, onMissing }, signal);
        report({ state: "ended" });
      } catch (error) {
        // An agent that has just started may not know its cluster yet.
        const retries = error.transient || error.status === 412;
        report({ state: retries ? "retrying" : "failed", error });
        if (!retries) break;
      }
      await new Promise((resolve) => setTimeout(resolve, waitMs));
      waitMs = Math.min(2 * waitMs, RETRY_MAX_MS);
    }
    control.abort();
  })();
  return () => control.abort();
}

/** Like `follow`, for a stream that has an end. The state is `loading`, and then `loaded` or `failed`. */
export function readOnce(path, reader, onStatus) {
  const control = new AbortController();
  let status = {};
  const report = (change) => control.signal.aborted || onStatus((status = { ...status, ...change }));
  const listeners = { onLine: (line) => reader.take(line), onMissing: (missing) => report({ state: "loading", missing }) };
  readStream(path, reader.ask(), listeners, control.signal).then(() => report({ state: "loaded" }), (error) => report({ state: "failed", error }));
  return () => control.abort();
}

/** Reads a stream to its end, or throws an `ApiError`. `onMissing` is called when it opens, and when the list changes. */
export async function readStream(path, body, { onLine, onMissing }, signal) {
  const response = await send("POST", path, body, signal);
  let missing = [];
  onMissing(missing);
  try {
    for await (const items of batches(response)) {
      for (const { line, host, error } of items) {
        if (error) throw new ApiError(error.kind === "cluster" ? 503 : 400, error.message, error.hint);
        if (line) onLine(line);
        if (host) {
          missing = missing.filter((one) => one.host !== host.host);
          if (host.missing) missing.push({ host: host.host, reason: host.missing });
          onMissing(missing);
        }
      }
    }
  } catch (cause) {
    throw cause instanceof ApiError ? cause : new ApiError(0, "the connection broke");
  }
}

/** Yields the complete items of each chunk. */
async function* batches(response) {
  const chunks = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  try {
    for (let chunk = await chunks.read(); !chunk.done; chunk = await chunks.read()) {
      const lines = (rest + chunk.value).split("\n");
      rest = lines.pop();
      yield lines.filter(Boolean).map((line) => JSON.parse(line));
    }
    if (rest) throw new Error("the last item is incomplete");
  } finally {
    // Frees the connection. It fails if the connection is broken already.
    chunks.cancel().catch(() => {});
  }
}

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

  async function readOnce() {
    const response = await send("POST", path, reader.ask(), signal);
    let missing = [];
    report({ state: "live", missing });
    for await (const items of batches(response)) {
      for (const { line, host, error } of items) {
        if (error) throw new ApiError(error.kind === "cluster" ? 503 : 400, error.message, error.hint);
        if (line && reader.take(line)) waitMs = RETRY_MS;
        if (host) {
          missing = missing.filter((one) => one.host !== host.host);
          if (host.missing) missing.push({ host: host.host, reason: host.missing });
          report({ state: "live", missing });
        }
      }
    }
  }

  (async () => {
    while (!signal.aborted) {
      try {
        await readOnce();
        report({ state: "ended" });
      } catch (cause) {
        const error = cause instanceof ApiError ? cause : new ApiError(0, "the connection broke");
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
  } finally {
    // Frees the connection. It fails if the connection is broken already.
    chunks.cancel().catch(() => {});
  }
}

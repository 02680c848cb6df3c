// Saves responses of the API as files, but only complete ones.

import { ApiError, send } from "./api.js";
import { bytes } from "./format.js";

/** The browser holds a whole download before it saves it. */
export const DOWNLOAD_MAX = 1024 ** 3;
/** Some browsers read a download only after the person has chosen a folder. */
const KEEP_MS = 90_000;
/** A tar archive ends with this many zero bytes. */
const TAR_END_SIZE = 1024;

/**
 * Saves the response to a POST of `body` to `path` as `name`. `isComplete(blob, headers)` catches a proxy that turns an
 * aborted response into a short one. `broken` is the error for either, and `tooLarge` the hint above `DOWNLOAD_MAX`.
 */
export async function download({ path, body, name, isComplete, broken, tooLarge }, signal) {
  const response = await send("POST", path, body, signal);
  let size = 0;
  const limit = new TransformStream({
    transform(chunk, output) {
      size += chunk.length;
      if (size > DOWNLOAD_MAX) output.error();
      else output.enqueue(chunk);
    },
  });
  const blob = await new Response(response.body.pipeThrough(limit), response).blob().catch(() => null);
  if (size > DOWNLOAD_MAX) throw new ApiError(0, `the download is larger than ${bytes(DOWNLOAD_MAX)}, so nothing was saved`, tooLarge);
  if (!blob || !(await isComplete(blob, response.headers))) throw new ApiError(0, broken.message, broken.hint);
  saveFile(blob, name);
}

export function saveFile(blob, name) {
  const href = URL.createObjectURL(blob);
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), KEEP_MS);
}

export async function isCompleteTar(blob) {
  const end = new Uint8Array(await blob.slice(-TAR_END_SIZE).arrayBuffer());
  return end.length === TAR_END_SIZE && end.every((byte) => byte === 0);
}

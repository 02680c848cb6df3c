// A program in a container, over a WebSocket with the frames of src/api/console.rs.

import { session } from "./api.js";

const [INPUT, RESIZE, BEGUN, OUTPUT, ERRORS, ENDED, FAILED] = [1, 3, 4, 5, 6, 7, 8];
/** One byte for the type and four for the length. */
const HEAD = 5;
/** Pasted text is sent in pieces, because frames and messages have a maximum size. */
const INPUT_MAX = 16 * 1024;

function frame(type, content) {
  const bytes = new Uint8Array(HEAD + content.length);
  bytes[0] = type;
  new DataView(bytes.buffer).setUint32(1, content.length);
  bytes.set(content, HEAD);
  return bytes;
}

/**
 * Starts the program of an `ExecRequest`. Calls `onBegun()`, `onOutput(bytes)` and, once, `onEnded({code})` or
 * `onEnded({error})`. Returns `{type(text), resize(columns, rows), close()}`.
 */
export function openShell(request, { onBegun, onOutput, onEnded }) {
  const socket = new WebSocket(`${location.origin.replace("http", "ws")}/v1/shell`);
  socket.binaryType = "arraybuffer";
  let held = new Uint8Array();
  let ended = false;

  const close = () => {
    ended = true;
    socket.close();
  };
  const end = (result) => {
    if (!ended) onEnded(result);
    close();
  };
  const send = (type, content) => socket.readyState === WebSocket.OPEN && socket.send(frame(type, content));
  const handle = (type, content) => {
    if (type === BEGUN) onBegun();
    if (type === OUTPUT || type === ERRORS) onOutput(content);
    if (type === ENDED) end({ code: Number(new DataView(content.buffer).getBigInt64(0)) });
    if (type === FAILED) end({ error: JSON.parse(new TextDecoder().decode(content)) });
  };

  socket.onopen = () => socket.send(JSON.stringify({ token: session.value.token, request }));
  socket.onclose = () => end({ error: { message: "the connection to the shell broke", hint: "open it again" } });
  socket.onmessage = ({ data }) => {
    const joined = new Uint8Array(held.length + data.byteLength);
    joined.set(held);
    joined.set(new Uint8Array(data), held.length);
    held = joined;
    while (held.length >= HEAD) {
      const length = HEAD + new DataView(held.buffer, held.byteOffset).getUint32(1);
      if (ended || held.length < length) break;
      handle(held[0], held.slice(HEAD, length));
      held = held.subarray(length);
    }
  };

  return {
    type(text) {
      const bytes = new TextEncoder().encode(text);
      for (let at = 0; at < bytes.length; at += INPUT_MAX) send(INPUT, bytes.subarray(at, at + INPUT_MAX));
    },
    resize: (columns, rows) => send(RESIZE, [columns >> 8, columns & 255, rows >> 8, rows & 255]),
    close,
  };
}

// The client of `cargo xtask bench websocket`: node websocket-load.js URL COUNT
// It publishes 1 KiB messages with 500 in flight, or receives and acknowledges, as the URL says.

import assert from "node:assert/strict";

const [url, count] = [process.argv[2], Number(process.argv[3])];
const message = JSON.stringify({ payload: btoa("x".repeat(1024)) });
const socket = new WebSocket(url);
let [sent, received] = [0, 0];

function publish() {
  for (; url.includes("/producer/") && sent < Math.min(count, received + 500); sent++) socket.send(message);
}

socket.onopen = publish;
socket.onclose = () => assert.equal(received, count);
socket.onmessage = ({ data }) => {
  const { result, messageId } = JSON.parse(data);
  if (result) assert.equal(result, "ok", data);
  else socket.send(JSON.stringify({ messageId }));
  if (++received === count) socket.close(1000);
  publish();
};

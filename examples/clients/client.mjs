// Appends each line of standard input to a votesync cluster, exactly once.
//
//     seq 100 | node client.mjs 127.0.0.1:5000 127.0.0.1:5001

import { connect } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

const nodes = process.argv.slice(2);
const session = `node-${process.pid}-${Date.now()}`;
let nextNode = 0;
let socket = null;
let chunks = null;

function connectToNextNode() {
  const [host, port] = nodes[nextNode].split(":");
  nextNode = (nextNode + 1) % nodes.length;
  socket = connect(port, host).setEncoding("utf8");
  socket.setTimeout(10_000, function () {
    this.destroy();
  });
  chunks = socket[Symbol.asyncIterator]();
}

// Send a request and return the reply, or null if the connection has failed.
async function sendRequest(request) {
  try {
    socket.write(JSON.stringify(request) + "\n");
    let line = "";
    while (!line.endsWith("\n")) {
      const chunk = await chunks.next();
      if (chunk.done) return null;
      line += chunk.value;
    }
    return JSON.parse(line);
  } catch {
    return null;
  }
}

// The number stays the same, so the cluster writes the message once however often it arrives.
async function append(request) {
  while (true) {
    if (socket === null) connectToNextNode();
    const reply = await sendRequest(request);
    if (reply !== null && !reply.retry) return reply;
    socket.destroy();
    socket = null;
    await sleep(100);
  }
}

let seq = 0;
for await (const message of createInterface({ input: process.stdin })) {
  seq += 1;
  const reply = await append({ op: "append", session, seq, time: Date.now() * 1000, message });
  if (!reply.ok) throw new Error(reply.error);
}
socket?.end();

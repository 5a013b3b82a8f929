// Appends each line of standard input to a votesync cluster, exactly once.
//
//     votesync access > log.votesync
//     seq 100 | node client.mjs log.votesync

import { readFileSync } from "node:fs";
import net from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import tls from "node:tls";

const access = JSON.parse(readFileSync(process.argv[2], "utf8"));
const nodes = [...Object.values(access.nodes), ...Object.values(access.nodes_in_containers ?? {})];
const session = `node-${crypto.randomUUID()}`;
const patience = 1000 * (process.env.TIMEOUT ?? 30);
let nextNode = 0;
let socket = null;
let chunks = null;

function connectToNextNode() {
  const [host, port] = nodes[nextNode].split(":");
  nextNode = (nextNode + 1) % nodes.length;
  // Each node's certificate has the name "votesync", whatever its address is.
  const options = { host, port, ca: access.authority, servername: "votesync" };
  socket = (access.authority ? tls : net).connect(options).setEncoding("utf8");
  socket.setTimeout(10_000, function () {
    this.destroy();
  });
  chunks = socket[Symbol.asyncIterator]();
}

// Send a request and return the reply. A connection that fails gives a reply that asks for a retry.
async function sendRequest(request) {
  try {
    socket.write(JSON.stringify(request) + "\n");
    let line = "";
    while (!line.endsWith("\n")) {
      const chunk = await chunks.next();
      if (chunk.done) throw new Error("the connection was closed");
      line += chunk.value;
    }
    return JSON.parse(line);
  } catch (error) {
    return { error: error.message, retry: true };
  }
}

// The number stays the same, so the cluster writes the message once however often it arrives.
async function append(request) {
  const deadline = Date.now() + patience;
  const errors = new Set();
  while (true) {
    if (socket === null) connectToNextNode();
    const reply = await sendRequest(request);
    if (!reply.retry) return reply;
    errors.add(reply.error);
    if (Date.now() > deadline) return { error: [...errors].join("; ") };
    socket.destroy();
    socket = null;
    await sleep(100);
  }
}

let seq = 0;
for await (const message of createInterface({ input: process.stdin })) {
  seq += 1;
  const reply = await append({ op: "append", token: access.token, session, seq, time: Date.now() * 1000, message });
  if (!reply.ok) {
    console.error(`message ${seq} was not acknowledged: ${reply.error}`);
    process.exit(1);
  }
}
socket?.end();

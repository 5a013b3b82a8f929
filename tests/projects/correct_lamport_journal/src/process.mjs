// Lamport's mutual exclusion. One TCP connection per direction gives FIFO channels.
import fs from 'node:fs';
import net from 'node:net';
import readline from 'node:readline';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';

const self = process.env.SELF;
const peers = process.env.GROUP.split(' ').filter((p) => p !== self);
const JOURNAL = '/var/journal/journal.jsonl';

let clock = 0;
const requests = new Map();
const acks = new Set();
const done = new Set();
const links = new Map();
const backlog = new Map(peers.map((p) => [p, []]));

function send(to, type, ts) {
  const line = JSON.stringify({ type, ts, from: self }) + '\n';
  if (links.has(to)) links.get(to).write(line);
  else backlog.get(to).push(line);
}

function broadcast(type) {
  const ts = ++clock;
  peers.forEach((p) => send(p, type, ts));
  return ts;
}

function onMessage(line) {
  const { type, ts, from } = JSON.parse(line);
  clock = Math.max(clock, ts) + 1;
  switch (type) {
    case 'request':
      requests.set(from, ts);
      send(from, 'ack', ++clock);
      break;
    case 'ack': acks.add(from); break;
    case 'release': requests.delete(from); break;
    case 'done': done.add(from); break;
  }
}

async function dial(peer) {
  while (!links.has(peer)) {
    const socket = net.connect(4100, peer);
    try {
      await once(socket, 'connect');
      backlog.get(peer).forEach((line) => socket.write(line));
      links.set(peer, socket);
    } catch {
      await delay(250);
    }
  }
}

async function until(condition) {
  while (!condition()) await delay(10);
}

const isFirst = (mine) =>
  [...requests].every(([p, ts]) => mine < ts || (mine === ts && self < p));

const server = net.createServer((socket) => {
  readline.createInterface({ input: socket }).on('line', onMessage);
}).listen(4100);
await Promise.all(peers.map(dial));

for (let round = 1; round <= 7; round++) {
  acks.clear();
  const ts = broadcast('request');
  await until(() => acks.size === peers.length && isFirst(ts));

  const old = fs.existsSync(JOURNAL) ? fs.readFileSync(JOURNAL, 'utf8') : '';
  const seq = old.split('\n').length;
  await delay(120);
  fs.appendFileSync(JOURNAL, JSON.stringify({ seq, by: self, round, lamport: ts }) + '\n');
  console.log(`[${self} @${clock}] wrote entry ${seq}`);

  broadcast('release');
  await delay(Math.random() * 600);
}

broadcast('done');
await until(() => done.size === peers.length);
links.forEach((socket) => socket.end());
server.close();

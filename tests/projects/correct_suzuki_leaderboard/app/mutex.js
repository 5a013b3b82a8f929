// Suzuki-Kasami over HTTP.
const http = require('http');
const { setTimeout: sleep } = require('timers/promises');

const PORT = 8080;

function postOnce(host, path, body) {
  return new Promise((resolve) => {
    const req = http.request({ host, port: PORT, path, method: 'POST', agent: false }, (res) => {
      res.resume();
      resolve(res.statusCode === 204);
    });
    req.on('error', () => resolve(false));
    req.end(body);
  });
}

async function post(host, path, message) {
  const body = JSON.stringify(message);
  while (!(await postOnce(host, path, body))) await sleep(250);
}

class Mutex {
  constructor(id, hosts) {
    this.id = id;
    this.hosts = hosts;
    this.requested = hosts.map(() => 0);
    this.token = id === 0 ? { hop: 0, served: hosts.map(() => 0), queue: [] } : null;
    this.lastHop = 0;
    this.busy = false;
    http
      .createServer((req, res) => {
        let body = '';
        req.on('data', (chunk) => (body += chunk));
        req.on('end', () => {
          if (req.url === '/request') this.onRequest(JSON.parse(body));
          if (req.url === '/token') this.onToken(JSON.parse(body));
          res.writeHead(204).end();
        });
      })
      .listen(PORT);
  }

  onRequest({ from, number }) {
    this.requested[from] = Math.max(this.requested[from], number);
    if (this.token && !this.busy) this.handOver();
  }

  onToken(token) {
    if (token.hop <= this.lastHop) return;
    this.lastHop = token.hop;
    this.token = token;
    this.busy = true;
    this.wake();
  }

  handOver() {
    const token = this.token;
    this.requested.forEach((number, peer) => {
      if (number === token.served[peer] + 1 && !token.queue.includes(peer)) token.queue.push(peer);
    });
    if (token.queue.length === 0) return;
    const next = token.queue.shift();
    this.token = null;
    token.hop += 1;
    post(this.hosts[next], '/token', token);
  }

  async acquire() {
    if (this.token) {
      this.busy = true;
      return;
    }
    const number = ++this.requested[this.id];
    await new Promise((resolve) => {
      this.wake = resolve;
      this.hosts.forEach((host, peer) => {
        if (peer !== this.id) post(host, '/request', { from: this.id, number });
      });
    });
  }

  release() {
    this.token.served[this.id] = this.requested[this.id];
    this.busy = false;
    this.handOver();
  }
}

module.exports = Mutex;

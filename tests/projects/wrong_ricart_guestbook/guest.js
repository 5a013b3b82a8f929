// Ricart-Agrawala over HTTP: the response to /request is the OK message.
const fs = require('fs');
const http = require('http');

const id = +process.env.GUEST_ID;
const others = [1, 2, 3].filter((n) => n !== id);
const wait = (ms) => new Promise((r) => setTimeout(r, ms));
const log = (text) => console.log(new Date().toISOString(), `guest${id}`, text);

let state = 'RELEASED';
let clock = 0;
let myStamp = 0;
const deferred = [];

http.createServer((req, res) => {
  const url = new URL(req.url, 'http://guest');
  if (url.pathname !== '/request') return res.end('pong');
  const stamp = +url.searchParams.get('ts');
  const from = +url.searchParams.get('id');
  clock = Math.max(clock, stamp) + 1;
  const meFirst = myStamp < stamp || (myStamp === stamp && id < from);
  if (state === 'WANTED' && meFirst) deferred.push(res);
  else res.end('OK');
}).listen(8080, main);

function ask(n, path) {
  return new Promise((resolve) => {
    const attempt = () => http
      .get({ host: `guest${n}`, port: 8080, path, agent: false }, (res) => {
        res.resume();
        resolve();
      })
      .on('error', () => setTimeout(attempt, 200));
    attempt();
  });
}

async function main() {
  await Promise.all(others.map((n) => ask(n, '/ping')));
  await wait(id * 600);
  for (let visit = 1; visit <= 4; visit++) {
    state = 'WANTED';
    myStamp = ++clock;
    await Promise.all(others.map((n) => ask(n, `/request?ts=${myStamp}&id=${id}`)));
    state = 'HELD';

    fs.appendFileSync('/shared/guestbook.txt', `guest${id} arrives (visit ${visit})\n`);
    await wait(15);
    fs.appendFileSync('/shared/guestbook.txt', `guest${id} leaves\n`);

    state = 'RELEASED';
    deferred.splice(0).forEach((res) => res.end('OK'));
    log(`signed, visit ${visit}`);
    await wait(1500 + Math.random() * 500);
  }
  log('no more visits');
}

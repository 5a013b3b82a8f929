const fs = require('fs').promises;
const net = require('net');

const ID = Number(process.env.ID);
const SIZE = Number(process.env.SIZE);
const NEXT = 'node' + (ID % SIZE + 1);
const HOPS = SIZE * 6;

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function increment() {
  const value = parseInt(await fs.readFile('counter.txt', 'utf8'), 10);
  await fs.writeFile('counter.txt', value + 1 + '\n');
  console.log('Node ' + ID + ': counter is now ' + (value + 1));
}

function passToken(hop) {
  const retry = () => setTimeout(passToken, 500, hop);
  const socket = net.connect(9000, NEXT, () => {
    socket.off('error', retry);
    socket.end(String(hop));
  });
  socket.once('error', retry);
}

async function onToken(hop) {
  console.log('Node ' + ID + ': got the token (hop ' + hop + ')');
  await sleep(300); // slow enough to follow in the logs
  increment();
  if (hop < HOPS) passToken(hop + 1);
  if (hop + SIZE > HOPS) server.close();
}

const server = net.createServer((socket) => {
  let data = '';
  socket.on('data', (chunk) => (data += chunk));
  socket.on('end', () => data && onToken(Number(data)));
});

server.listen(9000, () => {
  if (ID === 1) onToken(1);
});

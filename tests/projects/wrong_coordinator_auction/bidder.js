const fs = require('fs');
const net = require('net');
const { once } = require('events');

const name = process.argv[2];
const LOT = 'state/lot.json';
const BIDS = 7;
const STEP = 5;

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function connect() {
  for (;;) {
    try {
      const socket = net.connect(3000, 'auctioneer');
      await once(socket, 'connect');
      return socket;
    } catch {
      await sleep(300);
    }
  }
}

async function bid() {
  const lot = JSON.parse(fs.readFileSync(LOT, 'utf8'));
  await sleep(80); // think it over
  lot.price += STEP;
  lot.leader = name;
  lot.bids += 1;
  fs.writeFileSync(LOT, JSON.stringify(lot, null, 4) + '\n');
  console.log(`${name} bids ${lot.price}`);
}

(async () => {
  const socket = await connect();
  for (let i = 0; i < BIDS; i++) {
    await sleep(400 + Math.random() * 700);
    socket.write(`REQUEST ${name}\n`);
    await once(socket, 'data');
    await bid();
    socket.write(`RELEASE ${name}\n`);
  }
  socket.end();
})();

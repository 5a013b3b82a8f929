// The central coordinator: gives the floor to one bidder at a time.
const net = require('net');
const readline = require('readline');

const TURN_MS = 1500;
const waiting = [];
let current = null;
let timer = null;

function nextTurn() {
  clearTimeout(timer);
  current = waiting.shift() || null;
  if (!current) return;
  current.write('GRANT\n');
  timer = setTimeout(nextTurn, TURN_MS);
}

net
  .createServer((socket) => {
    const lines = readline.createInterface({ input: socket });
    lines.on('error', (err) => console.log(err.message));
    lines.on('line', (line) => {
      console.log(line);
      const [command] = line.split(' ');
      if (command === 'REQUEST') {
        waiting.push(socket);
        if (!current) nextTurn();
      } else if (command === 'RELEASE' && socket === current) {
        nextTurn();
      }
    });
  })
  .listen(3000, () => console.log('the auction is open'));

process.on('SIGTERM', () => process.exit(0));

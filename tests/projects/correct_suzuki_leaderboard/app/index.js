const fs = require('fs/promises');
const { setTimeout: sleep } = require('timers/promises');
const Mutex = require('./mutex');

const id = Number(process.env.ID);
const hosts = process.env.HOSTS.split(',');
const BOARD = '/var/scores/board.json';
const GAMES = 6;

async function load() {
  try {
    return JSON.parse(await fs.readFile(BOARD, 'utf8'));
  } catch (err) {
    if (err.code !== 'ENOENT') throw err;
    return { games: 0, points: {} };
  }
}

async function addScore(points) {
  const board = await load();
  board.games += 1;
  board.points[hosts[id]] = (board.points[hosts[id]] || 0) + points;
  await fs.writeFile(`${BOARD}.tmp`, JSON.stringify(board) + '\n');
  await fs.rename(`${BOARD}.tmp`, BOARD);
  console.log(`game ${board.games}: ${points} points`);
}

async function main() {
  const mutex = new Mutex(id, hosts);
  for (let game = 0; game < GAMES; game++) {
    await sleep(600 + Math.random() * 800);
    await mutex.acquire();
    try {
      await addScore(10 * (1 + Math.floor(Math.random() * 50)));
    } finally {
      mutex.release();
    }
  }
  console.log('no more games, still serving the others');
}

process.on('SIGTERM', () => process.exit(0));
main();

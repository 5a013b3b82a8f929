const fs = require('fs/promises');
const { setTimeout: sleep } = require('timers/promises');

const me = require('os').hostname();
const FILE = '/db/concert.json';

async function untilOk(path) {
  for (;;) {
    try {
      const res = await fetch(`http://coordinator:3000${path}`, { method: 'POST' });
      await res.text();
      if (res.ok) return;
    } catch (err) {
      console.warn(`${path}: ${err.message}`);
    }
    await sleep(100);
  }
}

async function sell(id) {
  const concert = JSON.parse(await fs.readFile(FILE, 'utf8'));
  await sleep(80); // payment
  concert.sales.push({ seat: concert.seatsLeft, order: id });
  concert.seatsLeft -= 1;
  await fs.writeFile(`${FILE}.tmp`, JSON.stringify(concert, null, 2) + '\n');
  await fs.rename(`${FILE}.tmp`, FILE);
  console.log(`sold ${id}, ${concert.seatsLeft} left`);
}

(async () => {
  for (let i = 1; i <= 5; i++) {
    const id = `${me}-${i}`;
    await untilOk(`/acquire/${id}`);
    await sell(id);
    await untilOk(`/release/${id}`);
    await sleep(Math.random() * 500);
  }
})();

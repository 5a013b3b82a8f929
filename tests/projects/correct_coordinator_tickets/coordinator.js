// FIFO lock. Every request has a unique id, so calls can be repeated safely.
const http = require('http');

const queue = [];
const released = new Set();

http.createServer((req, res) => {
  const [, action, id] = req.url.split('/');
  if (action === 'acquire') {
    if (!released.has(id) && !queue.includes(id)) queue.push(id);
    res.statusCode = queue[0] === id ? 200 : 423;
  } else if (action === 'release' && queue[0] === id) {
    released.add(queue.shift());
    console.log(`released ${id}, ${queue.length} waiting`);
  }
  res.end();
}).listen(3000, () => console.log('coordinator listening'));

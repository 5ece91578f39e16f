// ioredis pipelines whatever is not awaited. Workers write a total and release its lock that way.
//     node order.mjs PORT ...
import assert from "node:assert/strict";
import Redis from "ioredis";

const ports = process.argv.slice(2).map(Number);
const [WORKERS, ACCOUNTS, TURNS] = [3, 4, 5];

async function add(client, account) {
  const lock = `lock:${account}`;
  while (!(await client.set(lock, 1, "NX")));
  const total = Number(await client.hget(account, "total"));
  await Promise.all([
    client.hset(account, "at", Date.now()),
    client.expire(account, 3600),
    client.hget(account, "at"),
    client.hset(account, "total", total + 1),
    client.del(lock),
  ]);
}

for (const enableAutoPipelining of [false, true]) {
  const connect = (_, n) => new Redis(ports[n % ports.length], "127.0.0.1", { enableAutoPipelining });
  const clients = Array.from({ length: WORKERS }, connect);
  for (let number = 0; number < ACCOUNTS; number++) {
    const account = `account:${enableAutoPipelining}:${number}`;
    const work = async (client) => {
      for (let turn = 0; turn < TURNS; turn++) await add(client, account);
    };
    await Promise.all(clients.map(work));
    assert.equal(Number(await clients[0].hget(account, "total")), WORKERS * TURNS);
  }
  clients.forEach((client) => client.disconnect());
}

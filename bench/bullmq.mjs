// Adds and works off BullMQ jobs, sixteen at once, with the library's default settings.
//     echo 100 | node bullmq.mjs PORT CONCURRENCY
// It runs as many as each line of its input says, and then prints that line.
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { Queue, Worker } from "bullmq";

const [port, concurrency] = process.argv.slice(2).map(Number);
const AT_ONCE = 16;
const connection = { host: "127.0.0.1", port, maxRetriesPerRequest: null };
const name = `bench${process.pid}`;
const queue = new Queue(name, { connection });
const worker = new Worker(name, async ({ data }) => data.number + 1, { connection, concurrency });
const waiting = new Map();
worker.on("completed", ({ data }, result) => waiting.get(data.number)(result));

let next = 0;
async function addUntil(end) {
  while (next < end) {
    const number = next++;
    const completed = new Promise((resolve) => waiting.set(number, resolve));
    await queue.add("job", { number });
    assert.equal(await completed, number + 1);
  }
}

for await (const count of createInterface({ input: process.stdin })) {
  const end = next + Number(count);
  await Promise.all(Array.from({ length: AT_ONCE }, () => addUntil(end)));
  console.log(count);
}
await worker.close();
await queue.close();

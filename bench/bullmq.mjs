// Adds and works off BullMQ jobs, sixteen at once, with the library's default settings.
//     echo 100 | node bullmq.mjs PORT[,PORT...] CONCURRENCY
// Each port gets a sender and a worker, and the workers share the concurrency.
// It runs as many as each line of its input says, and then prints that line.
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { Queue, Worker } from "bullmq";

const ports = process.argv[2].split(",").map(Number);
const concurrency = Math.ceil(Number(process.argv[3]) / ports.length);
const AT_ONCE = 16;
const connections = ports.map((port) => ({ host: "127.0.0.1", port, maxRetriesPerRequest: null }));
const name = `bench${process.pid}`;
const queues = connections.map((connection) => new Queue(name, { connection }));
const work = async ({ data }) => data.number + 1;
const workers = connections.map((connection) => new Worker(name, work, { connection, concurrency }));
const waiting = new Map();
for (const worker of workers) worker.on("completed", ({ data }, result) => waiting.get(data.number)(result));

let next = 0;
async function addUntil(end) {
  while (next < end) {
    const number = next++;
    const completed = new Promise((resolve) => waiting.set(number, resolve));
    await queues[number % queues.length].add("job", { number });
    assert.equal(await completed, number + 1);
  }
}

for await (const count of createInterface({ input: process.stdin })) {
  const end = next + Number(count);
  await Promise.all(Array.from({ length: AT_ONCE }, () => addUntil(end)));
  console.log(count);
}
for (const each of [...workers, ...queues]) await each.close();

// BullMQ: jobs, half of them delayed, and a worker. The course and the events are those of load.py.
import { appendFileSync, existsSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout } from "node:timers/promises";

// Unlike `import`, `require` searches NODE_PATH.
const { Queue, Worker } = createRequire(import.meta.url)("bullmq");
const DRAIN_S = 120; // A job whose worker lost it runs again within a minute.
const now = () => Date.now() / 1000;
const isOrdered = (order) => existsSync(`../${order}`);

function note(kind, subject, began = now(), timer = {}) {
  const event = { source: "bullmq", kind, subject: String(subject), began, ended: now(), ...timer };
  appendFileSync("../journal", `${JSON.stringify(event)}\n`);
}

async function waitUntil(condition) {
  while (!(await condition())) await setTimeout(250);
}

const complain = (error) => note("error", error);
const url = new URL(process.env.REDIS_URL);
const connection = {
  host: url.hostname,
  port: Number(url.port),
  username: url.username,
  password: decodeURIComponent(url.password),
  maxRetriesPerRequest: null,
  // BullMQ and ioredis retry in silence, but these two see each lost connection and each error reply.
  retryStrategy() {
    complain("the connection was lost");
    return 500;
  },
  reconnectOnError(error) {
    complain(error);
    return false;
  },
};

async function square({ data }) {
  note("fired", data.number);
  return data.number ** 2;
}

const queue = new Queue("mail", { connection }).on("error", complain);
const worker = new Worker("mail", square, { connection, concurrency: 2 })
  .on("error", complain)
  .on("failed", (_, error) => complain(error));
const jobIds = new Map();

async function send(number, began) {
  const seconds = number % 2 ? number % 6 : 0;
  const job = await queue.add("square", { number }, { delay: seconds * 1000 });
  note("answered", "add", began);
  note("set", number, began, { timer: seconds ? "delay" : "delivery", delay_s: seconds });
  note("written", number);
  jobIds.set(number, job.id);
}

await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
writeFileSync("ready", "");
await waitUntil(() => isOrdered("start"));
for (let number = 0; !isOrdered("stop"); number++) {
  const began = now();
  await send(number, began).catch((error) => note("error", error, began));
  await setTimeout(1000 + 3000 * Math.random());
}

const deadline = now() + DRAIN_S;
await waitUntil(async () => now() > deadline || !(await queue.getJobCountByTypes("waiting", "delayed", "active")));
if (now() > deadline) note("wrong", `the queue is not empty after ${DRAIN_S} s`);
writeFileSync("drained", "");
await waitUntil(() => isOrdered("read"));
for (const [number, id] of jobIds) {
  if ((await queue.getJob(id))?.returnvalue === number ** 2) note("found", number);
}
process.exit(0);

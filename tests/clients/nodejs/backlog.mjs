// BullMQ removes a backlog of jobs, which tests/clients/kit/backlogs.py has stored.
//     node backlog.mjs trim|clean|drain JOBS PORT
import assert from "node:assert/strict";
import { once } from "node:events";
import { Queue, Worker } from "bullmq";

const [action, count, port] = process.argv.slice(2);
const connection = { host: "127.0.0.1", port: Number(port), maxRetriesPerRequest: null };
const queue = new Queue(action, { connection });
const counts = () => queue.getJobCounts("completed", "failed", "active", "wait");
const none = { completed: 0, failed: 0, active: 0, wait: 0 };

if (action === "trim") {
  let runs = 0;
  // The manual advises this `lockDuration`: the job's lock must outlast the trim.
  const options = { connection, lockDuration: 300_000, removeOnComplete: { count: 1 } };
  await queue.add("job", {});
  const worker = new Worker(action, async () => ++runs, options);
  await once(worker, "completed");
  await worker.close();
  assert.equal(runs, 1);
  assert.deepEqual(await counts(), { ...none, completed: 1 });
} else if (action === "clean") {
  assert.equal((await queue.clean(0, 0, "completed")).length, Number(count));
  assert.deepEqual(await counts(), none);
} else {
  assert.equal(await queue.getWaitingCount(), Number(count));
  await queue.drain();
  assert.deepEqual(await counts(), none);
}
await queue.close();

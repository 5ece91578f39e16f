// BullMQ's side of tests/clients/kit/task_queue.py, as libraries/record.py and send.py are Python's.
//     node tasks.mjs work
//     node tasks.mjs send FIRST END STEP
import { appendFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Queue, Worker } from "bullmq";

const { ANEL_SEND_PAUSE_MS, ANEL_TASKS, ANEL_URLS } = process.env;
const connection = { url: ANEL_URLS.split(" ")[0], maxRetriesPerRequest: null };
const complain = (error) => console.error(String(error));

async function work({ data: { number }, attemptsMade }) {
  if (number % 10 === 0 && attemptsMade === 0) throw new Error(`task ${number} fails once`);
  appendFileSync(`${ANEL_TASKS}/done`, `${number}\n`);
}

async function send(first, end, step) {
  const queue = new Queue("work", { connection }).on("error", complain);
  for (let number = first; number < end; number += step) {
    if (ANEL_SEND_PAUSE_MS) await sleep(Number(ANEL_SEND_PAUSE_MS));
    const options = { attempts: 3, backoff: 1000, delay: number % 10 === 1 ? 1000 : 0 };
    for (let isSent = false; !isSent; ) {
      isSent = await queue.add("work", { number }, options).catch(complain);
    }
  }
  process.exit();
}

const [job, ...numbers] = process.argv.slice(2);
if (job === "send") await send(...numbers.map(Number));
else new Worker("work", work, { connection, concurrency: 8 }).on("error", complain);

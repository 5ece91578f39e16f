// The clients of Node.js for tests/clients/failover/test_failover.py: each sends jobs and does them.
import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

const { HOSTS, PORT, LOGIN, PASSWORD, AUTHORITY, QUEUE } = process.env;
const nodes = HOSTS.split(" ").map((host) => ({ host, port: Number(PORT) }));
const login = { username: LOGIN, password: PASSWORD };
const tls = { ca: readFileSync(AUTHORITY) };
const complain = (error) => console.error(String(error));
const note = (file, number) => appendFileSync(file, `${number}\n`);

async function readForever(read) {
  for (;;) {
    await read().then((numbers) => numbers.forEach((number) => note("done", number)), complain);
    await setTimeout(500);
  }
}

// Each starts to do jobs, and returns the function that sends one.
const clients = {
  async bullmq() {
    const { Queue, Worker } = await import("bullmq");
    const connection = {
      sentinels: nodes,
      name: "mymaster",
      failoverDetector: true,
      sentinelCommandTimeout: 5000,
      socketTimeout: 15000,
      maxRetriesPerRequest: null,
      ...login,
      sentinelUsername: LOGIN,
      sentinelPassword: PASSWORD,
      tls,
      sentinelTLS: tls,
      enableTLSForSentinelMode: true,
    };
    new Worker(QUEUE, async ({ data }) => note("done", data.number), { connection }).on("error", complain);
    const queue = new Queue(QUEUE, { connection }).on("error", complain);
    return (number) => queue.add("job", { number });
  },

  async "node-redis"() {
    const { createSentinel } = await import("redis");
    const options = { ...login, pingInterval: 2000, socket: { tls: true, ...tls, socketTimeout: 10000 } };
    const client = createSentinel({
      name: "mymaster",
      sentinelRootNodes: nodes,
      nodeClientOptions: options,
      sentinelClientOptions: options,
    });
    await client.on("error", complain).connect();
    readForever(() => client.lRange(`node-redis:${QUEUE}`, 0, -1));
    return (number) => client.rPush(`node-redis:${QUEUE}`, String(number));
  },

  async "ioredis-cluster"() {
    const { Cluster } = await import("ioredis");
    const redisOptions = { ...login, tls, socketTimeout: 5000 };
    const client = new Cluster(nodes, { redisOptions, slotsRefreshTimeout: 5000 }).on("error", complain);
    readForever(() => client.lrange(`ioredis:${QUEUE}`, 0, -1));
    return (number) => client.rpush(`ioredis:${QUEUE}`, number);
  },
};

const send = await clients[process.argv[2]]();
let number = 0;
for (; !existsSync("stop"); number++) {
  await send(number).then(() => note("acknowledged", number), complain);
  await setTimeout(200);
}
note("stopped", number);

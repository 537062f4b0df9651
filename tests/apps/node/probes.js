// Counts in a loop with one client, beside the probes: `node probes.js NAME`. ../README.md describes the variables and the output.

const { readFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const checks = require("./checks");

const { env } = process;
const { key, report } = checks;
const nodes = env.ADDRESSES.split(",").map((address) => ({ host: address.split(":")[0], port: Number(address.split(":")[1]) }));
const login = { username: env.REDIS_USER, password: env.REDIS_PASSWORD };
// An error event is news about a connection. Only a rejected command reaches the application.
const log = (error) => console.error(String(error));

function connectIoredis(more) {
  const Redis = require("ioredis");
  const tls = { ca: readFileSync(env.CA_FILE) };
  const options = { tls, maxRetriesPerRequest: 0 };
  Object.assign(options, more);
  switch (env.ROUTE) {
    case "sidecar":
      return new Redis(env.REDIS_URL).on("error", log);
    case "direct":
      return new Redis(env.REDIS_URL, options).on("error", log);
    case "sentinel":
      const sentinel = { sentinels: nodes, name: "mymaster", sentinelTLS: tls, enableTLSForSentinelMode: true };
      Object.assign(sentinel, { failoverDetector: true, sentinelCommandTimeout: 1000, connectTimeout: 2000 });
      return new Redis({ ...options, ...sentinel, username: env.REDIS_USER, password: env.REDIS_PASSWORD }).on("error", log);
    case "cluster":
      return new Redis.Cluster(nodes, { redisOptions: { tls, ...login } }).on("error", log);
  }
}

async function ioredis() {
  if (env.PROBES) {
    const [client, news, waiter] = [connectIoredis(), connectIoredis(), connectIoredis()];
    await news.subscribe(key("news"));
    const hear = checks.subscriber(client);
    news.on("message", (_, message) => hear(message));
    checks.pipeline(client);
    checks.watch(client, async (name, interfere) => {
      const own = connectIoredis({ retryStrategy: null });
      try {
        await own.watch(name);
        await interfere();
        return (await own.multi().set(name, "0").exec()) !== null;
      } finally {
        own.disconnect();
      }
    });
    checks.wait((name, seconds) => waiter.blpop(name, seconds));
  }
  return connectIoredis();
}

function connectNodeRedis(more) {
  const { createClient, createCluster, createSentinel } = require("redis");
  const socket = { tls: true, ca: readFileSync(env.CA_FILE) };
  const options = { url: env.REDIS_URL, socket, maintNotifications: "disabled" };
  Object.assign(options, more);
  switch (env.ROUTE) {
    case "sidecar":
      return createClient({ url: env.REDIS_URL, ...more }).on("error", log).connect();
    case "direct":
      return createClient(options).on("error", log).connect();
    case "sentinel":
      const clients = { nodeClientOptions: { socket, ...login }, sentinelClientOptions: { socket } };
      return createSentinel({ sentinelRootNodes: nodes, name: "mymaster", ...clients }).on("error", log).connect();
    case "cluster":
      const rootNodes = nodes.map((node) => ({ socket: node }));
      return createCluster({ rootNodes, defaults: { socket, ...login }, topologyRefreshOnReconnectionAttemptStrategy: 100 })
        .on("error", log)
        .connect();
  }
}

async function nodeRedis() {
  if (env.PROBES) {
    const { WatchError } = require("redis");
    const options = [{}, {}, {}, {}, { RESP: 3, clientSideCache: { ttl: 0 } }];
    const [client, news, waiter, watcher, cached] = await Promise.all(options.map(connectNodeRedis));
    await news.subscribe(key("news"), checks.subscriber(client));
    checks.cache(client, cached);
    checks.pipeline(client);
    checks.watch(client, async (name, interfere) => {
      await watcher.watch(name);
      await interfere();
      return watcher.multi().set(name, "0").exec().then(
        () => true,
        (error) => (error instanceof WatchError ? false : Promise.reject(error)),
      );
    });
    checks.wait((name, seconds) => waiter.blPop(name, seconds));
  }
  return connectNodeRedis();
}

// A round adds a job, and ends when the worker has run it.
function bullmq() {
  const { EventEmitter, once } = require("node:events");
  const { Queue, Worker } = require("bullmq");
  const Redis = require("ioredis");
  // BullMQ refuses a worker's connection without this option.
  const connection = new Redis(env.REDIS_URL, { maxRetriesPerRequest: null }).on("error", log);
  const [queue, done, news] = [new Queue("jobs", { connection }), new Set(), new EventEmitter()];
  const perform = async ({ data }) => {
    if (done.has(data)) report("doubled", `job ${data} ran twice`);
    done.add(data);
    news.emit(`${data}`);
  };
  new Worker("jobs", perform, { connection }).on("error", (error) => report("failed", `worker: ${error}`));
  let count = 0;
  return async () => {
    const job = ++count;
    await queue.add("job", job);
    if (!done.has(job)) await once(news, `${job}`, { signal: AbortSignal.timeout(checks.PATIENCE_MS) });
    return "";
  };
}

const counting = (connect) => () => connect().then((client) => () => client.incr(key("count")));

async function main(name) {
  const round = await { ioredis: counting(ioredis), "node-redis": counting(nodeRedis), bullmq }[name]();
  process.stdin.resume();
  while (!process.stdin.readableEnded) {
    await round().then(
      (count) => report("ok", count),
      (error) => report("error", error),
    );
    await sleep(50);
  }
  console.log("end");
  process.exit(0);
}

main(process.argv[2]);

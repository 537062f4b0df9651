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

async function main(name) {
  const client = await { ioredis, "node-redis": nodeRedis }[name]();
  process.stdin.resume();
  while (!process.stdin.readableEnded) {
    await client.incr(key("count")).then(
      (count) => report("ok", count),
      (error) => report("error", error),
    );
    await sleep(50);
  }
  console.log("end");
  process.exit(0);
}

main(process.argv[2]);

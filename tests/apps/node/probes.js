// Counts in a loop with one client: `node probes.js NAME`. ../README.md describes the variables and the output.

const { setTimeout: sleep } = require("node:timers/promises");

const nodes = process.env.ADDRESSES.split(",").map((address) => ({ host: "127.0.0.1", port: Number(address.split(":")[1]) }));
const report = (kind) => (text) => console.log(`${kind} ${Date.now() / 1000} ${text}`);
// An error event is news about a connection. Only a rejected command reaches the application.
const log = (error) => console.error(String(error));

const clients = {
  ioredis: {
    direct: (Redis) => new Redis(nodes[0]).on("error", log),
    sentinel: (Redis) => new Redis({ sentinels: nodes, name: "mymaster" }).on("error", log),
    cluster: (Redis) => new Redis.Cluster(nodes).on("error", log),
  },
  "node-redis": {
    direct: (redis) => redis.createClient({ socket: nodes[0] }).on("error", log).connect(),
    sentinel: (redis) => redis.createSentinel({ sentinelRootNodes: nodes, name: "mymaster" }).on("error", log).connect(),
    cluster: (redis) =>
      redis
        .createCluster({ rootNodes: nodes.map((socket) => ({ socket })), topologyRefreshOnReconnectionAttemptStrategy: 100 })
        .on("error", log)
        .connect(),
  },
};

async function main(name) {
  const client = await clients[name][process.env.ROUTE](require(name === "ioredis" ? "ioredis" : "redis"));
  process.stdin.resume();
  while (!process.stdin.readableEnded) {
    await client.incr(name).then(report("ok"), report("error"));
    await sleep(20);
  }
  console.log("end");
  process.exit(0);
}

main(process.argv[2]);

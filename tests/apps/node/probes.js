// Writes in a loop with one client: `node probes.js NAME`. ../pauses.py runs it.

const { setTimeout: sleep } = require("node:timers/promises");

const addresses = (ports) => ports.split(",").map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const nodes = addresses(process.env.PORTS);
const sentinels = addresses(process.env.SENTINEL_PORTS);
const report = (error) => console.log(String(error));

const clients = {
  ioredisSentinel: () => new (require("ioredis"))({ sentinels, name: "mymaster" }).on("error", report),
  ioredisCluster: () => new (require("ioredis").Cluster)(nodes).on("error", report),
  nodeRedisSentinel: () =>
    require("redis").createSentinel({ sentinelRootNodes: sentinels, name: "mymaster" }).on("error", report).connect(),
  nodeRedisCluster: () =>
    require("redis")
      .createCluster({ rootNodes: nodes.map((socket) => ({ socket })), topologyRefreshOnReconnectionAttemptStrategy: 100 })
      .on("error", report)
      .connect(),
};

async function main(name) {
  const client = await clients[name]();
  for (;;) {
    await client.incr("probe").then(() => console.log(`wrote ${Date.now() / 1000}`), report);
    await sleep(10);
  }
}

main(process.argv[2]);

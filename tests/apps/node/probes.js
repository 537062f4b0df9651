// Counts in a loop with one client: `node probes.js NAME`. ../README.md describes the variables and the output.

const { setTimeout: sleep } = require("node:timers/promises");

const nodes = process.env.ADDRESSES.split(",").map((address) => ({ host: "127.0.0.1", port: Number(address.split(":")[1]) }));
const { host, port } = nodes[0];
const report = (kind) => (text) => console.log(`${kind} ${Date.now() / 1000} ${text}`);
// An error event is news about a connection. Only a rejected command reaches the application.
const log = (error) => console.error(String(error));

function ioredis(route) {
  const Redis = require("ioredis");
  switch (route) {
    case "direct":
      return new Redis({ host, port }).on("error", log);
    case "sentinel":
      return new Redis({ sentinels: nodes, name: "mymaster" }).on("error", log);
    case "cluster":
      return new Redis.Cluster(nodes).on("error", log);
  }
}

function nodeRedis(route) {
  const { createClient, createCluster, createSentinel } = require("redis");
  switch (route) {
    case "direct": {
      let client;
      function connect() {
        client = createClient({ socket: { host, port, reconnectStrategy: false }, maintEndpointType: "none" });
        // After a move, node-redis 6.4 cannot reconnect by itself.
        client.on("error", log).once("terminated", () => setTimeout(connect, 100));
        client.connect().catch(log);
      }
      connect();
      return { incr: (key) => client.incr(key) };
    }
    case "sentinel":
      return createSentinel({ sentinelRootNodes: nodes, name: "mymaster" }).on("error", log).connect();
    case "cluster":
      return createCluster({ rootNodes: nodes.map((socket) => ({ socket })), topologyRefreshOnReconnectionAttemptStrategy: 100 })
        .on("error", log)
        .connect();
  }
}

async function main(name) {
  const client = await { ioredis, "node-redis": nodeRedis }[name](process.env.ROUTE);
  process.stdin.resume();
  while (!process.stdin.readableEnded) {
    await client.incr(name).then(report("ok"), report("error"));
    await sleep(20);
  }
  console.log("end");
  process.exit(0);
}

main(process.argv[2]);

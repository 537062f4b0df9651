// Runs commands through a cluster client: `node client.js LIBRARY HOST:PORT...`. workload.py describes the lines.

const readline = require("node:readline");

const [library, ...addresses] = process.argv.slice(2);
const seeds = addresses.map((address) => address.split(":")).map(([host, port]) => ({ host, port: Number(port) }));
const log = (error) => console.error(new Date().toISOString(), String(error));

// The clients follow MOVED. They repeat nothing after a lost connection, because that could double a write.
const libraries = {
  async ioredis() {
    const client = new (require("ioredis").Cluster)(seeds, { retryDelayOnFailover: 0 }).on("error", log);
    return (command, words) => client[command](...words);
  },
  async "node-redis"() {
    const rootNodes = seeds.map((socket) => ({ socket }));
    const defaults = { socket: { connectTimeout: 60_000 } };
    const options = { rootNodes, defaults, topologyRefreshOnReconnectionAttemptStrategy: 100 };
    const client = await require("redis").createCluster(options).on("error", log).connect();
    return (command, words) => client[command.toUpperCase()](...words);
  },
};

// Each worker has its own client, because a blocking command holds up the one connection to its node.
const clients = new Map();

async function perform(worker, command, ...words) {
  if (!clients.has(worker)) {
    clients.set(worker, await libraries[library]());
  }
  const value = await clients.get(worker)(command, words);
  return Array.isArray(value) ? value.at(-1) : (value?.element ?? value);
}

readline.createInterface({ input: process.stdin }).on("line", async (line) => {
  const request = JSON.parse(line);
  const outcome = await perform(...request).then(
    (value) => [value, null],
    (error) => [null, `${error.constructor.name}: ${error.message}`],
  );
  console.log(JSON.stringify([request[0], ...outcome]));
});

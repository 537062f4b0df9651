// node-redis caches a key. Each job changes the key through another node, and waits for the new value.
const assert = require("node:assert");
const fs = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { BasicClientSideCache, createClient } = require("redis");
const { perform, runClient } = require("./driver");

// Returns the node of the other client, which stays alive in this round.
function otherNode() {
  const ports = fs.readFileSync(process.env.JOURNAL, "utf8").match(/(?<=^ready 0 )\d+/gm);
  return `redis://127.0.0.1:${ports.findLast((port) => port !== process.env.PORT)}`;
}

async function main() {
  const cache = new BasicClientSideCache();
  const reader = await createClient({ url: process.env.REDIS_URL, RESP: 3, clientSideCache: cache }).connect();
  const key = `cached-${process.env.PORT}`;
  let writer;
  process.on("exit", () => assert(cache.stats().hitCount > 0));
  await runClient(async (job) => {
    writer ??= await createClient({ url: otherNode() }).connect();
    await reader.get(key);
    await writer.set(key, `${job}`);
    while ((await reader.get(key)) !== `${job}`) await sleep(1);
    await perform(job);
  });
}

main();

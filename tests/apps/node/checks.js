// The probes that look for silent faults, apart from any library. ../README.md describes them.

const { setTimeout: sleep } = require("node:timers/promises");

const PATIENCE_MS = 15_000;
// Longer than the time in which a stopping node closes its connections.
const LONG_SECONDS = 4;
const PIPELINE_LENGTH = 40;

const report = (kind, text) => console.log(`${kind} ${Date.now() / 1000} ${text}`);
const key = (name) => `${process.argv[2]}:${name}`;

async function repeat(name, round) {
  report("probe", name);
  for (let number = 1; ; number++) {
    await round(number).then(
      () => report("passed", name),
      (error) => report("failed", `${name}: ${error}`),
    );
    await sleep(400);
  }
}

async function eventually(isDone, fault) {
  for (const deadline = Date.now() + PATIENCE_MS; !(await isDone()); await sleep(100)) {
    if (Date.now() > deadline) return report("wrong", fault);
  }
}

// Returns the function that takes the subscriber's messages.
function subscriber(client) {
  let heard = 0;
  const isHeard = (number) => client.publish(key("news"), String(number)).then(() => heard >= number);
  repeat("subscriber", (number) => eventually(() => isHeard(number), "the subscriber is deaf"));
  return (message) => (heard = Number(message));
}

function cache(client, cached) {
  repeat("cache", async (number) => {
    await client.set(key("price"), String(number));
    await eventually(async () => Number(await cached.get(key("price"))) >= number, "the cache is stale");
  });
}

// Both libraries send the commands of one tick as a pipeline. The long key makes it leave in several pieces.
function pipeline(client) {
  repeat("pipeline", async (number) => {
    const name = key(`pipeline:${String(number).padStart(1000, "0")}`);
    const total = (await Promise.all(Array.from({ length: PIPELINE_LENGTH }, () => client.incr(name)))).at(-1);
    if (total !== PIPELINE_LENGTH) report("doubled", `a pipeline of ${PIPELINE_LENGTH} counted to ${total}`);
  });
}

// `commits` watches a key, calls the function, and tries a transaction.
function watch(client, commits) {
  repeat("watch", async (number) => {
    const interfere = () => client.set(key("watched"), String(number)).then(() => sleep(LONG_SECONDS * 1000));
    if (await commits(key("watched"), interfere)) report("wrong", "EXEC ran although the watched key had changed");
  });
}

const wait = (pop) => repeat("wait", () => pop(key("empty"), LONG_SECONDS));

module.exports = { PATIENCE_MS, report, key, subscriber, cache, pipeline, watch, wait };

// Repeats every script call of BullMQ, redlock and rate-limiter-flexible on a Redis, and compares the replies.
const assert = require("node:assert");
const { spawn } = require("node:child_process");
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");
const { RateLimiterRedis } = require("rate-limiter-flexible");
const Redlock = require("redlock");
const { connect, record, runClient } = require("./driver");

// Each client has keys and a Redis of its own.
const name = `client-${process.pid}`;
const path = `${process.cwd()}/${name}.sock`;
const server = spawn("redis-server", ["--port", "0", "--unixsocket", path, "--save", ""], { stdio: "ignore" });
process.on("exit", () => server.kill());
// Connecting fails until the server listens.
const reference = new Redis({ path, maxRetriesPerRequest: null }).on("error", () => {});

const calls = new Set();
const send = Redis.prototype.sendCommand;
Redis.prototype.sendCommand = function (command, ...rest) {
  if (this !== reference && command.name.startsWith("eval")) calls.add(command);
  return send.call(this, command, ...rest);
};

const connection = connect();
const queue = new Queue(name, { connection });
const worker = new Worker(name, null, { connection, lockDuration: 600_000 });
const redlock = new Redlock([connection]);
const limiter = new RateLimiterRedis({ storeClient: connection, points: 1e6, duration: 3600 });

async function useLibraries(number) {
  const options = { delay: 600_000, attempts: 2, priority: number % 3, removeOnComplete: 5 };
  const added = await queue.add("job", { number, text: "ü\n" }, options);
  await added.promote();
  const first = await worker.getNextJob("token", { block: false });
  await first.updateProgress({ done: 0.5 });
  await first.extendLock("token", 600_000);
  await first.moveToFailed(new Error("first attempt"), "token", false);
  const second = await worker.getNextJob("token", { block: false });
  await second.moveToCompleted([number], "token", false);
  await second.getState();
  await queue.getJobCounts();
  const lock = await redlock.lock(name, 600_000);
  await lock.extend(600_000);
  await lock.unlock();
  await limiter.consume(name, 2);
}

// A fetched job comes as the fields of a hash, which Redis returns in a random order.
function withoutFieldOrder(reply) {
  if (!Array.isArray(reply?.[0])) return reply;
  const [fields, ...rest] = reply;
  return [new Map(fields.flatMap((field, at) => (at % 2 ? [] : [[field, fields[at + 1]]]))), ...rest];
}

runClient(async (job) => {
  // redlock tries EVALSHA first, and the other client may have loaded its scripts into the cluster only.
  for (const { value } of Object.values(redlock.scripts)) {
    await Promise.all([connection, reference].map((client) => client.script("LOAD", value)));
  }
  await useLibraries(job);
  assert(calls.size >= 14, `only ${calls.size} script calls were seen`);
  for (const call of calls) {
    const replies = [await call.promise, await reference.call(call.name, ...call.args)];
    // The limiter's reply ends with a time to live, which depends on the moment of the call.
    if (call.args.includes(limiter.getKey(name))) replies.forEach((reply) => assert(reply.pop() > 0));
    assert.deepStrictEqual(...replies.map(withoutFieldOrder));
  }
  calls.clear();
  record("end", job);
});

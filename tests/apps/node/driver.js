// The parts that all Node.js applications share.
const fs = require("node:fs");
const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");

function connect() {
  return new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null, retryStrategy: () => 100 });
}

function record(kind, job) {
  fs.appendFileSync(process.env.JOURNAL, `${kind} ${job} ${process.env.PORT}\n`);
}

async function perform(job) {
  record("begin", job);
  await sleep(5);
  record("end", job);
}

async function runClient(submit) {
  record("ready", 0);
  for await (const line of readline.createInterface({ input: process.stdin })) {
    await submit(Number(line));
  }
  process.exit(0);
}

module.exports = { connect, record, perform, runClient };

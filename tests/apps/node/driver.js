// The parts that all Node.js applications share.
const fs = require("node:fs");
const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");

const JOB_MILLISECONDS = Number(process.env.JOB_MILLISECONDS ?? 5);

function connect() {
  return new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null, retryStrategy: () => 100 });
}

function record(kind, job) {
  fs.appendFileSync(process.env.JOURNAL, `${kind} ${job} ${process.env.PORT}\n`);
}

async function perform(job) {
  record("begin", job);
  if (JOB_MILLISECONDS) await sleep(JOB_MILLISECONDS);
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

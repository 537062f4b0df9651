// BullMQ runs jobs, finds its worker in CLIENT LIST, and trims its history. The queue logs in with the password alone.
const assert = require("node:assert");
const fs = require("node:fs");
const { Queue, QueueEvents, Worker } = require("bullmq");
const Redis = require("ioredis");

const { CA_FILE, REDIS_URL, REDIS_USER } = process.env;

function connect(url) {
  // ioredis would repeat a refused login for ever.
  return new Redis(url, { tls: { ca: fs.readFileSync(CA_FILE) }, maxRetriesPerRequest: null }).on("error", fail);
}

function fail(error) {
  console.error(String(error));
  process.exit(1);
}

// The manual shows this loop.
async function trimHistory(queue) {
  const kept = 1;
  for (let extra; (extra = (await queue.getCompletedCount()) - kept) > 0; ) {
    await queue.clean(0, Math.min(extra, 1000), "completed");
  }
  assert.strictEqual(await queue.getCompletedCount(), kept);
}

async function main() {
  const queue = new Queue("jobs", { connection: connect(REDIS_URL.replace(`//${REDIS_USER}:`, "//:")) });
  const events = new QueueEvents("jobs", { connection: connect(REDIS_URL), lastEventId: "0" });
  const worker = new Worker("jobs", async (job) => 2 * job.data, { connection: connect(REDIS_URL) });
  await Promise.all([events.waitUntilReady(), worker.waitUntilReady()]);
  const jobs = await Promise.all([{}, { delay: 20 }, { priority: 3 }].map((options, index) => queue.add("job", index + 1, options)));
  assert.deepStrictEqual(await Promise.all(jobs.map((job) => job.waitUntilFinished(events))), [2, 4, 6]);
  assert.strictEqual((await queue.getWorkers()).length, 1);
  await trimHistory(queue);
  await worker.close();
  await queue.obliterate();
  process.exit(0);
}

main().catch(fail);

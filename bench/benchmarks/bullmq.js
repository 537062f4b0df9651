// Passes jobs that do nothing through BullMQ, and prints their rate: node bullmq.js PORT COUNT CONCURRENCY
const { Queue, Worker } = require("bullmq");

const [port, count, concurrency] = process.argv.slice(2).map(Number);
const connection = { host: "127.0.0.1", port };

function fail(error) {
  console.error(error.message);
  process.exit(1);
}

async function main() {
  const queue = new Queue(`queue-${process.pid}`, { connection }).on("error", fail);
  const worker = new Worker(queue.name, async () => 1, { connection, concurrency }).on("error", fail);
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  const began = performance.now();
  let sentCount = 0;
  let doneCount = 0;
  worker.on("completed", () => {
    if (++doneCount === count) {
      console.log((count * 1000) / (performance.now() - began));
      process.exit(0);
    }
  });
  const produce = async () => {
    while (sentCount++ < count) await queue.add("mail", { to: "x".repeat(200) }, { removeOnComplete: 100 });
  };
  await Promise.all(Array.from({ length: concurrency }, produce));
}

main().catch(fail);

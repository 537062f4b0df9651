// A BullMQ producer or worker that finds its master through SENTINEL_PORTS: `node switch.js ROLE`. ../switching.py runs it.

const { Queue, Worker } = require("bullmq");
const { setTimeout: sleep } = require("node:timers/promises");

const connection = {
  name: "mymaster",
  sentinels: process.env.SENTINEL_PORTS.split(",").map((port) => ({ host: "127.0.0.1", port: Number(port) })),
  retryStrategy: () => 100,
};
const report = (error) => console.log(`error ${error.message}`);

// Each job waits for a second, so every switch carries jobs that are not done.
async function producer() {
  const queue = new Queue("jobs", { connection }).on("error", report);
  for (let number = 0; ; await sleep(5)) {
    const jobId = `job-${process.pid}-${number}`;
    try {
      await queue.add("job", {}, { jobId, delay: 1000 });
      console.log(`wrote ${Date.now() / 1000} ${jobId}`);
      number++;
    } catch (error) {
      report(error);
    }
  }
}

// A job stalls if its worker cannot report it during a switch. The short lock brings it back soon.
function worker() {
  const options = { connection, concurrency: 4, lockDuration: 2000, stalledInterval: 1000, maxStalledCount: 100, runRetryDelay: 100 };
  new Worker("jobs", async (job) => console.log(`done ${job.id}`), options).on("error", report);
}

({ producer, worker })[process.argv[2]]();

// BullMQ, with plain, delayed and prioritised jobs.
const { Queue, Worker } = require("bullmq");
const { connect, perform, runClient } = require("./driver");

const OPTIONS = [{}, { delay: 20 }, { priority: 3 }, { lifo: true }, { removeOnComplete: true }];
const connection = connect();

if (process.argv[2] === "worker") {
  const options = { connection, concurrency: 2, lockDuration: 15_000, stalledInterval: 1000, maxStalledCount: 6, drainDelay: 1 };
  new Worker("jobs", (job) => perform(job.data.job), options).on("error", console.error);
} else {
  const queue = new Queue("jobs", { connection });
  runClient((job) => queue.add("job", { job }, OPTIONS[job % OPTIONS.length]));
}

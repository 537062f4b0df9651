// BullMQ, with large jobs that carry their own digest.
const crypto = require("node:crypto");
const { Queue, Worker } = require("bullmq");
const { connect, perform, runClient } = require("./driver");

const connection = connect();
const digestOf = (job, noise) => crypto.createHash("sha1").update(`${job} ${noise}`).digest("hex");

async function checkAndPerform({ data: { job, noise, digest } }) {
  if (digest !== digestOf(job, noise)) throw new Error(`job ${job} is damaged`);
  await perform(job);
}

if (process.argv[2] === "worker") {
  new Worker("jobs", checkAndPerform, { connection, concurrency: 5 })
    .on("error", console.error)
    .on("failed", (_, error) => console.error(error));
} else {
  const queue = new Queue("jobs", { connection });
  runClient((job) => {
    const noise = crypto.randomBytes(Number(process.env.NOISE_BYTES)).toString("base64");
    return queue.add("job", { job, noise, digest: digestOf(job, noise) }, { removeOnComplete: true });
  });
}

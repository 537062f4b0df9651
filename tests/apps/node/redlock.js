// Each job runs under a redlock. The cluster counts as one Redis instance.
const Redlock = require("redlock");
const { connect, perform, runClient } = require("./driver");

const redlock = new Redlock([connect()], { retryCount: -1, retryDelay: 2, retryJitter: 2 });
redlock.on("clientError", console.error);

runClient(async (job) => {
  const lock = await redlock.lock("lock", 600_000);
  await lock.extend(600_000);
  await perform(job);
  await lock.unlock();
});

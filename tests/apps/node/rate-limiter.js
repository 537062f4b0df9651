// rate-limiter-flexible admits half of the jobs.
const { RateLimiterRedis, RateLimiterRes } = require("rate-limiter-flexible");
const { connect, record, runClient } = require("./driver");

const limiter = new RateLimiterRedis({ storeClient: connect(), points: process.env.JOBS / 2, duration: 3600 });

runClient(async (job) => {
  try {
    await limiter.consume("shared");
    record("granted", job);
  } catch (refusal) {
    if (!(refusal instanceof RateLimiterRes)) throw refusal;
  }
  record("end", job);
});

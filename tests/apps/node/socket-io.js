// Two socket.io servers must see each other's socket. The adapter asks PUBSUB NUMSUB how many answers
// to wait for: a count that is too low loses a socket, and one that is too high times out.
const assert = require("node:assert");
const { once } = require("node:events");
const http = require("node:http");
const { createAdapter } = require("@socket.io/redis-adapter");
const { Cluster } = require("ioredis");
const { Server } = require("socket.io");
const { io } = require("socket.io-client");
const { connect, perform, runClient } = require("./driver");

async function serve(connectRedis, key) {
  const listener = http.createServer().listen(0, "127.0.0.1");
  await once(listener, "listening");
  const subscriber = connectRedis();
  const server = new Server(listener, { adapter: createAdapter(connectRedis(), subscriber, { key, requestsTimeout: 30_000 }) });
  io(`http://127.0.0.1:${listener.address().port}`, { transports: ["websocket"] });
  await new Promise((resolve) => server.on("connection", resolve));
  // This reply follows those of the adapter's own subscriptions.
  await subscriber.subscribe("ready");
  return server;
}

async function check(server) {
  assert.equal(await server.of("/").adapter.serverCount(), 2);
  assert.equal((await server.fetchSockets()).length, 2);
}

async function main(role) {
  if (role === "client") {
    const server = await serve(connect, "plain");
    return runClient((job) => check(server).then(() => perform(job)));
  }
  // Before and after the kills, the same with cluster clients, which add up the counts of all nodes.
  // The default mode refuses the CLUSTER commands that they need.
  await connect().config("SET", "redis-mode", "standalone");
  const connectCluster = () => new Cluster([process.env.REDIS_URL]);
  const servers = await Promise.all([1, 2].map(() => serve(connectCluster, `cluster-${process.pid}`)));
  await Promise.all(servers.map(check));
  process.exit(0);
}

main(process.argv[2]);

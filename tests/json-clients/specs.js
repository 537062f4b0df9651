// Runs node-redis's JSON specs against a server: node specs.js FOLDER PORT PROTOCOL
//
// The specs start a container through a helper that is not published, so this file takes its place.
// The client comes from its published packages. Tests that need no server are left out.
const fs = require('node:fs');
const path = require('node:path');
const { createClient } = require('@redis/client');
const typescript = require('typescript');

const [folder, port, protocol] = process.argv.slice(2);
const tests = [];
const titles = [];

const helper = {
  testWithClient: (title, body) => tests.push({ name: [...titles, title].join(' '), body }),
  testWithClientIfVersionWithinRange: (_range, title, body) => helper.testWithClient(title, body),
};

function describe(title, body) {
  titles.push(title);
  body();
  titles.pop();
}

function resolve(name) {
  if (name === '../test-utils') return { __esModule: true, default: helper, GLOBAL: { SERVERS: {} } };
  return require(name.replace(/^\.\//, '@redis/json/dist/lib/commands/').replace('@redis/client/lib/', '@redis/client/dist/lib/'));
}

// Releases before 5 have no folder `lib` below `dist`.
function load(name) {
  try {
    return resolve(name);
  } catch {
    return require(path.join('@redis/json/dist/commands', name));
  }
}

async function main() {
  for (const file of fs.readdirSync(folder).filter((name) => name.endsWith('.spec.ts'))) {
    const code = typescript.transpile(fs.readFileSync(path.join(folder, file), 'utf8'), { module: 'commonjs', target: 'es2022' });
    new Function('require', 'exports', 'describe', 'it', code)(load, {}, describe, () => {});
  }
  const client = createClient({
    socket: { host: '127.0.0.1', port: Number(port), reconnectStrategy: () => new Error('the connection has ended') },
    RESP: Number(protocol),
    modules: { json: require('@redis/json').default },
  });
  await client.connect();
  let passed = 0;
  for (const { name, body } of tests) {
    await client.flushAll();
    try {
      await body(client);
      passed += 1;
    } catch (error) {
      console.log(`FAILED ${name}: ${error.message}`);
    }
  }
  console.log(`${passed} passed, ${tests.length - passed} failed`);
  process.exit(passed > 0 && passed === tests.length ? 0 : 1);
}

main();

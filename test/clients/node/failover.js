// SPDX-License-Identifier: Apache-2.0
// A client of TestClientFailover, which describes the arguments and the dialogue.
const readline = require('node:readline');

const [mode, key, password, ...addresses] = process.argv.slice(2);
const hosts = addresses.map((a) => ({ host: a.split(':')[0], port: Number(a.split(':')[1]) }));
const ignore = () => {}; // a command that fails reports its own error

function ioredis(client) {
  client.on('error', ignore);
  return { add: (v) => client.sadd(key, v), has: (v) => client.sismember(key, v), close: () => client.disconnect() };
}

const connectors = {
  'ioredis-sentinel': () => ioredis(new (require('ioredis'))({ sentinels: hosts, name: 'shop', password, failoverDetector: true })),
  'ioredis-cluster': () => ioredis(new (require('ioredis').Cluster)(hosts, { redisOptions: { password } })),
  'node-redis-sentinel': async () => {
    const client = require('redis').createSentinel({ name: 'shop', sentinelRootNodes: hosts, nodeClientOptions: { password } });
    client.on('error', ignore);
    await client.connect();
    return { add: (v) => client.sAdd(key, v), has: (v) => client.sIsMember(key, v), close: () => client.destroy() };
  },
};

async function main() {
  let client;
  console.log('ready');
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [mark, value] = line.split(' ');
    try {
      if (!client || value === 'reconnect') {
        const old = client;
        client = await connectors[mode]();
        await old?.close();
      }
      await client.add(value);
      console.log(mark, (await client.has(value)) ? 'ok' : 'lost');
    } catch (e) {
      console.log(mark, String(e));
    }
  }
}

main();

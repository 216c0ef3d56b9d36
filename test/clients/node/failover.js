// SPDX-License-Identifier: Apache-2.0
// A client of TestClientFailover. The type failoverClient describes its behaviour.
const { setTimeout: sleep } = require('node:timers/promises');

const [mode, key, password, ...addresses] = process.argv.slice(2);
const hosts = addresses.map((a) => ({ host: a.split(':')[0], port: Number(a.split(':')[1]) }));
const ignore = () => {}; // a command that fails reports its own error
// Socket.IO's adapter does not handle a failed PUBLISH.
process.on('unhandledRejection', (e) => console.log('error', String(e)));

/** @typedef {{add: (value: string) => Promise<unknown>, has: (value: string) => Promise<unknown>}} Client */

const ioredisSentinel = () => new (require('ioredis'))({ sentinels: hosts, name: 'shop', password, failoverDetector: true }).on('error', ignore);
const ioredisCluster = () => new (require('ioredis').Cluster)(hosts, { redisOptions: { password, commandTimeout: 5000 }, slotsRefreshInterval: 2000 }).on('error', ignore);

/** @type {(connect: typeof ioredisSentinel | typeof ioredisCluster) => Promise<Client>} */
async function ioredis(connect) {
  const client = connect();
  await connect().on('message', (_, text) => console.log('message', text)).subscribe(key);
  return { add: (v) => client.sadd(key, v), has: (v) => client.sismember(key, v) };
}

/** @type {Record<string, () => Promise<Client>>} */
const connectors = {
  'ioredis-sentinel': () => ioredis(ioredisSentinel),
  'ioredis-cluster': () => ioredis(ioredisCluster),
  'node-redis-sentinel': async () => {
    const client = require('redis').createSentinel({ name: 'shop', sentinelRootNodes: hosts, nodeClientOptions: { password } });
    client.on('error', ignore);
    await client.connect();
    await client.subscribe(key, (text) => console.log('message', text));
    return { add: (v) => client.sAdd(key, v), has: (v) => client.sIsMember(key, v) };
  },
  // One server asks a second one to read the value. The adapter waits for as many answers as it counts
  // servers with PUBSUB NUMSUB.
  'socket.io-cluster': async () => {
    const { Server } = require('socket.io');
    const { createAdapter } = require('@socket.io/redis-adapter');
    const [asking, answering] = [1, 2].map(() => new Server({ adapter: createAdapter(ioredisCluster(), ioredisCluster()) }));
    const client = await ioredis(ioredisCluster);
    answering.on('has', async (v, answer) => answer(await client.has(v)));
    return {
      add: client.add,
      has: async (v) => {
        // The adapter never settles the promise if counting fails.
        const answers = await Promise.race([asking.serverSideEmitWithAck('has', v), sleep(6000, [])]);
        if (answers.length !== 1) throw new Error(`${answers.length} servers answered`);
        return answers[0];
      },
    };
  },
};

async function main() {
  const client = await connectors[mode]();
  for (let n = 0; ; n++) {
    await sleep(300);
    try {
      await client.add(String(n));
      console.log(`acked ${n}`);
      console.log(`${(await client.has(String(n))) ? 'read' : 'lost'} ${n}`);
    } catch (e) {
      console.log('error', String(e));
    }
  }
}

main();

// SPDX-License-Identifier: Apache-2.0

const { promisify } = require('node:util')
const { both, check, drivers, flush, ioredis, load, nodeRedis, race, serve } = require('./scenarios')

const hour = 3_600_000

/**
 * Five alternating requests against a limit of three.
 * @param {any[]} hosts @param {(host: any) => Promise<unknown>} hit @param {unknown} admitted @param {unknown} refused
 */
async function alternate(hosts, hit, admitted = true, refused = false) {
  const results = []
  for (let i = 0; i < 5; i++) results.push(await hit(hosts[i % 2]))
  check('admitted', results, [admitted, admitted, admitted, refused, refused])
}

/** The same, and then all five at once. @type {typeof alternate} */
async function limit(hosts, hit, admitted = true, refused = false) {
  await alternate(hosts, hit, admitted, refused)
  await race('admitted', 3, async () => {
    await flush()
    const results = await Promise.all([0, 1, 0, 1, 0].map((i) => hit(hosts[i])))
    return results.filter((result) => result === admitted).length
  })
}

drivers['rate-limit-redis'] = async () => limit(await both(async (at) => {
  const client = await nodeRedis(at.url)
  const store = new (load('rate-limit-redis').RedisStore)({ sendCommand: (/** @type {string[]} */ ...args) => client.sendCommand(args) })
  /** @type {import('node:http').RequestListener} */
  const page = (_, response) => { response.end('page') }
  return serve(load('express')().use(load('express-rate-limit').rateLimit({ windowMs: hour, limit: 3, store }), page))
}), async (url) => (await fetch(url)).status, 200, 429)

drivers['fastify-rate-limit'] = async () => limit(await both(async (at) => {
  const app = load('fastify')()
  await app.register(load('@fastify/rate-limit'), { max: 3, timeWindow: hour, redis: ioredis(at) })
  return app.get('/', async () => 'page')
}), async (app) => (await app.inject('/')).statusCode, 200, 429)

drivers['rate-limiter-flexible'] = async () => {
  const [a, b] = await both((at) => new (load('rate-limiter-flexible').RateLimiterRedis)({ storeClient: ioredis(at), points: 3, duration: 3600 }))
  await limit([a, b], (host) => host.consume('anna').then(() => true, (/** @type {any} */ refusal) => refusal.remainingPoints), true, 0)
  await b.reward('anna', 4)
  check('rewarded', (await a.get('anna')).remainingPoints, 2)
}

drivers['nest-throttler'] = async () => limit(
  await both((at) => new (load('@nest-lab/throttler-storage-redis').ThrottlerStorageRedisService)(at.url)),
  async (host) => !(await host.increment('anna', hour, 3, hour, 'default')).isBlocked)

drivers.ratelimiter = async () => limit(
  await both((at) => new (load('ratelimiter'))({ id: 'anna', db: ioredis(at), max: 3, duration: hour })),
  async (host) => (await promisify(host.get).call(host)).remaining > 0)

drivers['async-ratelimiter'] = async () => limit(
  await both((at) => new (load('async-ratelimiter'))({ id: 'anna', db: ioredis(at), max: 3, duration: hour })),
  async (host) => (await host.get()).remaining > 0)

drivers.bottleneck = async () => {
  const hosts = []
  for (const clientOptions of await both(({ host, port }) => ({ host, port }))) {
    const limiter = new (load('bottleneck'))({ id: 'api', datastore: 'ioredis', clientOptions, reservoir: 3, heartbeatInterval: hour })
    await limiter.ready()
    hosts.push(limiter)
  }
  // Checking and scheduling are two steps, between which the other host could act on Redis too.
  await alternate(hosts, async (host) => await host.check() && host.schedule(async () => true))
  await hosts[0].incrementReservoir(2)
  check('refilled', await hosts[1].currentReservoir(), 2)
  for (const host of hosts) await host.disconnect()
}

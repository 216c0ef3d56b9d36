// SPDX-License-Identifier: Apache-2.0

const { both, check, drivers, eventually, load, nodeRedis } = require('./scenarios')

/** @param {any[]} hosts */
async function cache([a, b], remove = 'delete', clear = 'clear') {
  check('miss', await b.get('price'), null)
  await a.set('price', { eur: 10 })
  check('hit', await b.get('price'), { eur: 10 })
  await b.set('price', { eur: 12 })
  check('replaced', await a.get('price'), { eur: 12 })
  await a[remove]('price')
  check('deleted', await b.get('price'), null)
  await b.set('price', { eur: 9 })
  await a[clear]()
  check('cleared', await b.get('price'), null)
}

/** @param {import('./scenarios').Address} at */
const keyv = (at) => new (load('keyv').Keyv)({ store: new (load('@keyv/redis').default)(at.cacheURL), ttl: 600_000 })

drivers.keyv = async () => cache(await both(keyv))
drivers['cache-manager'] = async () => cache(await both((at) => load('cache-manager').createCache({ stores: [keyv(at)] })), 'del')
drivers.cacheable = async () => cache(await both((at) => new (load('cacheable').Cacheable)({ primary: keyv(at) })))
drivers['cache-manager-redis-yet'] = async () => cache(await both((at) => load('cache-manager-redis-yet').redisStore({ url: at.cacheURL })), 'del', 'reset')
drivers.unstorage = async () => cache(await both((at) => (
  load('unstorage').createStorage({ driver: load('unstorage/drivers/redis')({ url: at.cacheURL, base: 'app', ttl: 600 }) }))), 'del')

drivers['catbox-redis'] = async () => {
  const [a, b] = await both(({ host, port }) => new (load('@hapi/catbox-redis').Engine)({ host, port, partition: 'app' }))
  await Promise.all([a.start(), b.start()])
  const key = { segment: 'prices', id: 'book' }
  await a.set(key, 10, 600_000)
  check('hit', (await b.get(key)).item, 10)
  await b.drop(key)
  check('dropped', await a.get(key), null)
}

drivers['fastify-redis'] = async () => {
  const [a, b] = await both((at) => load('fastify')({ pluginTimeout: 0 }).register(load('@fastify/redis'), { url: at.cacheURL }).ready())
  await a.redis.multi().hset('cart', 'book', 2).expire('cart', 600).exec()
  check('hash', await b.redis.hgetall('cart'), { book: '2' })
  check('ttl', await b.redis.ttl('cart') > 500, true)
}

drivers.bentocache = async () => {
  const { BentoCache, bentostore } = load('bentocache')
  const { redisDriver, redisBusDriver } = load('bentocache/drivers/redis')
  const [a, b] = await both(({ host, port }) => {
    const options = { connection: { host, port } }
    const store = bentostore().useL1Layer(load('bentocache/drivers/memory').memoryDriver()).useL2Layer(redisDriver(options)).useBus(redisBusDriver(options))
    return new BentoCache({ default: 'store', stores: { store } }).use()
  })
  const [client] = await both((at) => nodeRedis(at.url))
  check('bus', await eventually(async () => Object.values(await client.pubSubNumSub(await client.pubSubChannels('bento*')))[0] === 2), true)
  await a.set({ key: 'price', value: 10 })
  check('hit', await b.get({ key: 'price' }), 10)
  await a.set({ key: 'price', value: 12, tags: ['books'] })
  check('memory layer invalidated', await eventually(async () => await b.get({ key: 'price' }) === 12), true)
  await a.deleteByTag({ tags: ['books'] })
  check('tag deleted', await eventually(async () => await b.get({ key: 'price' }) === undefined), true)
}

/** A cache handler of Next.js. @param {string} handler @param {string} client */
async function nextHandler(handler, client) {
  const [a, b] = await both(async (at) => load(handler).default({ client: await nodeRedis(at.cacheURL, client), timeoutMs: 60_000 }))
  const lifespan = { expireAt: Math.floor(Date.now() / 1000) + 600 }
  for (const tag of ['books', 'films']) {
    await a.set(`/${tag}`, { value: { kind: 'FETCH', data: tag }, tags: [tag], lastModified: Date.now(), lifespan })
  }
  const meta = { implicitTags: [] }
  check('hit', (await b.get('/books', meta)).value.data, 'books')
  await b.revalidateTag('books')
  check('revalidated', await a.get('/books', meta), null)
  check('other tag', (await a.get('/films', meta)).value.data, 'films')
}

drivers['next-neshca'] = () => nextHandler('@neshca/cache-handler/redis-strings', 'redis') // This handler requires node-redis 4 by that name.
drivers['next-fortedigital'] = () => nextHandler('@fortedigital/nextjs-cache-handler/redis-strings', 'redis6')

// SPDX-License-Identifier: Apache-2.0

const { EventEmitter, once } = require('node:events')
const { createServer } = require('node:http')
const { both, check, drivers, eventually, ioredis, load, nodeRedis, serve } = require('./scenarios')

drivers['socket.io'] = async () => {
  for (const kind of ['createAdapter', 'createShardedAdapter']) {
    const [a, b] = await both(async (at) => {
      const http = createServer()
      const sub = await nodeRedis(at.url)
      const io = new (load('socket.io').Server)(http, { adapter: load('@socket.io/redis-adapter')[kind](await nodeRedis(at.url), sub) })
      io.on('connection', (/** @type {any} */ socket) => socket.join('room'))
      const browser = load('socket.io-client').io(await serve(http), { transports: ['websocket'] })
      await once(browser, 'connect')
      await sub.ping() // the subscriptions precede it
      return { io, browser }
    })
    a.io.to('room').emit('news', 'hello')
    check(`${kind} emit`, await once(b.browser, 'news'), ['hello'])
    // PUBSUB NUMSUB omits a node that answers late, as on a loaded machine.
    check(`${kind} sockets of both hosts`, await eventually(async () => (await a.io.fetchSockets()).length === 2), true)
    b.io.on('name', (/** @type {(name: string) => void} */ reply) => reply('b'))
    check(`${kind} acknowledgement`, await eventually(async () => (await a.io.serverSideEmitWithAck('name'))[0] === 'b'), true)
  }
}

drivers['graphql-redis-subscriptions'] = async () => {
  const [a, b] = await both((at) => new (load('graphql-redis-subscriptions').RedisPubSub)({ publisher: ioredis(at), subscriber: ioredis(at) }))
  const events = new EventEmitter()
  await b.subscribe('book.*', (/** @type {unknown} */ payload) => events.emit('payload', payload), { pattern: true })
  const [received] = await Promise.all([once(events, 'payload'), a.publish('book.added', { id: 7 })])
  check('received', received, [{ id: 7 }])
}

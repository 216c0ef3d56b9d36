// SPDX-License-Identifier: Apache-2.0

const { both, check, drivers, load, nodeRedis, serve } = require('./scenarios')

drivers['connect-redis'] = async () => {
  /** @param {any} request @param {any} response */
  function visit(request, response) {
    if (request.url === '/logout') return request.session.destroy(() => response.end())
    request.session.visits = (request.session.visits ?? 0) + 1
    request.session.save(() => response.json(request.session.visits))
  }
  // The package exports its module only to import, which ignores NODE_PATH.
  const { RedisStore } = load(`${process.env.NODE_PATH}/connect-redis/dist/connect-redis.js`)
  const [a, b] = await both(async (at) => {
    const store = new RedisStore({ client: await nodeRedis(at.url) })
    return serve(load('express')().use(load('express-session')({ store, secret: 'test', resave: false, saveUninitialized: false }), visit))
  })
  const headers = { cookie: (await fetch(a)).headers.getSetCookie()[0].split(';')[0] }
  check('second visit', await (await fetch(b, { headers })).json(), 2)
  await fetch(`${b}/logout`, { headers })
  check('visit after logout', await (await fetch(a, { headers })).json(), 1)
}

drivers['koa-redis'] = async () => {
  const [a, b] = await both(({ host, port }) => load('koa-redis')({ host, port }))
  await a.set('id', { user: 'anna' }, 600_000)
  check('logged in', await b.get('id'), { user: 'anna' })
  await b.destroy('id')
  check('logged out', await a.get('id'), null)
}

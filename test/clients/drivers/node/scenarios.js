// SPDX-License-Identifier: Apache-2.0
// The runner, and what the scenarios share.

const { deepStrictEqual } = require('node:assert')
const { once } = require('node:events')
const { setTimeout: delay } = require('node:timers/promises')

/** Loads a driver from NODE_PATH. @param {string} name @returns {any} */
const load = (name) => require(name)

/** @typedef {{ host: string, port: number, url: string, cacheURL: string }} Address */
/** @type {Address[]} */
const addresses = process.argv.slice(2, 4).map((port) => (
  { host: '127.0.0.1', port: Number(port), url: `redis://127.0.0.1:${port}/0`, cacheURL: `redis://127.0.0.1:${port}/1` }))

/** @type {Record<string, () => Promise<void>>} */
const drivers = {}
let current = ''

/** Makes one object for each host. @param {(at: Address) => any} make @returns {Promise<any[]>} */
const both = (make) => Promise.all(addresses.map(make))

/** @param {Address} at */
const ioredis = (at) => new (load('ioredis'))(at.url)

/** @param {string} url */
const nodeRedis = (url, name = 'redis6') => load(name).createClient({ url }).connect()

/** @param {string} what @param {unknown} got @param {unknown} want */
function check(what, got, want) {
  console.log(`${current}\t${what}: ${JSON.stringify(got)}`)
  deepStrictEqual(got ?? null, want)
}

/**
 * Plays rounds in which both hosts act at once. A round returns the number of its winners.
 * @param {string} what @param {number} want @param {() => Promise<number>} round
 */
async function race(what, want, round) {
  const totals = new Set()
  for (let i = 0; i < Number(process.env.RACE_ROUNDS ?? 0); i++) totals.add(await round())
  if (totals.size > 0) check(`${what} in a race`, [...totals].sort(), [want])
}

/** @type {any} */
let admin
const flush = () => (admin ??= ioredis(addresses[0])).flushall()

/** Polls for the effect of a message, which is not acknowledged. @param {() => Promise<boolean>} condition */
async function eventually(condition) {
  for (let i = 0; i < 2000; i++) {
    if (await condition()) return true
    await delay(10)
  }
  return false
}

/** Serves an application on a free port and returns its URL. @param {any} app */
async function serve(app) {
  const server = app.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return `http://127.0.0.1:${server.address().port}`
}

async function run() {
  for (current of process.argv.length > 4 ? process.argv.slice(4) : Object.keys(drivers)) {
    try {
      await flush()
      console.log(`${current}\t${await Promise.race([drivers[current]().then(() => 'ok'), delay(120_000, 'FAIL timeout')])}`)
    } catch (error) {
      console.log(`${current}\tFAIL ${JSON.stringify(String(error))}`)
    }
  }
  process.stdout.write('', () => process.exit()) // the drivers' connections are still open
}

module.exports = { both, check, drivers, eventually, flush, ioredis, load, nodeRedis, race, run, serve }

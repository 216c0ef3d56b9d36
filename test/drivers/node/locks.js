// SPDX-License-Identifier: Apache-2.0

const { both, check, drivers, ioredis, load } = require('./scenarios')

/** @param {any} Redlock */
async function redlock(Redlock, release = 'release') {
  const [a, b] = await both((at) => new Redlock([ioredis(at)], { retryCount: 0 }))
  for (const [owner, other] of [[a, b], [b, a]]) {
    const held = await owner.acquire(['job', 'file'], 60_000)
    check('acquired while held', await other.acquire(['file'], 60_000).then(() => true, () => false), false)
    const extended = await held.extend(600_000)
    check('extended', extended.expiration > Date.now() + 60_000, true)
    await extended[release]()
  }
}

drivers.redlock = async () => {
  await redlock(load('redlock'), 'unlock')
  await redlock(load('redlock5').default)
}
drivers['sesamecare-redlock'] = () => redlock(load('@sesamecare-oss/redlock').Redlock)

drivers['redis-semaphore'] = async () => {
  const { Mutex, Semaphore } = load('redis-semaphore')
  const options = { lockTimeout: 600_000, acquireAttemptsLimit: 1, refreshInterval: 0 }
  const [a, b] = await both(ioredis)
  const mutexes = [a, b].map((client) => new Mutex(client, 'job', options))
  const semaphores = [a, a, b].map((client) => new Semaphore(client, 'pool', 2, options))
  for (const [extra, ...owners] of [mutexes, semaphores]) {
    for (const owner of owners) check('acquired', await owner.tryAcquire(), true)
    check('acquired while held', await extra.tryAcquire(), false)
    await owners.at(-1).release()
    check('acquired after release', await extra.tryAcquire(), true)
  }
}

// SPDX-License-Identifier: Apache-2.0

const { both, check, drivers, ioredis, load, race } = require('./scenarios')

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
  await race('owners', 1, async () => {
    const attempts = await Promise.all([a, b].map((host) => host.acquire(['job'], 60_000).catch(() => null)))
    const held = attempts.filter(Boolean)
    for (const lock of held) await lock[release]()
    return held.length
  })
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
  await race('owners', 2, async () => {
    const racers = [a, b, a, b].map((client) => new Semaphore(client, 'raced', 2, options))
    const won = await Promise.all(racers.map((racer) => racer.tryAcquire()))
    const owners = racers.filter((_, i) => won[i])
    for (const owner of owners) await owner.release()
    return owners.length
  })
}

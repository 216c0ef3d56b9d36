// SPDX-License-Identifier: Apache-2.0
// jobs.js bull|bullmq|bee-queue|socket.io produce|work: see ../queues_test.go.

const { once } = require('node:events')
const { createServer } = require('node:http')
const { createInterface } = require('node:readline')

/** @param {string} job */
const record = async (job) => console.log(`ran ${job}`)

function socketServer() {
  const redis = new (require('ioredis').Redis)()
  const http = createServer()
  const adapter = require('@socket.io/redis-streams-adapter').createAdapter(redis)
  return { redis, http, io: new (require('socket.io').Server)(http, { adapter }) }
}

/** @type {Record<string, () => { enqueue: (job: string) => Promise<unknown>, work: () => Promise<unknown> }>} */
const libraries = {
  bull() {
    const queue = new (require('bull'))('jobs').on('error', console.error)
    return {
      enqueue: (job) => queue.add({ job }),
      work: async () => { queue.process((/** @type {any} */ { data }) => record(data.job)) },
    }
  },
  bullmq() {
    const { Queue, Worker } = require('bullmq')
    const options = { connection: { host: '127.0.0.1' } }
    const queue = new Queue('jobs', options).on('error', console.error)
    let count = 0
    return {
      enqueue: (job) => queue.add('record', { job }, { delay: count++ % 4 ? 0 : 500 }),
      work: async () => new Worker('jobs', (/** @type {any} */ { data }) => record(data.job), options).on('error', console.error),
    }
  },
  'bee-queue'() {
    const queue = new (require('bee-queue'))('jobs').on('error', console.error)
    return {
      enqueue: (job) => queue.createJob({ job }).save(),
      work: async () => { queue.process((/** @type {any} */ { data }) => record(data.job)) },
    }
  },
  'socket.io'() {
    const { redis, io } = socketServer()
    return {
      enqueue(job) {
        io.emit('job', job)
        return redis.ping() // emit returns nothing, but its XADD is answered first
      },
      async work() {
        const { http } = socketServer()
        await once(http.listen(8080, '127.0.0.1'), 'listening')
        const browser = require('socket.io-client').io('http://127.0.0.1:8080', { transports: ['websocket'] })
        browser.on('job', record)
        // The adapter reads from the end of the stream until it has received something.
        const probes = setInterval(() => io.emit('probe'), 50)
        await once(browser, 'probe')
        clearInterval(probes)
      },
    }
  },
}

async function main() {
  const { enqueue, work } = libraries[process.argv[2]]()
  if (process.argv[3] === 'work') await work()
  console.log('ready')
  for await (const job of createInterface({ input: process.stdin })) {
    await enqueue(job).then(() => console.log(`accepted ${job}`), console.error)
  }
}

main()

// SPDX-License-Identifier: Apache-2.0
// bullmq.js HOST produce|work: BullMQ without retries. The producer ends when the file /run/done exists.

const { existsSync } = require('node:fs')
const { setTimeout } = require('node:timers/promises')
const { Queue, QueueEvents, Worker } = require('bullmq')

const [host, role] = process.argv.slice(2)
const connection = { host: '127.0.0.1', retryStrategy: () => null, autoResendUnfulfilledCommands: false }

function work() {
  const record = async (/** @type {any} */ { id }) => console.log(`ran ${id}`)
  new Worker('jobs', record, { connection, maxStalledCount: 0 }).on('error', console.error)
  new QueueEvents('jobs', { connection, lastEventId: '0' })
    .on('completed', (/** @type {any} */ { jobId }) => console.log(`completed ${jobId}`))
    .on('error', console.error)
}

async function produce() {
  const queue = new Queue('jobs', { connection }).on('error', console.error)
  for (let n = 1; !existsSync('/run/done'); n++) {
    const jobId = `bullmq-${host}-${n}`
    await queue.add('record', {}, { jobId })
    console.log(`accepted ${jobId}`)
    await setTimeout(20)
  }
  await queue.close()
}

if (role === 'work') work()
else produce()

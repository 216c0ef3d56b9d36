// SPDX-License-Identifier: Apache-2.0
// results.js COUNT: BullMQ runs jobs with results of 100 kB, see ../backlog_test.go.

async function runJobs() {
  const { Queue, Worker } = require('bullmq')
  const options = { connection: { host: '127.0.0.1' } }
  const count = Number(process.argv[2])
  const fail = (/** @type {unknown[]} */ ...why) => {
    console.error(...why)
    process.exit(1)
  }
  const queue = new Queue('jobs', options).on('error', fail)
  let completed = 0
  new Worker('jobs', async () => 'r'.repeat(100_000), { ...options, concurrency: 4 })
    .on('error', fail)
    .on('failed', fail)
    .on('completed', () => ++completed === count && process.exit(0))
  for (let i = 0; i < count; i++) await queue.add('report', { i }, { removeOnComplete: true })
}

runJobs()

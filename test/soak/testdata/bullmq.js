// SPDX-License-Identifier: Apache-2.0
// bullmq.js USER PASSWORD: enqueues each line of its input, and answers "done" or "failed ERROR". Its worker prints
// "ran JOB". It ends with its input.

const { createInterface } = require('node:readline')
const { Queue, Worker } = require('bullmq')

const [username, password] = process.argv.slice(2)
const connection = { host: '127.0.0.1', username, password, retryStrategy: () => 300 }
const complain = (/** @type {Error} */ error) => console.error(new Date().toISOString(), error.message)

async function main() {
  // The job of a worker that has lost its host returns after these times, which are a minute by default.
  const stalls = { lockDuration: 10000, stalledInterval: 2000, maxStalledCount: 100, runRetryDelay: 1000 }
  const record = async (/** @type {any} */ { data }) => console.log(`ran ${data.job}`)
  new Worker('jobs', record, { connection, ...stalls }).on('error', complain)
  const queue = new Queue('jobs', { connection, streams: { events: { maxLen: 1000 } } }).on('error', complain)
  for await (const job of createInterface({ input: process.stdin })) {
    await queue.add('record', { job }, { removeOnComplete: 100 }).then(
      () => console.log('done'),
      (/** @type {Error} */ error) => console.log(`failed ${error.message}`))
  }
  process.exit()
}

main()

// SPDX-License-Identifier: Apache-2.0
// jobs.js N: enqueues N jobs, then works. With ENQUEUE_FROM it only enqueues, from that number on.
const { Queue, Worker } = require('bullmq')
const { Redis } = require('ioredis')

const connection = new Redis({ host: '127.0.0.1', maxRetriesPerRequest: null })
const queue = new Queue('jobs', { connection })
const first = Number(process.env.ENQUEUE_FROM ?? 0)
for (let n = first; n < first + Number(process.argv[2]); n++) queue.add('record', { n }, { delay: n % 2 * 50 })

/** @param {{data: {n: number}}} job */
const record = job => connection.rpush('done:bullmq', job.data.n)
if (!first) new Worker('jobs', record, { connection }).on('error', console.error)

// SPDX-License-Identifier: Apache-2.0
// clear.js fill|clear: a backlog of BullMQ, see ../clearing_test.go.

async function fillOrDrain() {
  const { Queue } = require('bullmq')
  const queue = new Queue('jobs', { connection: { host: '127.0.0.1', password: process.env.PASSWORD } })
  if (process.argv[2] === 'fill') {
    const jobs = Array.from({ length: 500 }, () => ({ name: 'mail', data: { text: 'j'.repeat(200) } }))
    for (let i = 0; i < 100; i++) await queue.addBulk(jobs)
  } else {
    await queue.drain()
  }
  await queue.close()
}

fillOrDrain()

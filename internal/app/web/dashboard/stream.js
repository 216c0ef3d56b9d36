// SPDX-License-Identifier: Apache-2.0

import { Failure, headers, failure, message, signIn } from './ask.js'

const silence = 6000 // ms after which a stream without its events, one a second, counts as dead
const longest = 8000 // ms between two attempts

// A Stream reads server-sent events and reconnects by itself. It is read with
// fetch, not EventSource, which neither sends a token nor says why it failed.
export class Stream {
  query = ''
  generation = 0
  /** @type {((value?: unknown) => void) | undefined} */
  wake

  /** @param {string} path @param {(e: ServerEvent) => void} received @param {(why: string) => void} lost */
  constructor(path, received, lost) {
    this.path = path
    this.received = received
    this.lost = lost
  }

  /** Connects with a query, and closes the previous connection. */
  start(query = this.query) {
    this.query = query
    this.stop()
    this.run(this.generation)
  }

  stop() {
    this.generation++
    this.abort?.abort()
    this.wake?.()
  }

  /** @param {number} generation */
  async run(generation) {
    for (let pause = 250; generation === this.generation; pause = Math.min(pause * 2, longest)) {
      let why = 'the node closed the connection'
      try {
        await this.once(generation, () => { pause = 250 })
      } catch (err) {
        why = err instanceof Error && err.name === 'AbortError' ? 'no data for ' + silence / 1000 + ' s' : message(err)
        if (err instanceof Failure && err.status === 401) await signIn()
      }
      if (generation !== this.generation) return
      const wait = pause * (0.75 + Math.random() / 2)
      this.lost(why)
      await new Promise(done => {
        this.wake = done
        setTimeout(done, wait)
      })
    }
  }

  /** Reads one connection until it ends. @param {number} generation @param {() => void} alive */
  async once(generation, alive) {
    const abort = this.abort = new AbortController()
    let timer = setTimeout(() => abort.abort(), silence)
    try {
      const res = await fetch(this.path + (this.query && '?' + this.query), { headers: headers(), signal: abort.signal, cache: 'no-store', redirect: 'error' })
      if (!res.ok || !res.body) throw await failure(res)
      const reader = res.body.pipeThrough(new TextDecoderStream()).getReader()
      for (let text = ''; ;) {
        const { value, done } = await reader.read()
        if (done || generation !== this.generation) return
        clearTimeout(timer)
        timer = setTimeout(() => abort.abort(), silence)
        alive()
        const blocks = (text + value).split('\n\n')
        text = blocks.pop() ?? ''
        for (const block of blocks) this.dispatch(block)
      }
    } finally {
      clearTimeout(timer)
      abort.abort()
    }
  }

  /** @param {string} block */
  dispatch(block) {
    let event = 'message', data = ''
    for (const l of block.split('\n')) {
      if (l.startsWith('event: ')) event = l.slice(7)
      if (l.startsWith('data: ')) data += l.slice(6)
    }
    if (data) this.received(/** @type {ServerEvent} */ ({ event, data: JSON.parse(data) }))
  }
}

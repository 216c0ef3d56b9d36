// SPDX-License-Identifier: Apache-2.0

import { message } from './ask.js'

/** A Poll repeats a request, one at a time, and drops answers that arrive after stop. @template T */
export class Poll {
  generation = 0

  /**
   * @param {() => Promise<T>} load
   * @param {(answer: T) => number} show returns the milliseconds until the next request
   * @param {(error: string) => void} status gets '' after a success
   */
  constructor(load, show, status) {
    this.load = load
    this.show = show
    this.status = status
  }

  stop() { this.generation++ }

  async start() {
    for (const mine = ++this.generation; mine === this.generation;) {
      let pause = 2000
      try {
        const answer = await this.load()
        if (mine !== this.generation) return
        pause = this.show(answer)
        this.status('')
      } catch (err) {
        if (mine === this.generation) this.status('Update failed: ' + message(err))
      }
      await new Promise(done => setTimeout(done, pause))
    }
  }
}

/** Returns the pause between two timelines: each costs every member a query. @param {Timeline} t */
export const timelinePause = t => Math.max(2000, t.step * 500, t.members.length * 100)

/** Returns the shortest usual period, up to an hour, that has all that was recorded. @param {Timeline} t */
export function fittingSpan(t) {
  const first = t.charts[0].lines[0].values.findIndex(v => v >= 0)
  const recorded = first < 0 ? 0 : (t.points - first) * t.step
  return [120, 300, 900, 1800].find(s => recorded < s) ?? 3600
}

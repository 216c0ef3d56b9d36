// SPDX-License-Identifier: Apache-2.0

import { bytes } from './dom.js'

const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 })

/** Formats a value of a chart; a negative one is a gap. @param {number} v @param {Unit} unit */
export function format(v, unit) {
  if (v < 0) return '–'
  if (v === 0) return '0'
  switch (unit) {
    case 'count': return compact.format(v)
    case 'rate': return compact.format(v) + '/s'
    case 'ratio': return compact.format(100 * v) + ' %'
    case 'bytes': return bytes(Math.round(v)).replace('.0 ', ' ')
  }
  const [size, name] = timeUnit(v)
  return compact.format(v / size) + ' ' + name
}

/** @param {number} s @returns {[number, string]} */
const timeUnit = s => s < 1e-3 ? [1e-6, 'µs'] : s < 1 ? [1e-3, 'ms'] : s < 120 ? [1, 's'] : s < 7200 ? [60, 'min'] : [3600, 'h']

/** Returns the top of an axis: round in the unit that it is shown in, as is its half. @param {number} peak @param {Unit} unit */
export function ceiling(peak, unit) {
  const size = unit === 'bytes' ? 1024 ** Math.floor(Math.log2(peak) / 10) : unit === 'seconds' ? timeUnit(peak)[0] : 1
  const power = size * 10 ** Math.floor(Math.log10(peak / size))
  return power * ([1, 2, 4, 6, 8].find(n => n * power >= peak * 0.9999) ?? 10)
}

/** Returns at most n round local times between two Unix times. @param {number} from @param {number} to @param {number} n */
export function ticks(from, to, n) {
  const step = [5, 10, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600].find(s => (to - from) / s <= n) ?? 43200
  const zone = new Date(from * 1000).getTimezoneOffset() * 60
  const times = []
  for (let t = Math.ceil((from - zone) / step) * step + zone; t < to; t += step) times.push(t)
  return { times, seconds: step < 60 }
}

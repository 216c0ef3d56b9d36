// SPDX-License-Identifier: Apache-2.0

// The outline of the prefixes in the view Memory.

import { el, mark, bytes, nameOf } from './dom.js'
import * as keys from './keys.js'
import { keyCount, link, rankLine } from './ranking.js'
import { named, nouns } from './words.js'

const openFrom = 0.05 // share of all memory from which a prefix shows its parts without a click

/** Says how much of some memory belongs to keys without a TTL. @param {Amount} a */
function lasting(a) {
  if (a.lasting_keys === 0) return ''
  if (a.lasting_keys === a.keys) return 'no TTL'
  const percent = Math.min(Math.round(100 * a.lasting_bytes / a.bytes), 99)
  return `${percent || 'under 1'} % without a TTL`
}

/** @param {Amount} a */
export const describe = a => [keyCount(a.keys), lasting(a)].filter(Boolean).join(', ')

/** @param {HTMLElement} list @param {PrefixLine[]} prefixes @param {number} total bytes */
export function showPrefixes(list, prefixes, total) {
  const whole = Math.max(...prefixes.map(p => p.bytes))
  const opened = prefixes.map(p => p.bytes >= openFrom * total)
  const lines = prefixes.map((p, i) => {
    const about = (p.depth === 0 ? named(p.region) + ', ' : '') + describe(p)
    const li = rankLine({ label: link(nameOf(p.name), () => keys.choose(p.region, p.start)), about, value: p.bytes, text: bytes(p.bytes) }, whole)
    li.style.setProperty('--depth', String(p.depth))
    if (prefixes[i + 1]?.depth > p.depth) {
      const onclick = () => { opened[i] = !opened[i]; unfold() }
      li.prepend(el('button', { type: 'button', class: 'fold', 'aria-label': 'Parts of ' + nameOf(p.name), onclick }))
    }
    return li
  })
  function unfold() {
    let closedAt = Infinity // the depth of the closed line above
    prefixes.forEach((p, i) => {
      lines[i].hidden = p.depth > closedAt
      if (!lines[i].hidden) closedAt = opened[i] ? Infinity : p.depth
      const button = lines[i].querySelector('.fold')
      if (button) mark(button, 'aria-expanded', String(opened[i]))
    })
  }
  unfold()
  list.replaceChildren(...lines.length ? lines : [el('li', {}, `No ${nouns.element}s.`)])
}

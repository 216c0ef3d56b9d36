// SPDX-License-Identifier: Apache-2.0

import { $, el, put, mark, fill, cells, millis, number, date, line } from './dom.js'
import { named, nouns } from './words.js'

/** Shows the primary of the databases, and their past network partitions. @param {OrderStatus | undefined} order */
export function show(order) {
  const state = $('#order')
  state.hidden = !order
  if (order?.problem) put(state, line(order.problem))
  else if (order?.primary) put(state, `The primary is ${named(order.primary)}${order.is_primary ? ', this ' + nouns.node : ''}.`)
  else put(state, 'The hosts are electing a primary.')
  mark(state, 'class', order?.problem || !order?.primary ? 'legend bad' : 'legend')
  const partitions = [...order?.partitions ?? []].reverse()
  $('#partitions').hidden = partitions.length === 0
  fill($('#partitions tbody'), partitions, p => p.ended, row, (tr, p) => {
    put(tr.children[0], date(p.ended))
    put(tr.children[1], millis(Date.parse(p.ended) - Date.parse(p.began)))
    put(tr.children[2], named(p.with))
    put(tr.children[3], number(p.collisions))
    put(tr.children[5], p.loser ? `${number(p.changed ?? 0)} keys changed on ${line([named(p.loser), ...p.files ?? []].join(', '))}` : '')
    const keys = (p.keys ?? []).map(key => line(key.replace(/^\S+/, named))) // each begins with its region
    if (p.collisions > keys.length) keys.push('and others')
    fill($('ul', tr), keys, key => key, key => el('li', {}, el('bdi', {}, key)))
  })
}

function row() {
  const tr = cells(6, [3])
  tr.children[4].append(el('ul', { class: 'plain' }))
  return tr
}

// SPDX-License-Identifier: Apache-2.0

import { $, put, mark, line } from './dom.js'
import { named, nouns } from './words.js'

/** Shows the primary of the databases. @param {OrderStatus | undefined} order */
export function show(order) {
  const state = $('#order')
  state.hidden = !order
  if (order?.problem) put(state, line(order.problem))
  else if (order?.primary) put(state, `The primary is ${named(order.primary)}${order.is_primary ? ', this ' + nouns.node : ''}.`)
  else put(state, 'The hosts are electing a primary.')
  mark(state, 'class', order?.problem || !order?.primary ? 'legend bad' : 'legend')
}

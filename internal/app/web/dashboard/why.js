// SPDX-License-Identifier: Apache-2.0

import { el, line, millis } from './dom.js'
import { get, message } from './ask.js'
import { redis, named, nouns } from './words.js'

/** Shows what all members know of a key, as lateral why does. @param {Record<string, string>} query @param {HTMLElement} box */
export async function explain(query, box) {
  const out = el('div', {}, `Querying all ${nouns.node}s …`) // a late answer goes to its own, detached element
  box.replaceChildren(out)
  try {
    const x = await get('why', query)
    const head = [redis ? 'Host' : 'Node', 'State', 'Version', 'Writer', 'Remarks']
    out.replaceChildren(el('h4', {}, 'Explanation'), el('ul', {}, ...x.why.map(w => el('li', {}, line(w)))),
      el('p', {}, el('strong', {}, 'What to do: '), line(x.do)),
      el('div', { class: 'scroll', role: 'region', tabindex: '0', 'aria-label': 'The key on each ' + nouns.node },
        el('table', {}, el('thead', {}, el('tr', {}, ...head.map(h => el('th', { scope: 'col' }, h)))),
          el('tbody', {}, ...x.held.map(h => el('tr', {}, el('th', { scope: 'row' }, named(h.member) + (h.own ? ' (this)' : '')),
            ...[h.state, h.stamp, named(h.writer ?? ''), remarks(h)].map(t => el('td', {}, line(t ?? '')))))))))
  } catch (err) {
    out.replaceChildren(el('p', { class: 'bad' }, message(err)))
  }
}

/** @param {Holding} h */
const remarks = h => [h.error, h.floor, h.refused && `rejected ${h.refused.stamp}: ${h.refused.why}`, h.left_ns && 'expires in ' + millis(h.left_ns / 1e6),
  h.bypassed && 'memory is bypassed', h.held && 'locked by a running update'].filter(Boolean).join('; ')

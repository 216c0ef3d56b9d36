// SPDX-License-Identifier: Apache-2.0

import { $, el, put, mark, field, fill, cells, labelCells, gauge, setGauge, bytes, number, line } from './dom.js'
import { pollClients, showClients } from './clients.js'
import { format } from './units.js'
import { labelOf, nodesOf, roleOf, roleWord, showSQLWitness, stateOf, stateWord } from './nodes.js'
import { describeRole, isQuiet, share } from './status.js'
import { named } from './words.js'

const filterFrom = 12 // hosts

const poll = pollClients(showClients, error => put($('#clients-error'), error))

/** @param {() => void} draw */
export function init(draw) {
  $('#hosts-filter').oninput = draw
  $('#hosts-filter').onsubmit = e => e.preventDefault()
}

export const start = () => { poll.start() }
export const stop = () => poll.stop()

/** Shows a row for each node, with the light hosts that need no attention last. @param {View} v @param {Status | undefined} status */
export function show(v, status) {
  const list = nodesOf(v, status)
  $('#hosts-filter').hidden = list.length < filterFrom
  const wanted = list.length < filterFrom ? '' : field('#hosts-filter', 'name').value
  const rows = list.filter(n => named(n.name).includes(wanted)).sort((a, b) => Number(isQuiet(a.host)) - Number(isQuiet(b.host)))
  const witness = status?.sql_witness?.server.includes(wanted) ? [status.sql_witness] : []
  fill($('#loads tbody'), [...rows, ...witness], n => 'server' in n ? n.server : `${n.name}|${n.pid}`, row, (tr, n) => {
    labelCells(tr)
    if ('server' in n) return showSQLWitness(tr, n)
    const l = n.load
    const texts = [[labelOf(n), ''], n.host ? describeRole(n.host) : roleWord(roleOf(n)), stateWord(stateOf(n)),
      ...l ? [memory(l), [process(l), 'number'], [format(l.operations, 'rate'), 'number'],
        [l.clients === undefined ? '–' : number(l.clients), 'number'], disk(l)]
        : ['', 'number', 'number', 'number', ''].map(kind => ['–', kind])]
    texts.forEach(([text, kind], i) => {
      put(tr.children[i].firstChild ?? tr.children[i], line(text))
      mark(tr.children[i], 'class', kind)
    })
    setGauge(tr, l?.data, l?.data_limit)
  })
}

function row() {
  const tr = cells(8, [4, 5, 6])
  for (const cell of tr.children) cell.append(el('span'))
  tr.children[3].append(gauge())
  return tr
}

/** @param {Load} l */
function memory(l) {
  const text = share(l.data, l.data_limit)
  if (l.refusing) return [text + ': writes are refused', 'bad']
  return l.full ? [text + ': full', 'warn'] : [text, '']
}

/** @param {Load} l */
const process = l => bytes(l.process) + (l.limit ? ' of ' + bytes(l.limit) : '')

/** @param {Load} l */
function disk(l) {
  if (l.disk_problems?.length) return ['failing: ' + l.disk_problems.join('; '), 'bad']
  if (!l.persists) return ['no, in memory only', '']
  const kept = 'yes' + (l.disk_bytes ? ', ' + bytes(l.disk_bytes) : '')
  return l.disk_warnings?.length ? [`${kept}; ${l.disk_warnings.join('; ')}`, 'warn'] : [kept, 'up']
}

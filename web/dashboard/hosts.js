// SPDX-License-Identifier: Apache-2.0

import { $, el, put, mark, fill, cells, gauge, setGauge, bytes, number, millis, clock, line } from './dom.js'
import { get } from './ask.js'
import { Poll } from './poll.js'
import { table } from './table.js'
import { format } from './units.js'
import { state } from './mesh.js'
import { stateOf, roleOf, share } from './status.js'
import { named, nouns } from './words.js'

const clientsPause = 2000 // ms
const poll = new Poll(() => get('clients', {}), showClients, error => put($('#clients-error'), error))

export const start = () => { poll.start() }
export const stop = () => poll.stop()

/** Shows a row for each node. The status also has those that are missing for long. @param {View} v @param {Status | undefined} status */
export function show(v, status) {
  const listed = new Map(status?.hosts.map(h => [h.name.includes('/') ? h.name : h.name + '/lateral', h]))
  /** @type {ServiceView[]} */
  const list = v.hosts.flatMap(h => h.services.map(s => ({ ...s, name: `${h.name}/${s.name}` })))
  const absent = [...listed].filter(([name, h]) => h.role !== 'peer' && !list.some(s => s.name === name))
  list.push(...absent.map(([name]) => ({ name, endpoints: [], up: 0, want: 0 })))
  fill($('#loads tbody'), list, s => `${s.name}|${s.pid}`, row, (tr, s) => {
    const l = s.load
    const host = listed.get(s.name)
    const here = s.name === `${v.host}/${v.service}`
    const texts = [[named(s.name) + (here ? ' (this)' : ''), ''],
      ...host && host.role !== 'peer' ? [stateOf(host), roleOf(host)] : [state(s, v.now), ['–', '']],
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
  const tr = cells(8)
  const heads = $('#loads thead tr').children
  for (const [i, cell] of [...tr.children].entries()) {
    cell.append(el('span'))
    mark(cell, 'data-head', heads[i].textContent ?? '')
  }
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

/** @type {Record<string, string>} */
const states = { b: 'blocked', P: 'subscribed', O: 'monitors' }

/** The clients of a unix socket all have its path. @param {string} addr */
const address = addr => addr.includes('/') ? 'unix socket' : addr

/** @param {number} s */
const seconds = s => s < 60 ? s + ' s' : millis(s * 1000)

/** @param {RedisClients} all */
function showClients({ served, total, clients, slow }) {
  const listed = (clients ?? []).sort((a, b) => a.id - b.id)
  table($('#clients'), 'Clients of this ' + nouns.node, ['Address', 'Name', 'Library', 'User', 'Database', 'Last command', 'State', 'Idle', 'Age'], listed, c => c.id,
    c => [address(c.addr), c.name || '–', c.library || '–', c.user, String(c.database), c.command.toUpperCase() || '–', states[c.flags] ?? 'connected', seconds(c.idle_s), seconds(c.age_s)])
  put($('#clients-said'), !served ? `This ${nouns.node} does not serve the Redis protocol.` : total === 0 ? `No Redis client is connected to this ${nouns.node}.`
    : listed.length < total ? `The ${listed.length} most recently active of ${number(total)} clients.` : '')
  table($('#slow'), 'Slow commands on this ' + nouns.node, ['Time', 'Took', 'Command', 'Client'], slow ?? [], e => e.id + e.at,
    e => [clock(e.at), format(e.took_ns / 1e9, 'seconds'), [e.words.join(' '), 'words'], e.name || address(e.addr)])
  put($('#slow-said'), served && !slow ? `The slow log of this ${nouns.node} is empty.` : '')
  return clientsPause
}

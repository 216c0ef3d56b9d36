// SPDX-License-Identifier: Apache-2.0

// The Redis clients of all hosts.

import { $, put, number, millis } from './dom.js'
import { get } from './ask.js'
import { showNotes } from './findings.js'
import { Poll } from './poll.js'
import { table } from './table.js'
import { nouns } from './words.js'

/** Each request costs every host an answer, so a large cluster is asked less often. @param {(all: ClusterClients) => void} show @param {(error: string) => void} status */
export const pollClients = (show, status) => new Poll(() => get('clients', {}), all => {
  show(all)
  return Math.max(2000, all.hosts * 100)
}, status)

/** @param {number} n */
export const hostsText = n => `${number(n)} ${nouns.node}${n === 1 ? '' : 's'}`

/** The clients of a unix socket all have its path. @param {string} addr */
export const address = addr => addr.includes('/') ? 'unix socket' : addr

/** @type {Record<string, string>} */
const states = { b: 'blocked', P: 'subscribed', O: 'monitoring' }

/** @param {number} s */
const seconds = s => s < 60 ? s + ' s' : millis(s * 1000)

/** Returns a client's state and idle time. @param {ClientView} c */
const activity = c => c.running && !states[c.flags] ? ['running for ' + seconds(c.idle_s), '–'] : [states[c.flags] ?? 'connected', seconds(c.idle_s)]

/** @param {ClusterClients} all */
export function showClients({ hosts, total, clients, notes }) {
  const listed = (clients ?? []).sort((a, b) => a.host.localeCompare(b.host, 'en', { numeric: true }) || a.id - b.id)
  const heads = [nouns.node === 'host' ? 'Host' : 'Node', 'Address', 'Name', 'Library', 'User', 'Database', 'Last command', 'State', 'Idle', 'Age']
  table($('#clients'), 'Clients', heads, listed, c => c.host + '|' + c.id,
    c => [c.host || '–', address(c.addr), c.name || '–', c.library || '–', c.user, String(c.database), c.command.toUpperCase() || '–', ...activity(c), seconds(c.age_s)])
  put($('#clients-said'), !hosts ? `This ${nouns.node} does not serve the Redis protocol.` : total === 0 ? 'No Redis client is connected.'
    : listed.length < total ? `The ${listed.length} most recently active of ${number(total)} clients.` : '')
  showNotes($('#clients-notes'), notes ?? [])
}

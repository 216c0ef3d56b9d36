// SPDX-License-Identifier: Apache-2.0

// The role and state of each host, in the words of lateral status. All views get them from here.

import { $, put, mark, line, setGauge } from './dom.js'
import { named } from './words.js'

/** @typedef {[text: string, className: string]} Word */
/** @typedef {ServiceView & {here: boolean, host?: StatusHost, listed?: ListedHost}} NodeRow */

/** The names of the roles whose values in JSON are different. @type {Record<string, string>} */
const roleNames = { copy: 'replica', light: 'light host' }

/** The states that are not shown in red. @type {Record<string, string>} */
const stateClasses = { ready: 'up', loading: 'warn', syncing: 'warn', slow: 'warn', stopping: 'warn' }

/** @param {string} state @returns {Word} */
export const stateWord = state => [state, stateClasses[state] ?? 'bad']

/** @param {string} role @returns {Word} */
export const roleWord = role => [roleNames[role] ?? role, role === 'primary' ? 'strong' : '']

/** @param {NodeRow} n */
export const roleOf = n => n.host?.role ?? (!n.listed ? 'peer' : n.listed.primary ? 'primary' : n.listed.witness ? 'witness' : 'copy')

/**
 * Returns the state from the status. A node is not in the status if this program records no
 * history, or if the node is another service of this host in a separate cluster. Its state is then
 * derived from its links.
 * @param {NodeRow} n
 */
export function stateOf(n) {
  if (n.error) return 'unreachable'
  if (n.host) return n.host.phase
  if (n.asked) return n.unready?.length ? 'loading' : 'ready'
  if (n.stale || n.up === 0) return 'unreachable'
  return n.listed?.state === 'behind' ? 'syncing' : 'ready'
}

/** Returns the name, role and state of the SQL witness, which is listed after the hosts. @param {SQLWitness} w @returns {Word[]} */
function describeSQLWitness(w) {
  const fails = w.hosts?.some(h => h.state === 'failing')
  /** @type {Word} */
  const state = w.ready ? ['ready', 'up'] : !w.used ? ['unused', ''] : fails ? ['failing', 'bad'] : ['not ready', 'warn']
  return [[w.server.replace(/\?.*/, ''), ''], ['SQL witness', ''], state]
}

/** Fills a row of a table of hosts with the SQL witness. Each cell begins with a span. @param {HTMLElement} tr @param {SQLWitness} w */
export function showSQLWitness(tr, w) {
  const words = describeSQLWitness(w)
  for (const [i, cell] of [...tr.children].entries()) {
    put($('span', cell), line(words[i]?.[0] ?? '–'))
    if (words[i]) mark(cell, 'class', words[i][1])
  }
  setGauge(tr, undefined, undefined)
}

/** @param {NodeRow} n */
export const labelOf = n => named(n.name) + (n.here ? ' (this)' : '')

/** Returns a row for each node, including the listed hosts that are no longer discovered. @param {View} v @param {Status | undefined} status */
export function nodesOf(v, status) {
  const hosts = status?.hosts ?? []
  /** The status shortens the name of the default service. @param {StatusHost} h */
  const fullName = h => h.name.includes('/') ? h.name : h.name + '/lateral'
  const listed = v.order?.hosts ?? []
  // A stopped host is known only by the address that is being dialled, and must not get a second row.
  const addresses = new Set(listed.flatMap(h => h.addrs ?? []))
  /** @type {ServiceView[]} */
  const services = v.hosts.filter(h => !addresses.has(h.name)).flatMap(h => h.services.map(s => ({ ...s, name: `${h.name}/${s.name}` })))
  for (const name of [...listed.map(h => h.name), ...hosts.filter(h => h.role !== 'peer').map(fullName)]) {
    if (!services.some(s => s.name === name)) services.push({ name, endpoints: listed.find(h => h.name === name)?.addrs ?? [], up: 0, want: 0 })
  }
  const byName = new Map(hosts.map(h => [fullName(h), h]))
  /** @type {NodeRow[]} */
  const rows = services.map(s => ({ ...s, here: s.name === `${v.host}/${v.service}`, host: byName.get(s.name), listed: listed.find(h => h.name === s.name) }))
  return rows.sort((a, b) => a.name < b.name ? -1 : Number(a.name > b.name))
}

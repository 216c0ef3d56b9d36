// SPDX-License-Identifier: Apache-2.0

// The view Activity: the busiest keys, the slow commands and the long waits of all hosts.

import { $, put, field, offer, clock, number, line } from './dom.js'
import { get, message } from './ask.js'
import { pollClients, address, hostsText } from './clients.js'
import { showNotes } from './findings.js'
import { keyLabel, showRanking } from './ranking.js'
import { table } from './table.js'
import { format } from './units.js'
import { named, nouns } from './words.js'

const maxNamed = 3 // hosts in a line

let samples = false // false for a program that records no history, which cannot sample keys
let request = 0 // only the answer to the latest request is shown

const region = () => field('#activity-form', 'region')
const slowLog = pollClients(showSlow, error => put($('#slow-error'), error))

export function init() {
  $('#activity-form').onsubmit = e => { e.preventDefault(); sample() }
  region().onchange = sample
}

/** @param {Hello} hello */
export function allow(hello) {
  samples = Boolean(hello.history)
  $('#busiest').hidden = !samples
}

/** @param {View} v */
export const learn = v => offer(region(), ['', ...v.regions.filter(r => r.here).map(r => r.region)], named)

export function start() {
  slowLog.start()
  if (samples) sample()
}

export function stop() {
  slowLog.stop()
  request++
}

async function sample() {
  const mine = ++request
  put($('#activity-said'), 'Sampling for a second …')
  try {
    const a = await get('activity', { region: region().value })
    if (mine !== request) return
    showBusiest($('#top-read'), a.reads, k => a.hosts > 1 ? some(k.hosts.map(h => `${line(h.host)} ${rate(h.rate)}`)) : '')
    showBusiest($('#top-written'), a.writes, () => '')
    put($('#activity-said'), `${hostsText(a.hosts)} at ${clock(Date.now())}: ${number(Math.round(a.reads.rate))} reads and ${number(Math.round(a.writes.rate))} writes a second.`)
    showNotes($('#activity-notes'), a.notes ?? [])
  } catch (err) {
    if (mine === request) put($('#activity-said'), message(err))
  }
}

/** @param {number} perSecond */
const rate = perSecond => format(Math.round(perSecond), 'rate')

/** @param {string[]} texts */
const some = texts => texts.slice(0, maxNamed).join(', ') + (texts.length > maxNamed ? `, and ${texts.length - maxNamed} more` : '')

/** @param {HTMLElement} list @param {Traffic} traffic @param {(k: BusyKey) => string} where */
function showBusiest(list, traffic, where) {
  const ranks = traffic.keys.map(k => ({ label: keyLabel(k), about: [named(k.region), where(k)].filter(Boolean).join(', '), value: k.rate, text: rate(k.rate) }))
  showRanking(list, ranks, traffic.rate ? 'No key stood out in the sample.' : 'None during the sample.')
}

/** @param {number} ns */
const duration = ns => format(ns / 1e9, 'seconds')

/** What a request waited for, by LATENCY event. @type {Record<string, string>} */
const waitedFor = {
  'wait-primary': 'the primary',
  'wait-commit': 'replicas or disks',
  'wait-failover': 'a failover or loading',
  'wait-lock': 'another client’s command',
  'wait-storage': 'a storage tier',
  'wait-peers': 'other hosts',
}

/** @param {ClusterClients} all */
function showSlow({ hosts, slow, causes, waits, notes }) {
  const host = nouns.node === 'host' ? 'Host' : 'Node'
  table($('#slow-causes'), 'Slow commands by client', ['Command', 'Client', host + 's', 'Count', 'Longest', 'Total'], causes ?? [], c => c.command + '|' + c.client,
    c => [c.command, c.client, some(c.hosts) || '–', number(c.count), duration(c.longest_ns), duration(c.total_ns)])
  table($('#slow'), 'Latest slow commands', ['Time', 'Duration', 'Command', 'Client', host], slow ?? [], e => [e.host, e.id, e.at].join('|'),
    e => [clock(e.at), duration(e.took_ns), [e.words.join(' '), 'words'], e.name || address(e.addr), e.host || '–'])
  table($('#waits'), 'Latest long waits', ['Time', 'Longest', 'Waited for', 'LATENCY event', 'Count', host], waits ?? [], w => [w.host, w.event, w.at].join('|'),
    w => [clock(w.at), duration(w.longest_ns), waitedFor[w.event] ?? '–', w.event, number(w.count), w.host || '–'])
  const empty = [!slow && 'The slow log is empty. It records commands that take longer than slowlog-log-slower-than.',
    !waits && 'No request has waited for longer than slowlog-log-slower-than.']
  put($('#slow-said'), hosts ? empty.filter(Boolean).join(' ') : '')
  showNotes($('#slow-notes'), notes ?? [])
}

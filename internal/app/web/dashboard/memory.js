// SPDX-License-Identifier: Apache-2.0

import { $, put, field, offer, setGauge, bytes, sizeText, number, clock, line } from './dom.js'
import { get, message } from './ask.js'
import { showNotes } from './findings.js'
import { describe, showPrefixes } from './prefixes.js'
import { keyCount, keyLabel, link, showRanking } from './ranking.js'
import { share } from './status.js'
import { named, nouns } from './words.js'

let request = 0 // only the answer to the latest request is shown

/** Those of this node, and those that a scan on another one has found. @type {Set<string>} */
const regions = new Set([''])

const region = () => field('#memory-form', 'region')

export function init() {
  $('#memory-form').onsubmit = e => { e.preventDefault(); start() }
  region().onchange = start
}

/** @param {View} v */
export function learn(v) {
  for (const r of v.regions.filter(r => r.here)) regions.add(r.region)
  offer(region(), [...regions], named)
  const load = v.hosts.find(h => h.name === v.host)?.services.find(s => s.name === v.service && s.load)?.load
  $('#memory-limit').hidden = !load
  if (!load) return
  put($('#memory-limit span'), `Memory for keys${v.order?.light ? ' on this light host' : ''}: ${share(load.data, load.data_limit)}. Process memory: ${share(load.process, load.limit)}.`)
  setGauge($('#memory-limit'), load.data, load.data_limit)
}

export function stop() { request++ }

export async function start() {
  const mine = ++request
  put($('#memory-said'), 'Scanning …')
  try {
    const u = await get('usage', { region: region().value })
    if (mine === request) show(u)
  } catch (err) {
    if (mine === request) put($('#memory-said'), message(err))
  }
}

/** @param {Usage} u */
function show(u) {
  for (const r of u.regions ?? []) regions.add(r.name)
  offer(region(), [...regions], named)
  const none = `No ${nouns.element}s.`
  /** @param {Node | string} label @param {Amount} a */
  const rank = (label, a) => ({ label, about: describe(a), value: a.bytes, text: bytes(a.bytes) })
  showPrefixes($('#top-prefixes'), u.prefixes ?? [], u.total.bytes)
  showRanking($('#top-regions'), (u.regions ?? []).map(regionRank), none)
  showRanking($('#top-types'), (u.types ?? []).map(t => rank(line(t.name), t)), none)
  showRanking($('#top-ttl'), byTTL(u.total), none)
  showRanking($('#top-largest'), (u.largest ?? []).map(k => ({ label: keyLabel(k), about: `${named(k.region)}, ${line(k.type)}`, value: k.bytes, text: bytes(k.bytes) })), none)
  put($('#memory-said'), `On ${line(u.host)} at ${clock(Date.now())}: ${keyCount(u.total.keys)}` +
    (u.scanned < u.total.keys ? `, of which ${number(u.scanned)} were scanned; totals are extrapolated, and larger keys may exist.` : '.'))
  showNotes($('#memory-notes'), u.notes ?? [])
}

/** The size of a database includes overhead, so it is larger than the sum of its keys. @param {Category} r */
function regionRank(r) {
  const size = r.size ?? r.bytes 
  const overhead = size > r.bytes ? `; includes ${bytes(size - r.bytes)} of overhead` : ''
  return { label: link(named(r.name), () => { region().value = r.name; region().focus(); start() }), about: describe(r) + overhead, value: size, text: sizeText(size, r.limit) }
}

/** @param {Amount} all */
function byTTL(all) {
  /** @param {string} label @param {number} keys @param {number} value */
  const rank = (label, keys, value) => ({ label, about: `${keyCount(keys)}, ${Math.round(100 * value / all.bytes)} %`, value, text: bytes(value) })
  if (!all.keys) return []
  return [rank('with a TTL', all.keys - all.lasting_keys, all.bytes - all.lasting_bytes), rank('without a TTL', all.lasting_keys, all.lasting_bytes)]
}

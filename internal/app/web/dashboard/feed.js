// SPDX-License-Identifier: Apache-2.0

import { $, el, put, fill, field, offer, labelCells, nameOf, number, counted, clock } from './dom.js'
import { redis, named, nouns, titled } from './words.js'

const longest = 200 // changes

/** What has been seen since the user pressed Follow. The table and its legend are drawn from this alone. */
const fresh = () => ({
  /** The changes and the gaps between them, newest first. @type {Change[]} */
  rows: [],
  seen: 0,
  tooFast: 0, // changes that were counted, but are not listed
  /** The greeting of the latest connection. @type {Hello | undefined} */
  hello: undefined,
  connected: false,
  /** The regions for which a connection has been opened. @type {Set<string>} */
  asked: new Set(),
})
/** @type {Omit<ReturnType<typeof fresh>, 'hello'> & {hello?: Hello}} */
let feed = fresh()
let on = false
/** @type {(query: string) => void} */
let reopen

const chosen = () => field('#feed-form', 'region').value
const connect = () => reopen(on ? String(new URLSearchParams({ feed: chosen() })) : '')

/** @param {(query: string) => void} start */
export function init(start) {
  reopen = start
  $('#feed-form').addEventListener('submit', e => {
    e.preventDefault()
    on = !on
    follow()
  })
  $('#feed-form select').addEventListener('change', () => on && follow())
}

function follow() {
  put($('#feed-go'), on ? 'Stop' : 'Follow')
  if (on) feed = fresh()
  draw()
  connect()
}

/** The names of the nodes, by their ids. @type {Map<string | undefined, string>} */
let names = new Map()

/** @param {View} v */
export function learn(v) {
  const regions = v.regions.filter(r => r.here).map(r => r.region)
  names = new Map(v.hosts.flatMap(h => h.services.filter(s => s.node).map(s => [s.node, `${h.name}/${s.name}`])))
  offer($('#feed-form select'), ['', ...regions], named)
  // A connection follows the regions that existed when it was opened. Open another for a new region.
  if (on && feed.connected && chosen() === '' && !feed.hello?.more && regions.some(name => !feed.asked.has(name))) {
    for (const name of regions) feed.asked.add(name)
    connect()
  }
}

/** Makes the row that marks missed changes. @param {string} at @returns {Change} */
const gap = at => ({ at, region: '', name: { key: '' }, kind: 'missed' })

/** @param {Change[]} rows newest first */
function prepend(rows) {
  // Keep one more row than a full batch has, for the gap before that batch.
  feed.rows = [...rows, ...feed.rows].slice(0, longest + 1)
}

/** Notes a new connection. Changes since the end of the previous connection are missing, whatever ended it. @param {Hello} hello */
export function begin(hello) {
  if (!on) return
  if (feed.hello && feed.rows[0]?.kind !== 'missed') prepend([gap(new Date().toISOString())])
  for (const name of hello.feed) feed.asked.add(name)
  feed.hello = hello
  feed.connected = true
  draw()
}

export function lost() {
  feed.connected = false
  if (on) draw()
}

/** @param {Batch} batch */
export function add({ events, missed = 0 }) {
  feed.seen += events.filter(e => e.kind !== 'missed').length + missed
  feed.tooFast += missed
  prepend([...events.toReversed(), ...missed ? [gap(events[0].at)] : []])
  draw()
}

function draw() {
  fill($('#feed tbody'), feed.rows, e => e, row, labelCells)
  put($('#feed-said'), legend())
}

function legend() {
  const { hello, seen, tooFast } = feed
  if (!on) return `Stopped after ${counted(seen, 'change')}.`
  if (!hello) return 'Connecting …'
  if (!feed.connected) return 'Connection lost: changes are being missed.'
  const what = (hello.feed.length === 1 ? titled(hello.feed[0]) : counted(hello.feed.length, nouns.region)) +
    (hello.more ? ` (${hello.more} more exceed the limit; select one to follow it)` : '')
  return `Following ${what}: ${counted(seen, 'change')}` + (tooFast ? `, of which ${number(tooFast)} arrived too fast to be shown` : '') + '.'
}

/** @param {Change} e */
const peer = e => names.has(e.node) ? (redis ? '' : 'a peer, ') + named(names.get(e.node) ?? '') : 'another ' + nouns.node

/** @param {Change} e */
function row(e) {
  const many = e.op && e.op !== 'remove'
  const texts = [named(e.region), e.kind === 'missed' ? '' : many && !e.name.key ? 'everything' : (many ? e.op?.replace('remove-', '') + ' ' : '') + nameOf(e.name),
    e.kind === 'missed' ? 'some changes were missed' : many ? 'bulk removal' : e.kind, e.kind === 'missed' ? '' : e.peer ? peer(e) : 'this ' + nouns.node, e.kind === 'written' ? number(e.bytes ?? 0) : '']
  return el('tr', { class: e.kind }, el('th', { scope: 'row' }, el('time', { datetime: e.at }, clock(e.at))), ...texts.map((t, i) => el('td', { class: i === 4 ? 'number' : i === 3 ? 'jcs' : undefined }, el('bdi', {}, t))))
}

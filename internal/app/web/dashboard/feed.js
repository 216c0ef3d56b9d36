// SPDX-License-Identifier: Apache-2.0

import { $, el, put, fill, field, offer, nameOf, number, clock } from './dom.js'
import { redis, named, nouns, titled } from './words.js'

const longest = 200 // rows
/** @type {Change[]} */
let rows = []
let seen = 0
let missed = 0
let on = false
/** @type {(query: string) => void} */
let reopen
let what = ''

/** @param {string} text */
const say = text => put($('#feed-said'), text)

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
  const region = field('#feed-form', 'region').value
  if (on) { rows = []; seen = missed = 0; draw() }
  say(on ? 'Connecting …' : `Stopped after ${number(seen)} changes.`)
  reopen(on ? String(new URLSearchParams({ feed: region })) : '')
}

/** The names of the nodes, by their ids. @type {Map<string | undefined, string>} */
let names = new Map()

/** @param {View} v */
export function learn(v) {
  const list = v.regions
  names = new Map(v.hosts.flatMap(h => h.services.filter(s => s.node).map(s => [s.node, `${h.name}/${s.name}`])))
  offer($('#feed-form select'), ['', ...list.filter(r => r.here).map(r => r.region)], named)
}

/** Notes which regions the stream follows. @param {Hello} hello */
export function begin(hello) {
  if (!on) return
  what = (hello.feed.length === 1 ? titled(hello.feed[0]) : `${hello.feed.length} ${nouns.region}s`) + (hello.more ? ` (${hello.more} more exceed the limit; select one to follow it)` : '')
  count()
}

export function alive() { if (on) count() }
export function lost() { if (on) say('Connection lost: changes are being missed.') }

const count = () => say(`Following ${what}: ${number(seen)} changes` + (missed ? `, ${number(missed)} more arrived too fast to be shown` : '') + '.')

/** @param {Batch} batch */
export function add(batch) {
  seen += batch.events.length + (batch.missed ?? 0)
  missed += batch.missed ?? 0
  rows = [...batch.events.reverse(), ...rows].slice(0, longest)
  draw()
}

const draw = () => fill($('#feed tbody'), rows, e => e, row)

/** @param {Change} e */
const peer = e => names.has(e.node) ? (redis ? '' : 'a peer, ') + named(names.get(e.node) ?? '') : 'another ' + nouns.node

/** @param {Change} e */
function row(e) {
  const many = e.op && e.op !== 'remove'
  const texts = [named(e.region), e.kind === 'missed' ? '' : many && !e.name.key ? 'everything' : (many ? e.op?.replace('remove-', '') + ' ' : '') + nameOf(e.name),
    e.kind === 'missed' ? 'some changes were missed' : many ? 'bulk removal' : e.kind, e.kind === 'missed' ? '' : e.peer ? peer(e) : 'this ' + nouns.node, e.kind === 'written' ? number(e.bytes ?? 0) : '']
  return el('tr', { class: e.kind }, el('th', { scope: 'row' }, el('time', { datetime: e.at }, clock(e.at))), ...texts.map((t, i) => el('td', { class: i === 4 ? 'number' : undefined }, el('bdi', {}, t))))
}

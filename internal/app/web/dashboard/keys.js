// SPDX-License-Identifier: Apache-2.0

import { $, el, put, fill, field, visible, line, nameOf, bytes, number, clock, date, millis } from './dom.js'
import { get, act, confirmed, message } from './ask.js'
import { explain } from './why.js'
import { Branch, keyRow, lifetime } from './tree.js'
import { redis, named, nouns, titled } from './words.js'

let writes = false
let hasTree = false
let begun = false // something has been listed or shown
let outdated = false // the user has been in another view since then
/** The key whose value is shown. @type {{where: string, key: Listed} | undefined} */
let shown
/** The regions of this node. @type {RegionView[]} */
let regions = []
let listings = 0 // only the latest one is shown
let asked = 0 // only the answer to the latest request is shown

/** @param {string} name */
const input = name => field('#keys-form', name)
const region = () => input('region').value
/** @param {string} text */
const say = text => put($('#keys-said'), text)

export function init() {
  $('#keys-form').addEventListener('submit', e => { e.preventDefault(); list() })
  input('region').addEventListener('change', list)
  $('#verify').onclick = verify
  $('#clear').onclick = clear
}

/** @param {Hello} hello */
export function allow(hello) {
  writes = hello.writes
  hasTree = Boolean(hello.tree)
  $('#keys-actions').hidden = !writes
}

/** Offers the regions of this service. @param {RegionView[]} list */
export function learn(list) {
  regions = list.filter(r => r.here)
  fill(input('region'), regions, r => r.region, r => el('option', { value: r.region }, line(label(r))))
}

/** @param {RegionView} r */
function label(r) {
  if (redis) return named(r.region)
  const mapped = r.databases?.map(name => name.endsWith('*') ? name : 'database ' + name)
  return mapped ? `${mapped.join(', ')} (${r.region})` : r.region
}

export function leave() { outdated = begun }

/** Opens the view, the first time on the region with the most keys. After that, it loads the keys and the value again. */
export function enter() {
  if (outdated) {
    const last = $('#element').hidden ? undefined : shown
    list()
    if (last) show(last.where, last.key)
  }
  if (begun || !regions.length) return
  const fullest = regions.reduce((a, b) => b.elements > a.elements || (b.elements === a.elements && b.databases?.includes('0')) ? b : a)
  input('region').value = fullest.region
  list()
}

/** Lists the keys of a region. @param {string} name */
export function choose(name, prefix = '') {
  input('region').value = name
  input('text').value = prefix
  input('how').value = 'starts'
  location.hash = '#keys'
  list()
}

/** Shows one key. @param {string} where @param {Listed} k */
export function open(where, k) {
  input('region').value = where
  location.hash = '#keys'
  forget()
  show(where, k)
}

function forget() {
  begun = true
  outdated = false
  listings++
  $('#keys-list').replaceChildren()
  $('#element').hidden = true
  say('')
}

/** Says what was listed, and when: the list does not follow changes. @param {string} text */
const sayListed = text => say(`${text} Listed at ${clock(Date.now())}.`)

/** Escapes a text for a regular expression. @param {string} text */
const literal = text => text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')

function pattern() {
  const [how, text] = [input('how'), input('text')]
  switch (how.value) {
    case 'pattern': return text.value
    case 'is': return literal(text.value)
    case 'has': return text.value && '.*' + literal(text.value) + '.*'
  }
  return text.value && literal(text.value) + '.*'
}

async function list() {
  const where = region()
  forget()
  const mine = listings
  /** @type {import('./tree.js').Open} */
  const open = (k, button) => { show(where, k, button) }
  if (hasTree && input('text').value === '') {
    await browse(where, open)
    return
  }
  say('Loading …')
  try {
    const found = await get('keys', { region: where, pattern: pattern(), limit: input('limit').value })
    if (mine !== listings) return
    $('#keys-list').replaceChildren(...found.keys.map(k => keyRow(k, open)))
    sayListed(found.total === 0 ? `This ${nouns.node} holds no such key in ${named(where)}.`
      : found.keys.length < found.total ? `The first ${number(found.keys.length)} of ${number(found.total)} keys on this ${nouns.node}.` : found.total === 1 ? `1 key on this ${nouns.node}.` : `${number(found.total)} keys on this ${nouns.node}.`)
  } catch (err) {
    if (mine === listings) say(message(err))
  }
}

/** Shows a region as a tree of prefixes. @param {string} where @param {import('./tree.js').Open} open */
async function browse(where, open) {
  const mine = listings
  const elements = () => regions.find(r => r.region === where)?.elements ?? 0
  const root = new Branch($('#keys-list'), { region: where, prefix: '', elements, open, wanted: () => mine === listings })
  if (!await root.load() || mine !== listings) return
  const n = root.cursor ? elements() : root.scanned
  sayListed(n === 0 ? `This ${nouns.node} holds no key in ${named(where)}.` : `${number(n)} ${n === 1 ? 'key' : 'keys'} on this ${nouns.node}, by prefix, with type, size and TTL.`)
}

/** @param {string} where @param {Listed} k @param {EventTarget | null} [button] */
async function show(where, k, button) {
  const mine = ++asked
  shown = { where, key: k }
  for (const b of document.querySelectorAll('#keys-list [aria-current]')) b.removeAttribute('aria-current')
  if (button instanceof Element) button.setAttribute('aria-current', 'true')
  const box = $('#element')
  const title = el('h3', { tabindex: '-1' }, el('bdi', {}, nameOf(k.name)))
  const why = el('div', { 'aria-live': 'polite' })
  const tools = el('p', { class: 'tools' }, el('button', { type: 'button', onclick: () => explain({ region: where, id: k.id }, why) }, 'Why?'),
    writes && el('button', { type: 'button', class: 'danger', onclick: () => remove(where, k) }, 'Remove …'))
  const body = el('div', {}, 'Loading …')
  box.replaceChildren(title, body, tools, why)
  box.hidden = false
  title.focus()
  try {
    const e = await get('element', { region: where, id: k.id })
    if (mine === asked) body.replaceChildren(...element(e))
  } catch (err) {
    if (mine === asked) body.replaceChildren(el('p', { class: 'bad' }, message(err)))
  }
}

/** @param {number} s */
const life = s => s < 0 ? 'unlimited' : millis(s * 1000)
const kinds = { text: 'as text', tree: 'as a tree', hex: 'as bytes', json: 'as indented JSON', table: 'as a table' }

/** @param {Shown} e */
function element(e) {
  const facts = [['Type', `${e.facts?.type ?? e.form}, shown ${kinds[e.kind]}${e.cut ? ' (truncated)' : ''}`],
    ...e.facts ? [['Size', bytes(e.facts.size)]] : [], ['Value length', bytes(e.bytes)],
    ['Written', date(e.written)], ['Last access', date(e.accessed)], ['Version', e.stamp],
    ['TTL', e.eternal ? 'none' : (e.facts?.left_ms === undefined ? '' : lifetime(e.facts) + ' left of ') + life(e.max_life_s) + (e.max_idle_s > 0 ? ', idle ' + life(e.max_idle_s) : '')]]
  if (!redis) facts.push(['Replicated', e.lateral ? 'yes' : 'no'])
  if (e.tags?.length) facts.push(['Tags', e.tags.join(', ')])
  if (e.name.binary) facts.push(['Key', 'not UTF-8: invalid bytes are replaced'])
  facts.push(['Shown at', clock(Date.now())])
  const box = { role: 'region', tabindex: '0', 'aria-label': 'Value' }
  return [...e.facts?.columns ? members(e.facts, box) : [el('pre', box, visible(e.text))],
    el('dl', {}, ...facts.flatMap(([name, text]) => [el('dt', {}, name), el('dd', {}, line(text))]))]
}

/** @type {Record<string, [string, string]>} */
const partsOf = { hash: ['field', 'fields'], list: ['item', 'items'], stream: ['entry', 'entries'] }

/** @type {Record<string, string>} */
const which = { list: 'The first ', zset: 'The lowest ', stream: 'The latest ' }

/** Shows a hash, set, sorted set, list or stream as a table. @param {Facts} f @param {Record<string, string>} box */
function members({ type, members = 0, columns = [], rows = [] }, box) {
  const all = `${number(members)} ${(partsOf[type] ?? ['member', 'members'])[members === 1 ? 0 : 1]}`
  return [el('p', { class: 'legend' }, rows.length < members ? `${which[type] ?? ''}${rows.length} of ${all}` : all),
    el('div', { ...box, class: 'scroll members' }, el('table', {}, el('thead', {}, el('tr', {}, ...columns.map(c => el('th', { scope: 'col' }, c)))),
      el('tbody', {}, ...rows.map(row => el('tr', {}, ...row.map(text => el('td', {}, el('bdi', {}, visible(text)))))))))]
}

/**
 * @template {keyof Results} A
 * @param {{do: A, region: string, id?: string}} action
 * @param {(result: Results[A]) => string} describe
 */
async function perform(action, describe) {
  say('Working …')
  try {
    say(describe(await act(action)))
  } catch (err) {
    say(message(err))
  }
}

/** @param {string} where @param {Listed} k */
async function remove(where, k) {
  const name = nameOf(k.name)
  if (!await confirmed('Remove a key?', `${name} of ${titled(where)} will be removed on every ${nouns.node} of the cluster.`, 'Remove')) return
  await perform({ do: 'remove', region: where, id: k.id }, d => {
    $('#element').hidden = true
    document.querySelector('#keys-list [aria-current]')?.closest('li')?.setAttribute('hidden', '')
    return d.found ? `${name} was removed.` : `${name} no longer existed.`
  })
  input('text').focus()
}

async function clear() {
  const where = region()
  if (!await confirmed(`Clear a ${nouns.region}?`, `Everything in ${titled(where)} will be removed on every ${nouns.node} of the cluster.`, 'Clear', redis ? named(where) : where)) return
  await perform({ do: 'clear', region: where }, d => `${number(d.count)} ${nouns.element}s of ${named(where)} were removed here. The other ${nouns.node}s are clearing it too.`)
  listings++
  $('#keys-list').replaceChildren()
  $('#element').hidden = true
}

async function verify() {
  const where = region()
  if (!await confirmed('Compare replicas?', `All ${nouns.node}s compare their replicas of ${titled(where)}. This changes nothing, but causes some network traffic.`, 'Compare')) return
  await perform({ do: 'verify', region: where }, verdicts)
}

/** @param {Verification} v */
function verdicts(v) {
  return v.regions.map(r => {
    const keys = (r.differences ?? []).slice(0, 5).map(d => `${line(d.key)} is missing on ${d.lacked.map(named).join(', ')}`).join('; ')
    return `${named(r.region)}: ${r.verdict}` + (r.total ? `, ${r.more ? 'at least ' : ''}${r.total} keys differ: ${keys}` : '') + (r.why?.length ? ` (${r.why.join('; ')})` : '')
  }).join(' · ') || `not applicable: the ${nouns.region} is not replicated`
}

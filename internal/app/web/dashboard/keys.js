// SPDX-License-Identifier: Apache-2.0

// The view Keys. A listing is never edited: an action lists the keys again, so that the rows, their
// number and their date always come from one request. The URL holds the search and the open key.

import { $, el, put, fill, field, visible, line, nameOf, bytes, number, counted, clock, date, millis } from './dom.js'
import { get, act, confirmed, message } from './ask.js'
import { explain } from './why.js'
import { Branch, keyRow, lifetime } from './tree.js'
import { redis, named, nouns, titled } from './words.js'

/** @typedef {Record<'region' | 'how' | 'text' | 'limit', string>} Search */
/** @typedef {{id: string, name?: Name}} Chosen A key from the URL has no name until its value has arrived. */

let writes = false
let hasTree = false
let outdated = false // the user has been in another view since the last listing
/** The regions of this node. @type {RegionView[]} */
let regions = []
/** What the view shows. It is replaced for each listing, so a late answer can tell that it is no longer wanted.
 * @type {{search: Search, openFolders: Set<string>} | undefined} */
let listing
/** The key whose value is shown. @type {{where: string, key: Chosen} | undefined} */
let shown

/** @type {Search} */
const defaults = { region: '', how: 'starts', text: '', limit: '200' }
const fields = /** @type {(keyof Search)[]} */ (Object.keys(defaults))

/** @param {keyof Search} name */
const input = name => field('#keys-form', name)
const typed = () => /** @type {Search} */ (Object.fromEntries(fields.map(name => [name, input(name).value])))
/** Says what was listed. @param {string} text */
const say = text => put($('#keys-said'), text)
/** Says what an action has done. @param {string} text */
const sayDone = text => put($('#keys-done'), text)

export function init() {
  $('#keys-form').addEventListener('submit', e => { e.preventDefault(); begin(typed()) })
  input('region').addEventListener('change', () => begin(typed()))
  input('text').addEventListener('input', offerLimit)
  $('#verify').onclick = verify
  $('#clear').onclick = clear
}

/** @param {Search} search */
const isTree = search => hasTree && search.text === ''
/** The tree has no limit. */
const offerLimit = () => { input('limit').disabled = isTree(typed()) }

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

export function leave() { outdated = Boolean(listing) }

/** Opens the view with the search in the URL. Without one, it repeats the last search, or lists the region with the most keys. */
export function enter() {
  if (!regions.length || !location.hash.startsWith('#keys')) return
  const query = location.hash.split('?')[1]
  if (query && query !== stateAsQuery()) {
    const asked = new URLSearchParams(query)
    const id = asked.get('key')
    const search = /** @type {Search} */ (Object.fromEntries(fields.map(name => [name, asked.get(name) ?? defaults[name]])))
    begin(search)
    if (id) show(search.region, { id })
  } else if (!listing) {
    const fullest = regions.reduce((a, b) => b.elements > a.elements || (b.elements === a.elements && b.databases?.includes('0')) ? b : a)
    begin({ ...typed(), region: fullest.region })
  } else if (outdated) {
    list(listing.search, listing.openFolders)
    if (shown) show(shown.where, shown.key)
  }
  saveInURL()
}

function stateAsQuery() {
  const query = new URLSearchParams(fields.flatMap(name => listing && listing.search[name] !== defaults[name] ? [[name, listing.search[name]]] : []))
  if (shown) query.set('key', shown.key.id)
  return String(query)
}

function saveInURL() {
  const hash = '#keys?' + stateAsQuery()
  if (location.hash.startsWith('#keys') && location.hash !== hash) history.replaceState(null, '', hash)
}

/** Lists the keys of a region. @param {string} name */
export function choose(name, prefix = '') {
  location.hash = '#keys'
  begin({ ...typed(), region: name, how: 'starts', text: prefix })
}

/** Shows one key. @param {string} where @param {Listed} k */
export function open(where, k) {
  choose(where)
  show(where, k)
}

/** Starts a new search. @param {Search} search */
function begin(search) {
  for (const name of fields) input(name).value = search[name]
  offerLimit()
  sayDone('')
  list(search, new Set())
  closeValue()
}

/** Escapes a text for a regular expression. @param {string} text */
const literal = text => text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')

/** @param {Search} search */
function pattern({ how, text }) {
  switch (how) {
    case 'pattern': return text
    case 'is': return literal(text)
    case 'has': return text && '.*' + literal(text) + '.*'
  }
  return text && literal(text) + '.*'
}

/** Replaces the listing. @param {Search} search @param {Set<string>} openFolders */
async function list(search, openFolders) {
  const mine = listing = { search, openFolders }
  const wanted = () => listing === mine
  const where = search.region
  const region = () => regions.find(r => r.region === where)
  /** @param {Listed} k */
  const row = k => markIfShown(keyRow(k, () => show(where, k)))
  outdated = false
  $('#keys-list').replaceChildren()
  say('Loading …')
  let text
  try {
    if (isTree(search)) {
      const elements = () => region()?.elements ?? 0
      const root = new Branch($('#keys-list'), { region: where, prefix: '', elements, row, wanted, openFolders })
      if (await root.load()) text = describeTree(root.cursor ? elements() : root.scanned, where)
    } else {
      const found = await get('keys', { region: where, pattern: pattern(search), limit: search.limit })
      if (wanted()) $('#keys-list').replaceChildren(...found.keys.map(row))
      text = describeFound(found.keys.length, found.total, where)
    }
  } catch (err) {
    if (wanted()) say(message(err))
    return
  }
  const caveat = region()?.unready ? ` This ${nouns.node} is not in sync, so the list may be outdated.` : ''
  if (wanted()) say(text ? `${text} Listed at ${clock(Date.now())}.${caveat}` : '')
}

/** @param {number} keys @param {string} where */
const describeTree = (keys, where) => keys === 0 ? `This ${nouns.node} holds no key in ${named(where)}.`
  : `${counted(keys, 'key')} on this ${nouns.node}, by prefix, with type, size and TTL.`

/** @param {number} listed @param {number} total @param {string} where */
const describeFound = (listed, total, where) => total === 0 ? `This ${nouns.node} holds no such key in ${named(where)}.`
  : `${listed < total ? `The first ${number(listed)} of ` : ''}${counted(total, 'key')} on this ${nouns.node}.`

/** @param {HTMLElement} row */
function markIfShown(row) {
  const button = $('button', row)
  if (row.dataset.id === shown?.key.id) button.setAttribute('aria-current', 'true')
  else button.removeAttribute('aria-current')
  return row
}

/** @param {typeof shown} key */
function setShown(key) {
  shown = key
  $('#element').hidden = !key
  for (const row of document.querySelectorAll('#keys-list [data-id]')) if (row instanceof HTMLElement) markIfShown(row)
  saveInURL()
}

const closeValue = () => setShown(undefined)

/** Moves the focus from a value back to the row of its key, or to the search if that row is not listed. */
function backToList() {
  const row = document.querySelector('#keys-list [aria-current]')
  const target = row instanceof HTMLElement && row.checkVisibility() ? row : input('text')
  target.focus()
}

/** @param {string} where @param {Chosen} key */
async function show(where, key) {
  const mine = { where, key }
  const name = el('bdi', {}, key.name ? nameOf(key.name) : 'Key')
  const title = el('h3', { tabindex: '-1' }, name)
  const why = el('div', { 'aria-live': 'polite' })
  const tools = el('p', { class: 'tools' }, el('button', { type: 'button', onclick: () => explain({ region: where, id: key.id }, why) }, 'Why?'),
    el('button', { type: 'button', onclick: backToList }, 'Back to the list'))
  const body = el('div', {}, 'Loading …')
  $('#element').replaceChildren(title, body, tools, why)
  setShown(mine)
  title.focus()
  try {
    const e = await get('element', { region: where, id: key.id })
    const listed = { id: key.id, name: key.name ?? e.name }
    mine.key = listed
    put(name, nameOf(listed.name))
    body.replaceChildren(...element(e))
    if (writes) tools.append(el('button', { type: 'button', class: 'danger', onclick: () => remove(where, listed) }, 'Remove …'))
  } catch (err) {
    body.replaceChildren(el('p', { class: 'bad' }, message(err)))
  }
  // On a phone the value is below the list, and its title may have come to rest at the screen's edge.
  if (shown === mine && document.activeElement === title) $('#element').scrollIntoView({ block: 'nearest' })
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
  if (e.name.binary) facts.push(['Key', 'not UTF-8: invalid bytes are shown in hexadecimal'])
  facts.push(['Shown at', date(Date.now())])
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
  sayDone('Working …')
  try {
    sayDone(describe(await act(action)))
  } catch (err) {
    sayDone(message(err))
  }
}

/** Lists a region again after an action on it, unless the user has chosen another region meanwhile. @param {string} where */
function listAgain(where) {
  if (listing?.search.region === where) list(listing.search, listing.openFolders)
}

/** @param {string} where @param {Listed} k */
async function remove(where, k) {
  const name = nameOf(k.name)
  if (!await confirmed('Remove a key?', `${name} of ${titled(where)} will be removed on every ${nouns.node} of the cluster.`, 'Remove')) return
  await perform({ do: 'remove', region: where, id: k.id }, d => {
    if (shown?.where === where && shown.key.id === k.id) {
      closeValue()
      input('text').focus()
    }
    return d.found ? `${name} was removed.` : `${name} no longer existed.`
  })
  listAgain(where)
}

async function clear() {
  const where = input('region').value
  if (!await confirmed(`Clear a ${nouns.region}?`, `Everything in ${titled(where)} will be removed on every ${nouns.node} of the cluster.`, 'Clear', redis ? named(where) : where)) return
  await perform({ do: 'clear', region: where }, d => {
    if (shown?.where === where) closeValue()
    return `${counted(d.count, nouns.element)} of ${named(where)} ${d.count === 1 ? 'was' : 'were'} removed here. The other ${nouns.node}s are clearing it too.`
  })
  listAgain(where)
}

async function verify() {
  const where = input('region').value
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

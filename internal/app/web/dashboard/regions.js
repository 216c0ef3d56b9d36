// SPDX-License-Identifier: Apache-2.0

import { $, el, put, mark, fill, field, number, bytes, sizeText, millis, line } from './dom.js'
import { redis, named, nouns } from './words.js'

/** @param {RegionView} r */
const ratio = r => r.gets ? r.hits / r.gets : -1
/** @param {RegionView} r */
const lag = r => r.lag_ms * 1e6 + r.changes

/**
 * @type {[head: string, text: (r: RegionView) => string, order: (r: RegionView) => string | number, numeric?: boolean][]}
 */
const columns = [
  ['Region', r => r.region, r => r.region.replace(/\d+$/, n => n.padStart(10, '0'))],
  ['Redis database', r => r.databases?.join(', ') ?? '–', r => r.databases?.join() ?? '~'],
  ['Node', r => r.service, r => r.service],
  ['Mode', r => r.mode, r => r.mode],
  ['State', r => r.unready ? 'not ready: ' + r.unready : 'ready', r => r.unready ?? ''],
  ['Elements', r => number(r.elements) + (r.max_objects > 0 ? ' / ' + number(r.max_objects) : ''), r => r.elements, true],
  ['Size', r => sizeText(r.size, r.limit), r => r.size, true],
  ['Hit ratio', r => r.gets ? (100 * ratio(r)).toFixed(1) + ' % of ' + number(r.gets) : '–', ratio, true],
  ['Evicted', r => number(r.evictions), r => r.evictions, true],
  ['Expired', r => number(r.expired), r => r.expired, true],
  ['On disk', r => r.persists ? 'yes' : 'no', r => Number(Boolean(r.persists))],
  ['Disk tier', r => r.disks ? number(r.on_disk ?? 0) + ', ' + bytes(r.disk_bytes ?? 0) : '–', r => r.disks ? r.on_disk ?? 0 : -1, true],
  ['Lag', r => millis(r.lag_ms) + (r.changes ? `, ${number(r.changes)} changes` : ''), lag, true],
  ['Staleness', r => stale(r), r => r.stale_now_ns ?? 0, true],
  ['Notes', r => r.trouble ?? '', r => r.trouble ?? ''],
]

/** @type {Record<string, string>} */
const redisHeads = { Region: 'Database', Node: 'Host', Elements: 'Keys' }

/** These columns say nothing about the Redis databases of one service without tiers. */
const ofJCS = ['Redis database', 'Node', 'Mode', 'Disk tier', 'Staleness']

/** @param {typeof columns[number]} column */
const classOf = ([head, , , numeric]) => [numeric && 'number', ofJCS.includes(head) && 'rare'].filter(Boolean).join(' ')

/** @param {RegionView} r */
function stale(r) {
  if (!r.stale_most_ns) return r.mode === 'invalidate' ? 'bypassed' : '–'
  return millis((r.stale_now_ns ?? 0) / 1e6) + ' ≤ ' + millis(r.stale_most_ns / 1e6)
}

const manyIdle = 12
/** @param {RegionView} r */
const inUse = r => Boolean(r.elements || r.gets || r.evictions || r.unready || r.remarkable)

/** @type {RegionView[]} */
let all = []
let by = 0
let down = false
/** @type {(region: string) => void} */
let open

/** @param {RegionView[]} list */
export function learn(list) {
  // Stock files declare dozens of regions, which would hide the few that are in use.
  const idle = list.filter(r => !inUse(r)).length
  if (!all.length && idle > manyIdle && idle < list.length) field('#regions-filter', 'used').toggleAttribute('checked', true)
  all = list
  $('#regions-table').classList.toggle('brief', redis && list.every(r => r.here && !r.disks))
}

/** @param {(region: string) => void} browse */
export function init(browse) {
  open = browse
  const head = $('#regions-table thead tr')
  columns.forEach((column, i) => {
    const button = el('button', { type: 'button', 'data-redis': redisHeads[column[0]] ?? column[0], onclick: () => sort(i) }, column[0])
    head.append(el('th', { scope: 'col', class: classOf(column) }, button))
  })
  sort(0)
  $('#regions-filter').addEventListener('input', show)
  $('#regions-filter').addEventListener('submit', e => e.preventDefault())
}

/** @param {number} i */
function sort(i) {
  down = i === by ? !down : Boolean(columns[i][3])
  if (i === by && !all.length) down = false // at the start
  by = i
  const heads = $('#regions-table thead tr').children
  for (let k = 0; k < heads.length; k++) {
    if (k === by) heads[k].setAttribute('aria-sort', down ? 'descending' : 'ascending')
    else heads[k].removeAttribute('aria-sort')
  }
  show()
}

export function show() {
  const used = field('#regions-filter', 'used').matches(':checked')
  const name = field('#regions-filter', 'name').value.toLowerCase()
  const order = columns[by][2]
  const list = all.filter(r => named(r.region).toLowerCase().includes(name) && (!used || inUse(r)))
  list.sort((a, b) => {
    const [x, y] = [order(a), order(b)]
    return (x < y ? -1 : x > y ? 1 : 0) * (down ? -1 : 1) || a.region.localeCompare(b.region) || a.service.localeCompare(b.service)
  })
  fill($('#regions-table tbody'), list, r => r.region + '|' + r.service, row, (tr, r) => {
    columns.forEach(([, text], i) => i > 0 && put(tr.children[i], line(text(r))))
    mark(tr.children[4], 'class', r.unready ? 'bad' : 'up')
  })
  put($('#regions-count'), `${list.length} of ${all.length} ${nouns.region}s. Reads, evictions and expirations are counted since this ${nouns.node} started. Lag is that of the slowest peer.` +
    (redis ? '' : ' Staleness shows the current bound, and the maximum if a link fails.'))
}

/** @param {RegionView} r */
function row(r) {
  const name = r.here ? el('button', { type: 'button', class: 'link', title: 'List its keys', onclick: () => open(r.region) }, named(r.region)) : named(r.region)
  return el('tr', {}, el('th', { scope: 'row' }, name), ...columns.slice(1).map(c => el('td', { class: classOf(c) })))
}

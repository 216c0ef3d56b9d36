// SPDX-License-Identifier: Apache-2.0

// The top of the overview: what lateral status prints.

import { $, el, put, mark, fill, cells, labelCells, gauge, setGauge, bytes, sizeText, number, millis, line } from './dom.js'
import { roleWord, showSQLWitness, stateWord } from './nodes.js'
import { table } from './table.js'
import { format } from './units.js'
import { redis, nouns } from './words.js'

const maxProblems = 5
const maxDatabases = 8
const maxHosts = 8 // beyond which the light hosts that work share a row

/** Returns a host's role, with the share of local reads on a light host. @param {StatusHost} h @returns {[string, string]} */
export function describeRole(h) {
  const [role, className] = roleWord(h.role)
  return [[role, localReads([h])].filter(Boolean).join(', '), className]
}

/** Says which share of the reads of light hosts, since their starts, has needed no primary. @param {StatusHost[]} hosts */
function localReads(hosts) {
  const local = sum(hosts.map(h => h.light?.local_reads ?? 0))
  const all = local + sum(hosts.map(h => h.light?.relayed_reads ?? 0))
  return all ? `${Math.floor(100 * local / all)} % local reads` : ''
}

/** @param {StatusHost} h */
const isLight = h => h.role === 'light'

/** @param {StatusHost} h */
const works = h => h.phase === 'ready'

/** A light host that answers reads itself needs no attention, and comes after the others. @param {StatusHost | undefined} h */
export const isQuiet = h => Boolean(h && isLight(h) && works(h) && h.light?.leased !== false)

/** @param {number} used @param {number} limit */
export const share = (used, limit) => bytes(used) + (limit ? ` of ${bytes(limit)}, ${Math.round(100 * used / limit)} %` : ', no limit')

/** Without news there is no status: an old one could still be green. @param {Status | undefined} s @param {Tile[]} tiles */
export function show(s, tiles = []) {
  $('#status').hidden = !s
  if (!s) return
  showProblems(s, tiles)
  showFigures(s)
  showHosts(s.hosts, s.sql_witness)
  showDatabases(s.databases, s.hosts.some(h => h.self && (isLight(h) || h.role === 'witness')))
  fill($('#survives'), s.survives.text, text => text, text => el('li', {}, line(text)))
  put($('#backup span'), s.backup ? `${millis(Math.max(Date.parse(s.now) - Date.parse(s.backup.at), 0))} ago on ${line(s.backup.host)}` : 'none known')
}

/** Lists the worst problems, and those that the tiles show. @param {Status} s @param {Tile[]} tiles */
function showProblems(s, tiles) {
  const all = [...s.problems, ...s.warnings]
  const onTiles = tiles.map(t => all.find(p => p.code === t.code))
  const listed = all.filter((p, i) => i < maxProblems || onTiles.includes(p))
  fill($('#problems'), listed, p => [p.code, p.host, p.subject, p.key, s.problems.includes(p)].join('|'),
    p => el('details', s.problems.includes(p) ? { class: 'card bad', open: true } : { class: 'card warn' }, el('summary'), el('dl')),
    (card, p) => {
      mark(card, 'data-code', p.code)
      put($('summary', card), line(p.text))
      const rows = Object.entries({ Cause: p.details?.join('; '), 'Why it matters': p.why, 'What to do': p.remedy }).filter(([, text]) => text)
      fill($('dl', card), rows, row => row.join(), ([name, text = '']) => el('div', {}, el('dt', {}, name), el('dd', {}, ...text.split('\n').map(step))))
    })
  put($('#problems-more'), all.length > listed.length ? `lateral status lists ${all.length - listed.length} more.` : '')
}

/** An indented line is a command. @param {string} text */
const step = text => el('p', {}, /^\s/.test(text) ? el('code', {}, line(text.trim())) : line(text))

/** @param {StatusHost} h */
const holdsData = h => h.reported && h.role !== 'witness'

/** @param {StatusHost} h */
const fullness = h => h.memory_limit && h.memory / h.memory_limit

/** @param {number[]} numbers */
const sum = numbers => numbers.reduce((a, b) => a + b, 0)

/** @param {string} name @param {string} value @param {string} detail */
function figure(name, value, detail) {
  put($(`#figure-${name} strong`), value)
  put($(`#figure-${name} small`), detail)
}

/** @param {Status} s */
function showFigures({ hosts, databases }) {
  const ready = hosts.filter(works).length
  const lights = hosts.filter(isLight)
  figure('hosts', `${ready} of ${hosts.length}`, 'ready')
  put($('#lights'), lights.length ? [`${lights.length} light`, localReads(lights)].filter(Boolean).join(', ') : '')
  mark($('#figure-hosts strong'), 'class', ready < hosts.length ? 'bad' : '')

  const replicas = hosts.filter(h => holdsData(h) && !isLight(h))
  const fullest = replicas.sort((a, b) => fullness(b) - fullness(a) || b.memory - a.memory)[0]
  if (fullest) figure('memory', bytes(fullest.memory), fullest.memory_limit ? 'of ' + bytes(fullest.memory_limit) : 'no limit')
  else figure('memory', '–', '')
  setGauge($('#figure-memory'), fullest?.memory, fullest?.memory_limit)

  const used = databases.filter(d => d.keys).length
  const keys = databases.length ? sum(databases.map(d => d.keys)) : Math.max(0, ...replicas.map(h => h.keys)) // a light host or witness lists no databases
  figure('keys', number(keys), used ? `in ${used} ${nouns.region}${used === 1 ? '' : 's'}` : '')
  figure('clients', number(sum(hosts.map(h => h.clients))), 'connected')
}

/** @param {Latency | undefined} l */
export const showLatency = l => figure('latency', l ? format(l.p50, 'seconds') : '–', l ? `p99 ${format(l.p99, 'seconds')}, last minute` : 'no request was sampled')

/** @param {StatusHost[]} hosts @param {SQLWitness | undefined} witness */
function showHosts(hosts, witness) {
  const summed = hosts.length > maxHosts ? hosts.filter(h => isQuiet(h) && !h.self) : []
  const single = summed.length > 1 ? hosts.filter(h => !summed.includes(h)) : hosts
  const rows = [...single.filter(h => !isQuiet(h)), ...single.filter(isQuiet), ...summed.length > 1 ? [together(summed)] : []]
  fill($('#status-hosts tbody'), [...rows, ...witness ? [witness] : []], h => 'server' in h ? h.server : [h.name, h.id, h.address].join('|'), hostRow, (tr, h) => {
    labelCells(tr)
    if ('server' in h) return showSQLWitness(tr, h)
    const figures = [share(h.memory, h.memory_limit), number(h.keys), number(h.clients), millis(h.lag_ms), h.on_disk ? 'yes' : 'no']
    const texts = [h.name + (h.self ? ' (this)' : ''), describeRole(h)[0], h.phase, ...figures.map(text => holdsData(h) ? text : '–'), h.version || '–']
    texts.forEach((text, i) => put($('span', tr.children[i]), line(text)))
    mark(tr.children[1], 'class', describeRole(h)[1])
    mark(tr.children[2], 'class', stateWord(h.phase)[1])
    setGauge(tr, h.memory, holdsData(h) ? h.memory_limit : 0)
  })
}

/** Returns one row for light hosts, with their sums and the longest lag. @param {StatusHost[]} hosts @returns {StatusHost} */
function together(hosts) {
  /** @param {(h: StatusHost) => number | undefined} of */
  const total = of => sum(hosts.map(h => of(h) ?? 0))
  const reported = hosts.filter(h => h.reported)
  return {
    name: `${hosts.length} more hosts`, role: 'light', phase: 'ready', reported: reported.length > 0,
    version: [...new Set(reported.map(h => h.version))].join(', '), on_disk: false, lag_ms: Math.max(...hosts.map(h => h.lag_ms)),
    memory: total(h => h.memory), memory_limit: reported.every(h => h.memory_limit) ? total(h => h.memory_limit) : 0, keys: total(h => h.keys), clients: total(h => h.clients),
    light: { leased: true, local_reads: total(h => h.light?.local_reads), relayed_reads: total(h => h.light?.relayed_reads) },
  }
}

function hostRow() {
  const tr = cells(9, [4, 5, 6])
  for (const cell of tr.children) cell.append(el('span'))
  tr.children[3].append(gauge())
  return tr
}

/** @param {StatusDatabase[]} all @param {boolean} lacksReplica */
function showDatabases(all, lacksReplica) {
  const largest = [...all].sort((a, b) => b.size - a.size).slice(0, maxDatabases)
  const head = redis ? 'Database' : 'Region'
  table($('#status-databases'), head + 's', [head, 'Keys', 'Size', 'Evicted', 'Eviction policy'], all.filter(d => largest.includes(d)), d => d.service + '|' + d.region,
    d => [d.name, number(d.keys), sizeText(d.size, d.limit), number(d.evictions), d.policy || '–'])
  put($('#databases-more'), all.length > maxDatabases ? `The ${maxDatabases} largest of ${all.length}.` : all.length ? ''
    : lacksReplica ? 'Only the primary and the replicas list the databases.' : `No ${nouns.region} is in use.`)
}

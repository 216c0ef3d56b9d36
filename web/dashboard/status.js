// SPDX-License-Identifier: Apache-2.0

// The top of the overview: what lateral status prints.

import { $, el, put, mark, fill, cells, gauge, setGauge, bytes, number, millis, line } from './dom.js'
import { table } from './table.js'
import { redis, nouns } from './words.js'

const maxProblems = 5
const maxDatabases = 8

/** @type {Record<string, string>} */
const stateClasses = { ready: 'up', linked: '', behind: 'warn' }

/** @param {StatusHost} h @returns {[string, string]} */
export const stateOf = h => [h.state, stateClasses[h.state] ?? 'bad']

/** @param {StatusHost} h @returns {[string, string]} */
export const roleOf = h => [h.role, h.role === 'primary' ? 'strong' : '']

/** @param {number} used @param {number} limit */
export const share = (used, limit) => bytes(used) + (limit ? ` of ${bytes(limit)}, ${Math.round(100 * used / limit)} %` : ', no limit')

/** Without news there is no status: an old one could still be green. @param {Status | undefined} s */
export function show(s) {
  $('#status').hidden = !s
  if (!s) return
  showProblems(s)
  showFigures(s)
  showHosts(s.hosts)
  showDatabases(s.databases)
  fill($('#survives'), s.survives.text, text => text, text => el('li', {}, line(text)))
  put($('#backup span'), s.backup ? `${millis(Math.max(Date.parse(s.now) - Date.parse(s.backup.at), 0))} ago on ${line(s.backup.host)}` : 'none is known')
}

/** @param {Status} s */
function showProblems(s) {
  const all = [...s.problems, ...s.warnings]
  fill($('#problems'), all.slice(0, maxProblems), p => [p.code, p.host, p.subject, p.key, s.problems.includes(p)].join('|'),
    p => el('details', s.problems.includes(p) ? { class: 'card bad', open: true } : { class: 'card warn' }, el('summary'), el('dl')),
    (card, p) => {
      put($('summary', card), line(p.text))
      const rows = Object.entries({ Cause: p.details?.join('; '), 'Why it matters': p.why, 'What to do': p.remedy }).filter(([, text]) => text)
      fill($('dl', card), rows, row => row.join(), ([name, text = '']) => el('div', {}, el('dt', {}, name), el('dd', {}, ...text.split('\n').map(step))))
    })
  put($('#problems-more'), all.length > maxProblems ? `lateral status lists ${all.length - maxProblems} more.` : '')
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
  const ready = hosts.filter(h => h.state === 'ready' || h.state === 'linked').length
  figure('hosts', `${ready} of ${hosts.length}`, 'ready')
  mark($('#figure-hosts strong'), 'class', ready < hosts.length ? 'bad' : '')

  const fullest = hosts.filter(holdsData).sort((a, b) => fullness(b) - fullness(a) || b.memory - a.memory)[0]
  if (fullest) figure('memory', bytes(fullest.memory), fullest.memory_limit ? 'of ' + bytes(fullest.memory_limit) : 'no limit')
  else figure('memory', '–', '')
  setGauge($('#figure-memory'), fullest?.memory, fullest?.memory_limit)

  const used = databases.filter(d => d.keys).length
  figure('keys', number(sum(databases.map(d => d.keys))), used ? `in ${used} ${nouns.region}${used === 1 ? '' : 's'}` : '')
  figure('clients', number(sum(hosts.map(h => h.clients))), 'connected')
}

/** @param {StatusHost[]} hosts */
function showHosts(hosts) {
  fill($('#status-hosts tbody'), hosts, h => h.name + '|' + h.address, hostRow, (tr, h) => {
    const figures = [share(h.memory, h.memory_limit), number(h.keys), number(h.clients), millis(h.lag_ms), h.on_disk ? 'yes' : 'no']
    const texts = [h.name + (h.self ? ' (this)' : ''), h.role, h.state, ...figures.map(text => holdsData(h) ? text : '–'), h.version || '–']
    texts.forEach((text, i) => put($('span', tr.children[i]), line(text)))
    mark(tr.children[1], 'class', roleOf(h)[1])
    mark(tr.children[2], 'class', stateOf(h)[1])
    setGauge(tr, h.memory, holdsData(h) ? h.memory_limit : 0)
  })
}

function hostRow() {
  const tr = cells(9, [4, 5, 6])
  for (const cell of tr.children) cell.append(el('span'))
  tr.children[3].append(gauge())
  return tr
}

/** @param {StatusDatabase[]} all */
function showDatabases(all) {
  const largest = [...all].sort((a, b) => b.memory - a.memory).slice(0, maxDatabases)
  const head = redis ? 'Database' : 'Region'
  table($('#status-databases'), head + 's', [head, 'Keys', 'Memory', 'When memory is full'], all.filter(d => largest.includes(d)), d => d.service + '|' + d.region,
    d => [d.name, number(d.keys), bytes(d.memory), d.policy || '–'])
  put($('#databases-more'), all.length > maxDatabases ? `The ${maxDatabases} largest of ${all.length}.` : all.length ? '' : 'No key has been written yet.')
}

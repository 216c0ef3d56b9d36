// SPDX-License-Identifier: Apache-2.0

import { $, el, put, mark, fill, cells, labelCells, millis, number, clock, date, line, announce } from './dom.js'
import { labelOf, nodesOf, roleOf, roleWord, stateOf, stateWord } from './nodes.js'
import * as order from './order.js'
import { table } from './table.js'
import { redis, named, nouns } from './words.js'

const longest = 50 // lines of history
/** The previous state of each missing link and each node. @type {{links: Map<string, string>, nodes: Map<string, string>} | undefined} */
let before
/** @type {{at: string, text: string}[]} */
const history = []

/** Describes how two sets of states differ. @param {Map<string, string>} was @param {Map<string, string>} is @param {string} gone is the state of a name that has disappeared */
const changes = (was, is, gone) => [...new Set([...is.keys(), ...was.keys()])].filter(name => is.get(name) !== was.get(name)).map(name => `${name}: ${is.get(name) ?? gone}`)

/** Logs and announces what has changed. @param {View} v @param {Status | undefined} status */
export function note(v, status) {
  const links = new Map(v.missing.map(m => [`link ${named(m.from)} – ${named(m.to)}`, `missing (${m.reason})`]))
  const nodes = new Map(nodesOf(v, status).map(n => [named(n.name), stateOf(n)]))
  const lines = before ? [...changes(before.links, links, 'no longer missing'), ...changes(before.nodes, nodes, 'no longer listed')] : []
  before = { links, nodes }
  if (!lines.length) return
  history.unshift(...lines.map(text => ({ at: v.now, text })))
  history.length = Math.min(history.length, longest)
  announce(lines.length > 3 ? `${lines.length} changes: ${lines[0]}, …` : lines.join('; '))
}

/** @param {View} v @param {Status | undefined} status */
export function show(v, status) {
  $('#standalone').hidden = !v.standalone
  $('#links').hidden = v.grids.every(g => g.members.length < 2)
  $('#progress').hidden = !v.stable.length
  missing(v.missing)
  fill($('#grids'), v.grids, g => g.cluster + '|' + g.group, grid, update)
  order.show(v.order)
  java(v)
  hosts(v, status)
  fill($('#stable'), v.stable.map((text, i) => ({ name: String(i), text })), s => s.name, () => el('li'), (li, s) => put(li, line(s.text)))
  if (history.length) fill($('#mesh-log'), history, h => h, h => el('li', {}, el('time', { datetime: h.at }, clock(h.at)), ' ' + line(h.text)))
}

/** Groups missing links by their remedy. @param {MissingView[]} list */
function missing(list) {
  /** @type {Map<string, MissingView[]>} */
  const byRemedy = new Map()
  for (const m of list) byRemedy.set(m.remedy, [...byRemedy.get(m.remedy) ?? [], m])
  fill($('#missing'), [...byRemedy], ([remedy]) => remedy,
    ([remedy]) => el('div', { class: 'card bad' }, el('h3'), el('p', {}, el('strong', {}, 'Cause: '), el('span')), el('p', {}, el('strong', {}, 'What to do: '), line(remedy)),
      el('details', {}, el('summary', {}, 'Links'), el('ul'))),
    (card, [, links]) => {
      put($('h3', card), links.length === 1 ? '1 link is missing' : links.length + ' links are missing')
      const causes = new Set(links.map(m => line(m.reason)))
      put($('p span', card), [...causes].slice(0, 3).join('; ') + (causes.size > 3 ? `; and ${causes.size - 3} more` : ''))
      fill($('ul', card), links, m => m.from + '|' + m.to, m => el('li', {}, el('b', {}, `${named(m.from)} – ${named(m.to)}`), ': ', el('span')),
        (li, m) => put($('span', li), line(m.reason)))
    })
}

let grids = 0

// grid makes a matrix; its cells are filled by update.
function grid() {
  const id = 'grid-' + grids++
  return el('div', {}, el('h3', { id }), el('p', { class: 'grid-sum' }),
    el('div', { class: 'scroll', role: 'region', tabindex: '0', 'aria-labelledby': id },
      el('table', { class: 'grid' }, el('caption', { class: 'unseen' }), el('thead', {}, el('tr')), el('tbody'))))
}

/** @param {HTMLElement} box @param {Grid} g */
function update(box, g) {
  const where = redis ? 'Links in cluster ' + g.cluster : (g.group ? 'Group ' + g.group : 'Static peers') + ', cluster ' + g.cluster
  put($('h3', box), where)
  const sum = $('.grid-sum', box)
  put(sum, `${g.present} of ${g.expected} links, ${g.members.length} ${nouns.node}${g.members.length === 1 ? '' : 's'}` + (g.rows ? '' : ': too many for a matrix'))
  mark(sum, 'class', 'grid-sum ' + (g.present < g.expected ? 'bad' : 'up'))
  put($('caption', box), `${where}. Each cell is the link from its row to its column.`)
  /** @param {GridMember} m @param {number} i */
  const label = (m, i) => g.members.findIndex(o => o.name === m.name) === i && !g.members.some((o, j) => j !== i && o.name === m.name) ? named(m.name) : `${named(m.name)} ${m.pid ? 'pid ' + m.pid : m.addr ?? ''}`
  $('.scroll', box).hidden = !g.rows
  const members = (g.rows ? g.members : []).map((m, i) => ({ ...m, i, label: label(m, i) }))
  fill($('thead tr', box), [{ label: '', i: -1 }, ...members], m => m.label + '|' + m.i,
    m => m.label ? el('th', { scope: 'col', title: m.label }, String(m.i + 1), ' ', columnName(m.label, members.length)) : el('th', { scope: 'col' }, 'from \\ to'))
  fill($('tbody', box), members, m => m.label + '|' + g.members.length, m => {
    const tr = cells(members.length + 1)
    tr.children[0].append(el('span', { class: 'n' }, String(m.i + 1)), ' ', el('bdi', {}, ...broken(m.name)), el('small', {}, el('span', { class: 'addr' }), el('span')))
    return tr
  }, (tr, m) => {
    put($('.n', tr), String(m.i + 1))
    put($('.addr', tr), ` ${m.addr ?? ''} · `)
    put($('.addr + span', tr), `${m.stale ? 'unreachable · ' : ''}${m.up} of ${m.want}`)
    g.rows?.[m.i].forEach((c, j) => cell(tr.children[j + 1], c))
  })
}

/** Visible where there is room, and always to screen readers. @param {string} label @param {number} members */
const columnName = (label, members) => el('small', { class: members > 10 ? 'unseen' : 'wide' }, ...broken(label))

/** Allows a line break after the host. @param {string} name */
function broken(name) {
  const [host, ...rest] = named(name).split('/')
  return rest.length ? [host + '/', el('wbr'), rest.join('/')] : [host]
}

/** @param {Element} td @param {Cell} c */
function cell(td, c) {
  const [sign, word] = { self: ['·', 'itself'], up: ['✓', 'linked'], missing: ['✗', 'missing'], none: ['–', 'not needed'] }[c.state] ?? ['?', c.state]
  if (!td.firstChild) td.append(el('span', { 'aria-hidden': 'true', class: 'sign' }), el('span', { class: 'unseen' }), el('span', { class: 'lag' }), el('small'))
  mark(td, 'class', c.state)
  put(td.children[0], sign)
  put(td.children[1], ' ' + word + ' ')
  put(td.children[2], c.state === 'missing' ? 'missing' : c.state === 'up' ? lag(c) : '')
  mark(td.children[2], 'aria-hidden', String(c.state === 'missing'))
  put(td.children[3], c.protocol && !redis ? ' ' + c.protocol : '')
}

/** A bound that comes from heartbeats is up to three of them on a healthy link, and says nothing then. */
const normalBound = 3000 // ms

/** @param {Cell} c */
function lag(c) {
  if (c.lag_ms === undefined || (c.most && c.lag_ms < normalBound)) return ''
  return (c.most ? '≤ ' : '') + millis(c.lag_ms) + (c.changes ? `, ${c.changes}` : '')
}

/** @param {View} v */
function java(v) {
  $('#java').hidden = !v.java.length && !v.losses.length && !v.disputes.length
  table($('#java-links'), 'Java nodes', ['From', 'To', 'Protocol', 'Direction', 'Lag'], v.java, l => l.from + '|' + l.to + '|' + l.direction,
    l => [l.from, l.to, l.protocol, l.direction, millis(l.lag_ms) + (l.changes ? `, ${l.changes} changes` : '')])
  table($('#java-disputes'), 'Keys with conflicting values on Java nodes', ['Key', 'Region', 'Observed by', 'Nodes and hashes of values, last writer first', 'Interval', 'Last'], v.disputes,
    d => d.service + '|' + d.region + '|' + d.key, d => [d.key, d.region, d.service, d.nodes.join(', '), millis(d.gap_ms), clock(d.last)])
  table($('#java-losses'), 'Changes not exchanged with Java nodes, or unreadable for some', ['Node', 'What', 'Direction', 'Region', 'Count', 'Class', 'Why', 'Last key', 'Last'], v.losses,
    l => [l.service, l.kind, l.way, l.region, l.class, l.why].join('|'), l => [l.service, l.kind === 'untold' ? 'not sent' : l.kind, l.way, l.region || '–', number(l.count), l.class || '–', l.why, l.key || '–', clock(l.last)])
}

/** @param {View} v @param {Status | undefined} status */
function hosts(v, status) {
  fill($('#hosts tbody'), nodesOf(v, status), n => n.name + '|' + (n.pid ?? ''), () => cells(7), (tr, n) => {
    labelCells(tr)
    const [role, roleClass] = roleWord(roleOf(n))
    const [state, stateClass] = stateWord(stateOf(n))
    const why = n.error ?? n.unready?.join('; ') ?? (state === 'unreachable' && n.heard ? 'last seen ' + millis(Date.parse(v.now) - Date.parse(n.heard)) + ' ago' : '')
    const process = [n.pid && 'pid ' + n.pid, n.started && 'up ' + millis(Date.parse(v.now) - Date.parse(n.started)), n.version].filter(Boolean).join(', ')
    const endpoints = n.endpoints.map(e => redis ? e.replace(/^\S+ /, '') : e)
    const texts = [[labelOf(n), ''], [role + (n.listed?.ephemeral ? ', ephemeral' : ''), roleClass], [state + (why ? `: ${why}` : ''), stateClass],
      [!n.listed ? '–' : n.listed.votes ? 'yes' : 'no', ''], n.want ? [`${n.up} of ${n.want}`, n.up < n.want ? 'bad' : 'up'] : ['–', ''], [process || '–', ''], [endpoints.join(', '), '']]
    texts.forEach(([text, className], i) => {
      put(tr.children[i], line(text))
      mark(tr.children[i], 'class', className)
    })
    if (n.started) mark(tr.children[5], 'title', 'since ' + date(n.started))
  })
}

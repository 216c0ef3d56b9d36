// SPDX-License-Identifier: Apache-2.0

import { $, el, put, mark, fill, cells, millis, number, clock, date, line, announce } from './dom.js'
import * as exact from './exact.js'
import * as order from './order.js'
import { table } from './table.js'
import { redis, named, nouns } from './words.js'

const longest = 50 // lines of history
/** The previous state of each service and missing link. @type {Map<string, string> | undefined} */
let before
/** @type {{at: string, text: string}[]} */
const history = []

/** Logs and announces what has changed. @param {View} v */
export function note(v) {
  const now = new Map()
  for (const s of v.hosts.flatMap(h => h.services.map(s => ({ ...s, host: h.name })))) now.set(named(`${s.host}/${s.name}`) + (s.pid ? ' pid ' + s.pid : ''), 'known')
  for (const m of v.missing) now.set(`${named(m.from)} – ${named(m.to)}`, 'missing: ' + m.reason)
  if (before) {
    const lines = []
    for (const [what, state] of now) {
      if (before.get(what) === state) continue
      lines.push(state === 'known' ? what + ' joined' : what + ' is ' + state)
    }
    for (const [what, state] of before) {
      if (!now.has(what)) lines.push(state === 'known' ? what + ' left' : what + ' is no longer missing')
    }
    if (lines.length) {
      history.unshift(...lines.map(text => ({ at: v.now, text })))
      history.length = Math.min(history.length, longest)
      announce(lines.length > 3 ? `${lines.length} changes: ${lines[0]}, …` : lines.join('; '))
    }
  }
  before = now
}

/** @param {View} v */
export function show(v) {
  $('#standalone').hidden = !v.standalone
  $('#grids-legend').hidden = $('#stable-h').hidden = Boolean(v.standalone)
  missing(v.missing)
  fill($('#grids'), v.grids, g => g.cluster + '|' + g.group, grid, update)
  order.show(v.order)
  exact.show(v.regions)
  java(v)
  hosts(v)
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
  const where = redis ? 'Cluster ' + g.cluster : (g.group ? 'Group ' + g.group : 'Static peers') + ', cluster ' + g.cluster
  put($('h3', box), where)
  const sum = $('.grid-sum', box)
  put(sum, `${g.present} of ${g.expected} links, ${g.members.length} ${nouns.node}${g.members.length === 1 ? '' : 's'}` + (g.rows ? '' : ': too many for a matrix'))
  mark(sum, 'class', 'grid-sum ' + (g.present < g.expected ? 'bad' : 'up'))
  put($('caption', box), `Links: ${where}. A row sends to a column.`)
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
  put(td.children[3], c.protocol ? ' ' + c.protocol : '')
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

/** @param {View} v */
function hosts(v) {
  const list = v.hosts.flatMap(h => h.services.map(s => ({ ...s, host: h.name })))
  fill($('#hosts tbody'), list, s => s.host + '|' + s.name + '|' + (s.pid ?? ''), () => cells(5), (tr, s) => {
    const [word, kind] = state(s, v.now)
    const process = [s.pid && 'pid ' + s.pid, s.started && 'up ' + millis(Date.parse(v.now) - Date.parse(s.started)), s.version].filter(Boolean).join(', ')
    const endpoints = s.endpoints.map(e => redis ? e.replace(/^\S+ /, '') : e)
    ;[named(`${s.host}/${s.name}`), word, `${s.up} of ${s.want}`, process || 'unknown', endpoints.join(', ')].forEach((text, i) => put(tr.children[i], line(text)))
    mark(tr.children[1], 'class', kind)
    mark(tr.children[2], 'class', s.up < s.want ? 'bad' : 'up')
    if (s.started) mark(tr.children[3], 'title', 'since ' + date(s.started))
  })
}

/** @param {ServiceView} s @param {string} now */
export function state(s, now) {
  if (s.error) return ['does not answer: ' + s.error, 'bad']
  if (s.unready?.length) return ['not ready: ' + s.unready.join('; '), 'bad']
  if (s.asked) return ['running', 'up']
  if (s.stale) return ['unreachable' + (s.heard ? ' for ' + millis(Date.parse(now) - Date.parse(s.heard)) : ''), 'bad']
  if (s.want > 0 && s.up === 0) return ['no link', 'bad']
  return s.up > 0 ? ['linked', 'up'] : ['discovered', '']
}

// SPDX-License-Identifier: Apache-2.0

import { $, el, put, mark, fill, clock, line, announce } from './dom.js'
import { get } from './ask.js'
import { Poll } from './poll.js'
import { Stream } from './stream.js'
import * as mesh from './mesh.js'
import * as regions from './regions.js'
import * as keys from './keys.js'
import * as feed from './feed.js'
import * as overview from './overview.js'
import * as history from './history.js'
import * as memory from './memory.js'
import * as activity from './activity.js'
import * as hosts from './hosts.js'
import { choose, redis, named, nouns } from './words.js'

/** The views that need the node's history. Each makes requests only while it is visible. */
const recorded = new Map(Object.entries({ overview, history, memory }))
const allViews = [...recorded.keys(), 'nodes', 'activity', 'mesh', 'regions', 'keys', 'changes']
/** @param {string} name */
const polling = name => name === 'nodes' ? hosts : name === 'activity' ? activity : recorded.get(name)
let views = allViews
let current = ''
let connected = false
/** @type {View | undefined} */
let last
/** The result of lateral status. A program without history has none. @type {Status | undefined} */
let status
let statusError = ''

const stream = new Stream('events', received, lost)
const health = new Poll(() => get('health', { view: '' }), receivedHealth, error => { if (error) lostHealth(error) })

/** @param {ServerEvent} e */
function received({ event, data }) {
  switch (event) {
    case 'hello':
      views = allViews.filter(name => data.history || !recorded.has(name))
      keys.allow(data)
      overview.allow(data)
      activity.allow(data)
      feed.begin(data)
      break
    case 'feed':
      feed.add(data)
      break
    case 'view':
      if (!last) choose(data)
      last = data
      if (!connected) connect()
      document.body.classList.remove('stale')
      judge(data)
      draw(data)
  }
}

/** Requests begin after a view, which decides on the words, and with which the tiles must agree. */
function connect() {
  connected = true
  if (views.includes('overview')) health.start()
  route(false)
}

/** @param {Health} h */
function receivedHealth(h) {
  status = h.status
  statusError = ''
  overview.showHealth(h)
  if (last) judge(last)
  return current === 'overview' ? 250 : 1000 // ms: a fault is to be visible within two seconds
}

/** @param {string} error */
function lostHealth(error) {
  status = undefined
  statusError = error
  overview.unknown(error)
}

/** @param {string} why */
function lost(why) {
  verdict('lost', 'Connection lost', why + '. Reconnecting.' + (last ? ` Showing the state of ${clock(last.now)}.` : '') +
    (last && last.nodes > 1 && views.includes('history') ? ` The other ${nouns.node}s' dashboards also have the history.` : ''))
  document.body.classList.toggle('stale', Boolean(last))
  disconnect()
  feed.lost()
}

function disconnect() {
  connected = false
  health.stop()
  lostHealth('')
  polling(current)?.stop()
}

/** @param {View} v */
function draw(v) {
  put($('#who'), named(v.host + '/' + v.service) + (v.version ? ', ' + v.version : ''))
  banners(v)
  if (status || !views.includes('overview')) mesh.note(v, status) // without the status, the states would seem to change
  regions.learn(v.regions)
  keys.learn(v.regions)
  $('#keys-light').hidden = !v.order?.light
  feed.learn(v)
  activity.learn(v)
  for (const view of recorded.values()) view.learn(v)
  if (current === 'nodes') hosts.show(v, status)
  if (current === 'keys') keys.enter()
  if (current === 'mesh') mesh.show(v, status)
  if (current === 'regions') regions.show()
}

/** Shows whether all is well. Only a current view may say so. @param {View} v */
function judge(v) {
  const byLinks = !redis || !views.includes('overview')
  if (byLinks && !v.complete) judgeLinks(v)
  else if (status && !status.healthy) verdict('bad', 'Unhealthy', remark(status))
  else if (!status && views.includes('overview')) verdict('wait', 'Waiting for the status …', statusError)
  else if (status && !byLinks) verdict('good', 'Healthy', remark(status))
  else judgeLinks(v)
}

/** Returns what the summary says after its verdict. @param {Status} s */
const remark = s => line(s.summary.replace(/^(un)?healthy[:,]? ?/, ''))

/** @param {View} v */
function judgeLinks(v) {
  const known = v.nodes + (v.java_nodes ?? 0)
  const nodes = known + (known === 1 ? ' node' : ' nodes') + (v.java_nodes ? ` (${v.java_nodes} Java)` : '')
  if (!v.complete) {
    const n = v.expected - v.present
    verdict('bad', 'Mesh incomplete', `${v.present} of ${v.expected} links, ${nodes}` + (n > 0 ? `, ${n} missing` : '; see the notes'))
  } else if (v.standalone) {
    verdict('good', 'Standalone', 'no port for peers; to add a host, run lateral invite')
  } else if (v.expected === 0) {
    verdict('wait', 'Single node', 'no peer is known')
  } else {
    verdict('good', 'Mesh complete', `${v.present} of ${v.expected} links, ${nodes}`)
  }
}

const signs = { good: '✓ ', bad: '✗ ', lost: '⚠ ', wait: '' }

/** @param {keyof typeof signs} state @param {string} word @param {string} text */
function verdict(state, word, text) {
  const box = $('#verdict')
  mark(box, 'data-state', state)
  put($('strong', box), signs[state] + word)
  put($('span', box), text)
  const title = (state === 'good' ? '✓ ' : state === 'wait' ? '' : '✗ ') + word + ' – Lateral'
  if (document.title !== title) document.title = title
}

const kinds = { fault: 'Fault', memory: 'Memory', secret: 'No cluster secret', loopback: 'No cluster secret', note: 'Note', remark: 'Note' }

/** @typedef {{kind: keyof typeof kinds, text: string}} Banner */

/** @param {Problem} p @returns {Banner} */
function bannerOf(p) {
  if (p.code.startsWith('memory-')) return { kind: 'memory', text: `${p.text}; ${p.why}` }
  return { kind: p.code === 'open' ? 'secret' : /** @type {const} */ (['remark', 'note', 'fault'])[p.level], text: p.text }
}

/** The banners that were announced. @type {Set<string> | undefined} */
let known

/** @param {View} v */
function banners(v) {
  const shown = [...v.problems ?? []].sort((a, b) => b.level - a.level).map(bannerOf)
  for (const text of v.notes ?? []) shown.push({ kind: 'note', text })
  if (v.loopback) shown.push({ kind: 'loopback', text: 'any process on this machine can join; other hosts cannot connect' })
  /** @param {Banner['kind'][]} list */
  const has = (...list) => shown.some(w => list.includes(w.kind))
  fill($('#banners'), shown.map((w, i) => ({ ...w, i })), w => w.kind + w.i, w => el('p', { class: 'banner ' + w.kind }, el('strong', {}, kinds[w.kind] + ': '), el('span')),
    (p, w) => put($('span', p), line(w.text)))
  $('#notes').hidden = shown.length === 0
  mark($('#notes'), 'class', has('fault') ? 'fault' : has('memory', 'secret', 'note') ? '' : 'quiet')
  put($('#notes summary'), (has('fault') ? 'Fault · ' : '') + (has('memory') ? 'Memory is full · ' : '') +
    (has('secret', 'loopback') ? 'No cluster secret · ' : '') + shown.length + (shown.length === 1 ? ' note' : ' notes'))
  /** A banner is not new if only its figures have changed. @param {Banner} w */
  const key = w => w.kind + w.text.replace(/\d+/g, '')
  const fresh = shown.filter(w => known && !known.has(key(w)))
  known = new Set(shown.map(key))
  if (fresh.length) announce(fresh.map(w => kinds[w.kind] + ': ' + line(w.text)).join('; '))
}

/** Shows the view that the URL names. @param {boolean} focus */
function route(focus) {
  const wanted = location.hash === '#main' ? current : location.hash.slice(1).split('?')[0]
  const before = current
  current = views.includes(wanted) ? wanted : views[0]
  for (const name of allViews) {
    $('#' + name).hidden = name !== current
    const link = $(`nav a[href="#${name}"]`)
    link.hidden = !views.includes(name)
    if (name === current) link.setAttribute('aria-current', 'page')
    else link.removeAttribute('aria-current')
  }
  polling(before)?.stop()
  if (before === 'keys' && current !== 'keys') keys.leave()
  if (connected) polling(current)?.start()
  if (last) draw(last)
  if (current === before) return
  $('#notes').toggleAttribute('open', current === 'mesh')
  if (focus) $(`#${current}-h`).focus({ preventScroll: true })
  window.scrollTo(0, 0)
}

addEventListener('hashchange', () => route(true))
// A hidden tab costs the service nothing.
document.addEventListener('visibilitychange', () => {
  if (document.hidden) {
    stream.stop()
    disconnect()
    return
  }
  verdict('wait', 'Connecting …', last ? 'showing the state of ' + clock(last.now) : '')
  stream.start()
})
for (const view of recorded.values()) view.init()
regions.init(keys.choose)
keys.init()
activity.init()
hosts.init(() => { if (last) draw(last) })
feed.init(query => stream.start(query))
route(false)
stream.start()

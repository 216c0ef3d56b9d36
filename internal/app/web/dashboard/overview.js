// SPDX-License-Identifier: Apache-2.0

import { $, el, put, mark, line, field, offer, announce } from './dom.js'
import { get, act, message } from './ask.js'
import { Plots } from './plot.js'
import { Poll, timelinePause, fittingSpan } from './poll.js'
import { showFindings, showNotes, signs } from './findings.js'
import { explain } from './why.js'
import * as status from './status.js'
import { named, nouns } from './words.js'

const hour = 3600
const maxEvents = 8

let span = hour // shorter while there is less history
let headlines = ''

const plots = new Plots(() => $('#load'), (span, end) => { location.hash = `#history?span=${span}&end=${end}` })
const timeline = new Poll(() => get('timeline', { span: String(span), overview: '' }), showTimeline, error => put($('#overview-said'), error))

export function start() {
  span = hour
  timeline.start()
}

export const stop = () => timeline.stop()

/** @param {View} v */
export function learn(v) {
  offer(field('#why-form', 'region'), v.regions.filter(r => r.here).map(r => r.region), named)
}

/** @param {Hello} hello */
export function allow(hello) { $('#doctor').hidden = !hello.writes || !hello.diagnose }

export function init() {
  for (const tile of $('#tiles').children) {
    tile.append(el('p', { class: 'headline' }), el('p', { class: 'detail' }),
      el('button', { type: 'button', class: 'why', hidden: true, 'aria-label': 'Why? ' + tile.textContent, onclick: () => why(tile) }, 'Why?'))
  }
  $('#why-form').onsubmit = e => {
    e.preventDefault()
    explain({ region: field('#why-form', 'region').value, key: field('#why-form', 'key').value }, $('#why-answer'))
  }
  $('#doctor button').onclick = async () => {
    const out = $('#doctor pre')
    out.hidden = false
    put(out, `Testing all ${nouns.node}s; this takes a few seconds …`)
    put(out, await act({ do: 'diagnose' }).catch(message))
  }
}

/** Opens the problem that a tile shows. Without one, the cause is a missing link. @param {Element} tile */
function why(tile) {
  const box = [...$('#problems').children].find(card => card.getAttribute('data-code') === tile.getAttribute('data-code'))
  if (!box) {
    location.hash = '#mesh'
    return
  }
  box.setAttribute('open', '')
  $('summary', box).focus()
  box.scrollIntoView({ block: 'nearest' })
}

/** A tile must not stay green without news. @param {string} reason */
export function unknown(reason) {
  status.show(undefined)
  status.showLatency(undefined)
  for (const tile of $('#tiles').children) {
    mark(tile, 'class', 'tile')
    put($('.headline', tile), 'Unknown')
    put($('.detail', tile), reason)
  }
}

/** @param {Health} h */
export function showHealth(h) {
  status.show(h.status, h.tiles)
  const tiles = h.tiles
  for (const t of tiles) {
    const box = $('#tile-' + t.topic)
    mark(box, 'class', 'tile level' + t.level)
    mark(box, 'data-code', t.code ?? '')
    put($('.headline', box), signs[t.level] + ' ' + t.headline)
    put($('.detail', box), line(t.detail))
    $('.why', box).hidden = t.level === 0
  }
  const now = tiles.map(t => `${$('#tile-' + t.topic + ' h3').textContent}: ${t.headline}`).join('. ')
  if (headlines && now !== headlines) announce(now)
  headlines = now
  showNotes($('#overview-notes'), h.notes)
}

/** @param {Timeline} t */
function showTimeline(t) {
  const before = span
  span = fittingSpan(t)
  if (span < before) return 0
  plots.show({ ...t, charts: t.charts.filter(c => !document.getElementById('tile-' + c.id)) }) // the plots of problems are only in History
  status.showLatency(t.latency)
  showFindings($('#recent'), t.events.slice(-maxEvents).reverse())
  return timelinePause(t)
}

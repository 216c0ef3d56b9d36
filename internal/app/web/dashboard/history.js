// SPDX-License-Identifier: Apache-2.0

import { $, put, field, offer, moment } from './dom.js'
import { get } from './ask.js'
import { Plots } from './plot.js'
import { Poll, timelinePause, fittingSpan } from './poll.js'
import { showFindings, showNotes } from './findings.js'
import { format } from './units.js'
import { named } from './words.js'

const maxEvents = 200
const hour = 3600
let fitted = hour // the period until the user chooses one

/** The selection lives in the URL, so that it survives a reload and can be shared. @returns {Record<string, string>} */
const selection = () => ({ span: String(fitted), ...Object.fromEntries(new URLSearchParams(location.hash.split('?')[1])) })

const chosen = () => new URLSearchParams(location.hash.split('?')[1]).has('span')

/** @param {Record<string, string>} changes '' removes a parameter */
function select(changes) {
  location.hash = '#history?' + new URLSearchParams(Object.entries({ ...selection(), ...changes }).filter(([, v]) => v))
}

const plots = new Plots(() => $('#charts'), (span, end) => select({ span: String(span), end: String(end) }))
const poll = new Poll(() => get('timeline', selection()), show, error => put($('#history-said'), error))
/** @type {string[]} */
let regions = []
let end = 0 // of what is shown

export function start() {
  if (!chosen()) fitted = hour
  poll.start()
}

export const stop = () => poll.stop()

/** @param {View} v */
export function learn(v) { regions = v.regions.map(r => r.region) }

export function init() {
  for (const b of $('#spans').querySelectorAll('button')) b.onclick = () => select({ span: b.value, end: '' })
  for (const b of $('#pan').querySelectorAll('button')) b.onclick = () => select({ end: String(Math.round(end + Number(b.value) * Number(selection().span))) })
  for (const name of ['member', 'region']) {
    const choice = field('#history-form', name)
    choice.onchange = () => select({ [name]: choice.value })
  }
}

/** @param {Timeline} t */
function show(t) {
  if (!chosen()) {
    const before = fitted
    fitted = fittingSpan(t)
    if (fitted < before) return 0
  }
  const s = selection()
  end = t.from + t.points * t.step
  for (const b of $('#spans').querySelectorAll('button')) b.setAttribute('aria-pressed', String(!s.end && b.value === s.span))
  for (const [name, names] of Object.entries({ member: t.members, region: regions })) {
    const choice = field('#history-form', name)
    offer(choice, ['', ...names, s[name] ?? ''], named)
    if (choice.value !== (s[name] ?? '')) choice.value = s[name] ?? ''
  }
  put($('#period'), `${moment(t.from * 1000)} to ${s.end ? moment(end * 1000) : 'now'}, ${format(t.step, 'seconds')} per point`)
  plots.show(t)
  showNotes($('#history-notes'), t.notes)
  put($('#events-h'), 'Events' + (t.events.length > maxEvents ? ` (the latest ${maxEvents} of ${t.events.length})` : ''))
  showFindings($('#events'), t.events.slice(-maxEvents).reverse())
  return timelinePause(t)
}

// SPDX-License-Identifier: Apache-2.0

import { $, el, put, mark, fill, line, moment } from './dom.js'
import { format } from './units.js'
import { named } from './words.js'

export const signs = ['✓', '!', '✗']
const levels = ['Event', 'Warning', 'Failure']
const maxMembers = 6 // members of a finding

/** Lists events; each opens to its cause and remedy. @param {HTMLElement} list @param {Finding[]} findings */
export function showFindings(list, findings) {
  fill(list, findings, f => [f.kind, f.subject, f.since, f.at_us].join('|'),
    f => el('details', { 'data-topic': f.topic }, el('summary', {}, el('time'), el('span', { class: 'level' }), el('bdi'), el('small')), el('dl'), el('a', {}, 'Show the plots for this time')),
    (box, f) => {
      const lasted = f.until - f.since
      mark(box, 'class', 'finding level' + f.level)
      put($('time', box), moment(f.since * 1000))
      put($('.level', box), levels[f.level])
      put($('bdi', box), line(f.saw))
      put($('small', box), lasted > 0 ? format(lasted, 'seconds') : '')
      const span = Math.min(2 * lasted + 120, 86400)
      mark($('a', box), 'href', `#history?span=${span}&end=${Math.round(f.since + (lasted + span) / 2)}`)
      const all = f.members ?? []
      const members = all.slice(0, maxMembers).map(named).join(', ') + (all.length > maxMembers ? `, and ${all.length - maxMembers} more` : '')
      const rows = Object.entries({ Cause: f.cause, 'Why it matters': f.why, 'What to do': f.do, 'Reported by': members }).filter(([, text]) => text)
      fill($('dl', box), rows, ([name]) => name, ([name]) => el('div', {}, el('dt', {}, name), el('dd')), (row, [, text]) => put($('dd', row), line(text ?? '')))
    })
}

/** @param {HTMLElement} list @param {string[]} notes */
export const showNotes = (list, notes) => fill(list, notes, n => n, n => el('li', {}, line(n)))

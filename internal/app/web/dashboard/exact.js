// SPDX-License-Identifier: Apache-2.0

import { $, el, put, mark, fill, cells, number, line } from './dom.js'

/** Shows the group of each exact region, once where this host's services agree. @param {RegionView[]} regions */
export function show(regions) {
  const groups = new Map(regions.flatMap(({ region, exact, recovery }) => exact ? [[`${region}|${exact.group}|${exact.problem}`, { region, recovery, ...exact }]] : []))
  fill($('#exact'), [...groups], ([key]) => key, ([, g]) => section(g.region), (box, [, g]) => update(box, g))
}

/** @param {string} region */
function section(region) {
  const title = 'Exact region ' + line(region)
  return el('div', { class: 'panel' }, el('h3', {}, title), el('p'), el('ul', { class: 'plain' }),
    el('div', { class: 'scroll', role: 'group', tabindex: '0', 'aria-label': title },
      el('table', {}, el('thead', {}, el('tr', {}, ...['Node', 'Role', 'State'].map(head => el('th', { scope: 'col' }, head)))), el('tbody'))))
}

/** @param {number} n @param {string} noun */
const count = (n, noun) => `${n} ${noun}${n === 1 ? '' : 's'}`

/** @param {ExactStatus & {region: string, recovery?: string}} g */
function summary(g) {
  if (g.problem) return 'Refuses commands: ' + line(g.problem + (g.recovery ?? ''))
  if (g.survives_voters === 0) return '! Available, but the loss of one more voter stops it'
  return `${g.survives_hosts === 0 ? '! ' : ''}Survives the loss of ${count(g.survives_voters, 'voter')} or ${count(g.survives_hosts, 'host')}`
}

/** @param {HTMLElement} box @param {ExactStatus & {region: string, recovery?: string}} g */
function update(box, g) {
  put($('p', box), summary(g))
  mark($('p', box), 'class', g.problem ? 'bad' : g.survives_hosts === 0 ? 'warn' : 'up')
  fill($('ul', box), g.warnings ?? [], text => text, text => el('li', {}, line(text)))
  fill($('tbody', box), g.members, m => m.name, () => cells(3), (tr, m) => {
    put(tr.children[0], line(m.name))
    put(tr.children[1], m.witness ? m.role + ', witness' : m.role)
    put(tr.children[2], m.reachable ? 'lag ' + number(m.lag) : 'unreachable')
    mark(tr.children[2], 'class', m.reachable ? 'up' : 'bad')
  })
}

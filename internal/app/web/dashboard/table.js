// SPDX-License-Identifier: Apache-2.0

import { $, el, put, mark, fill, cells, labelCells, line } from './dom.js'

/**
 * Shows a list as a table, or nothing if it is empty. A cell is a text, or a text and its class.
 * @template T
 * @param {HTMLElement} box
 * @param {string} name
 * @param {string[]} heads
 * @param {T[]} list
 * @param {(row: T) => unknown} key
 * @param {(row: T) => (string | [string, string])[]} texts
 */
export function table(box, name, heads, list, key, texts) {
  box.hidden = !list.length
  if (!list.length) return
  if (!box.firstChild) {
    const id = box.id + '-h'
    box.append(el('h3', { id }, name), el('div', { class: 'scroll', role: 'region', tabindex: '0', 'aria-labelledby': id },
      el('table', { class: 'cards' }, el('caption', { class: 'unseen' }, name), el('thead', {}, el('tr', {}, ...heads.map(h => el('th', { scope: 'col' }, h)))), el('tbody'))))
  }
  fill($('tbody', box), list, key, () => cells(heads.length), (tr, row) => {
    labelCells(tr)
    texts(row).forEach((cell, i) => {
      const [text, kind] = typeof cell === 'string' ? [cell, ''] : cell
      put(tr.children[i], line(text))
      mark(tr.children[i], 'class', kind)
    })
  })
}

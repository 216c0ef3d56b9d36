// SPDX-License-Identifier: Apache-2.0

import { el, nameOf, number } from './dom.js'
import * as keys from './keys.js'
import { nouns } from './words.js'

/** @typedef {{label: Node | string, about: string, value: number, text: string}} Rank */

/** @param {number} n */
export const keyCount = n => `${number(n)} ${nouns.element}${n === 1 ? '' : 's'}`

/** @param {string} text @param {() => void} onclick */
export const link = (text, onclick) => el('button', { type: 'button', class: 'link', onclick }, el('bdi', {}, text))

/** A key that was too long to be sent whole cannot be opened. @param {RankedKey} k */
export const keyLabel = k => k.id ? link(nameOf(k.name), () => keys.open(k.region, k)) : el('bdi', {}, nameOf(k.name))

/** Makes a line with a bar, which is full at the value whole. @param {Rank} r @param {number} whole */
export function rankLine(r, whole) {
  const bar = el('i')
  bar.style.width = Math.min(100 * r.value / whole, 100) + '%'
  return el('li', {}, el('span', {}, r.label, ' ', el('small', {}, r.about)), el('b', {}, r.text), bar)
}

/** @param {HTMLElement} list @param {Rank[]} ranks @param {string} none is shown in place of an empty list */
export function showRanking(list, ranks, none) {
  const whole = Math.max(...ranks.map(r => r.value))
  list.replaceChildren(...ranks.length ? ranks.map(r => rankLine(r, whole)) : [el('li', {}, none)])
}

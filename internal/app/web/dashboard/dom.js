// SPDX-License-Identifier: Apache-2.0

// Keys, values and names are untrusted: they only ever become text nodes. The page's
// Content Security Policy forbids making markup from strings.

/** Finds an element that must exist. @param {string} selector @param {ParentNode} root */
export function $(selector, root = document) {
  const e = root.querySelector(selector)
  if (!(e instanceof HTMLElement)) throw new Error('no element ' + selector)
  return e
}

/** Finds an input or a select of a form. @param {string} form @param {string} name */
export const field = (form, name) => /** @type {HTMLInputElement | HTMLSelectElement} */ ($(`${form} [name=${name}]`))

/** Sets the options of a select; '' is shown as "all". @param {HTMLElement} select @param {string[]} names @param {(name: string) => string} label */
export const offer = (select, names, label) => fill(select, [...new Set(names)], n => n, n => el('option', { value: n }, label(n) || 'all'))

/** Has screen readers say a text. @param {string} text */
export const announce = text => put($('#announce'), text)

/** The children that fill has made, by parent and key. @type {WeakMap<Element, Map<unknown, HTMLElement>>} */
const filled = new WeakMap()

/**
 * Makes an element. Functions, named on…, are listeners; other properties are attributes.
 * @param {string} tag
 * @param {Record<string, string | boolean | undefined | EventListener>} props
 * @param {...(Node | string | false)} children
 */
export function el(tag, props = {}, ...children) {
  const e = document.createElement(tag)
  for (const [name, v] of Object.entries(props)) {
    if (v === undefined || v === false) continue
    if (typeof v === 'function') e.addEventListener(name.slice(2), v)
    else e.setAttribute(name, v === true ? '' : v)
  }
  e.append(...children.filter(c => c !== false))
  return e
}

/**
 * Sets a text only if it differs, which preserves selections and keeps screen readers quiet.
 * @param {Node} node
 * @param {string} text
 */
export function put(node, text) {
  if (node.textContent !== text) node.textContent = text
}

/** @param {Element} node @param {string} name @param {string} value */
export function mark(node, name, value) {
  if (node.getAttribute(name) !== value) node.setAttribute(name, value)
}

/**
 * Keeps one child for each item, in order. Children are reused by key, and keep the focus.
 * @template T
 * @param {Element} parent
 * @param {T[]} items
 * @param {(item: T) => unknown} key
 * @param {(item: T) => HTMLElement} make
 * @param {(child: HTMLElement, item: T) => void} [update]
 */
export function fill(parent, items, key, make, update) {
  const old = filled.get(parent) ?? new Map()
  const kept = new Map()
  // Obsolete children go first: moving the others past them would take their focus.
  const wanted = new Set(items.map(key))
  for (const [k, node] of old) if (!wanted.has(k)) node.remove()
  let at = parent.firstElementChild
  for (const item of items) {
    const k = key(item)
    let node = old.get(k)
    // Make a new child if the old one was removed by other means: it belongs to an earlier content.
    if (node?.parentNode !== parent || kept.has(k)) node = make(item)
    kept.set(k, node)
    if (at && node === at) at = at.nextElementSibling
    else parent.insertBefore(node, at)
    update?.(node, item)
  }
  while (at) {
    const next = at.nextElementSibling
    at.remove()
    at = next
  }
  filled.set(parent, kept)
}

/** Makes a row whose first cell is its header. @param {number} n @param {number[]} numbers */
export function cells(n, numbers = []) {
  const row = el('tr', {}, el('th', { scope: 'row' }))
  for (let i = 1; i < n; i++) row.append(el('td', numbers.includes(i) ? { class: 'number' } : {}))
  return row
}

/** Gives each cell of a row in a table the text of its column's head. A phone shows the row as a card with those labels. @param {HTMLElement} row */
export function labelCells(row) {
  const heads = row.closest('table')?.tHead?.rows[0].cells ?? []
  for (const [i, head] of [...heads].entries()) mark(row.children[i], 'data-head', head.textContent ?? '')
}

/** Makes a bar that shows a share of a limit. */
export const gauge = () => el('span', { class: 'bar', 'aria-hidden': 'true' }, el('i'))

/** Sets the gauge within an element, or hides it if there is no limit. @param {HTMLElement} box */
export function setGauge(box, used = 0, limit = 0) {
  $('.bar', box).hidden = !limit
  if (limit) $('.bar i', box).style.width = Math.min(100 * used / limit, 100) + '%'
}

const hidden = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u00ad\u061c\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb]/g
/** @param {string} c */
const code = c => '⟨U+' + c.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0') + '⟩'

/** Escapes invisible and bidirectional control characters. @param {string} text */
export const visible = text => text.replace(hidden, code)

/** Like visible, for a single line. @param {string} text */
export const line = text => visible(text).replace(/[\t\n]/g, code)

/** Like line, but also shows the spaces that a page would drop, collapse or confuse. @param {string} text */
export const keyText = text => line(text).replace(/^ +| +$| {2,}/g, spaces => '␣'.repeat(spaces.length)).replace(/(?! )\p{Zs}/gu, code)

/** @param {Name} n */
export const nameOf = n => (n.group ? keyText(n.group) + ' / ' : '') + (n.key === '' ? '⟨empty⟩' : keyText(n.key)) + (n.cut ? ' …' : '')

const whole = new Intl.NumberFormat('en')
/** @param {number} n */
export const number = n => whole.format(n)
/** Returns "1 key" or "2 keys". @param {number} n @param {string} noun */
export const counted = (n, noun) => `${number(n)} ${noun}${n === 1 ? '' : 's'}`

/** @param {number} n */
export function bytes(n) {
  if (n < 1024) return number(n) + ' B'
  const units = ['KiB', 'MiB', 'GiB', 'TiB']
  let i = -1
  do { n /= 1024; i++ } while (n >= 1024 && i < 3)
  return n.toFixed(1) + ' ' + units[i]
}

/** Formats the size of a database, with the database's own limit if it has one. */
export const sizeText = (size = 0, limit = 0) => bytes(size) + (limit ? ' of ' + bytes(limit) : '')

/** @param {number} ms */
export function millis(ms) {
  if (ms < 1000) return Math.round(ms) + ' ms'
  if (ms < 60e3) return (ms / 1000).toFixed(1) + ' s'
  if (ms < 3600e3) return Math.floor(ms / 60e3) + ' min ' + Math.floor(ms % 60e3 / 1000) + ' s'
  if (ms < 86400e3) return Math.floor(ms / 3600e3) + ' h ' + Math.floor(ms % 3600e3 / 60e3) + ' min'
  return Math.floor(ms / 86400e3) + ' d ' + Math.floor(ms % 86400e3 / 3600e3) + ' h'
}

const timeOfDay = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' })
/** @param {string | number} t */
export const clock = t => timeOfDay.format(new Date(t))
const dayOfYear = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' })
/** Formats a local time, with its date unless that is today. @param {number} t */
export const moment = t => (dayOfYear.format(t) === dayOfYear.format(Date.now()) ? '' : dayOfYear.format(t) + ' ') + clock(t)
/** @param {string | number} t */
export const date = t => new Date(t).toISOString().replace('T', ' ').replace('Z', ' UTC')

// SPDX-License-Identifier: Apache-2.0

import { $, el, put, fill, nameOf, keyText, number, bytes, millis } from './dom.js'
import { get, message } from './ask.js'

/** @param {Facts} f */
export const lifetime = f => f.left_ms === undefined ? 'no TTL' : millis(f.left_ms)

/** Makes the row of a key, with its type, size and TTL. @param {Listed} k @param {() => void} open */
export function keyRow(k, open) {
  const f = k.facts
  const facts = f ? [el('span', { class: 'type' }, f.type), el('span', { class: 'size' }, bytes(f.size)), el('span', { class: 'left' }, lifetime(f))] : []
  return el('li', { 'data-id': k.id }, el('button', { type: 'button', class: 'key', onclick: open }, el('bdi', {}, nameOf(k.name)), ...facts.flatMap(e => [' ', e])))
}

/** A Branch shows what lies directly below a prefix. It scans a large region in parts, as the user asks for them. */
export class Branch {
  /** @type {Map<string, Folder>} */
  folders = new Map()
  /** @type {Map<string, Listed>} */
  keys = new Map()
  scanned = 0
  omitted = 0
  cursor = ''
  scanning = false

  /**
   * @param {HTMLElement} list
   * @param {{region: string, prefix: string, elements: () => number, row: (k: Listed) => HTMLElement, wanted: () => boolean, openFolders: Set<string>}} of
   */
  constructor(list, of) {
    this.list = list
    this.of = of
    this.note = el('li', { class: 'more' }, el('span'), ' ', el('button', { type: 'button', class: 'link', onclick: () => this.load() }, 'Scan more'))
  }

  /** Scans the next part. It returns false if that has failed. */
  async load() {
    if (this.scanning) return false
    const more = $('button', this.note)
    more.hidden = !this.cursor // hiding the button during a later scan would take its focus
    this.scanning = true
    this.draw('Scanning …')
    try {
      this.add(await get('tree', { region: this.of.region, prefix: this.of.prefix, cursor: this.cursor }))
    } catch (err) {
      this.draw(message(err))
      return false
    } finally {
      this.scanning = false
    }
    const losesFocus = !this.cursor && document.activeElement === more
    more.hidden = !this.cursor
    this.draw([this.omitted && `${number(this.omitted)} more keys are not listed; search for them above.`,
      this.cursor && `${number(this.scanned)} of ${number(Math.max(this.of.elements(), this.scanned))} keys were scanned.`].filter(Boolean).join(' '))
    const last = [...this.list.querySelectorAll(':scope > li > .key, :scope > li > details > summary')].at(-1)
    if (losesFocus && last instanceof HTMLElement) last.focus()
    return true
  }

  /** @param {TreeLevel} level */
  add(level) {
    for (const f of level.folders) {
      const before = this.folders.get(f.id)
      this.folders.set(f.id, { ...f, keys: f.keys + (before?.keys ?? 0), bytes: (f.bytes ?? 0) + (before?.bytes ?? 0) })
    }
    for (const k of level.keys) this.keys.set(k.id, k)
    // A key that was alone with its prefix in one part belongs to the folder of another.
    for (const k of this.keys.values()) {
      const folder = [...this.folders.values()].find(f => textOf(k.name).startsWith(f.name.key))
      if (!folder) continue
      folder.keys++
      if (folder.bytes) folder.bytes += k.facts?.size ?? 0
      this.keys.delete(k.id)
    }
    this.scanned += level.scanned
    this.omitted += level.omitted
    this.cursor = level.next ?? ''
  }

  /** @param {string} note */
  draw(note) {
    if (!this.of.wanted()) return
    put($('span', this.note), note)
    /** @type {(Folder | Listed | null)[]} */
    const rows = [...sorted(this.folders), ...sorted(this.keys), ...note ? [null] : []]
    fill(this.list, rows, r => !r ? '' : ('keys' in r ? 'folder ' : 'key ') + r.id,
      r => !r ? this.note : 'keys' in r ? this.folderRow(r) : this.of.row(r),
      (li, r) => { if (r && 'keys' in r) put($('summary small', li), this.measure(r)) })
  }

  /** Extrapolates from the part that was scanned. @param {Folder} f */
  measure(f) {
    /** @param {number} n */
    const all = n => this.cursor ? Number((n * Math.max(this.of.elements() / this.scanned, 1)).toPrecision(2)) : n
    return (this.cursor ? 'about ' : '') + number(all(f.keys)) + ' keys' + (f.bytes ? ', ' + bytes(all(f.bytes)) : '')
  }

  /** @param {Folder} f */
  folderRow(f) {
    const list = el('ul', { class: 'plain' })
    const details = el('details', {}, el('summary', {}, el('bdi', {}, keyText(f.name.key)), ' ', el('small')), list)
    details.addEventListener('toggle', () => new Branch(list, { ...this.of, prefix: f.id }).load(), { once: true })
    details.addEventListener('toggle', () => this.of.openFolders[details.hasAttribute('open') ? 'add' : 'delete'](f.id))
    details.toggleAttribute('open', this.of.openFolders.has(f.id))
    return el('li', {}, details)
  }
}

/** @param {Name} n */
const textOf = n => (n.group ? n.group + '/' : '') + n.key

const collator = new Intl.Collator('en', { numeric: true })

/** @template {Listed} T @param {Map<string, T>} all */
const sorted = all => [...all.values()].sort((a, b) => collator.compare(textOf(a.name), textOf(b.name)))

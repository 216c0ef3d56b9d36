// SPDX-License-Identifier: Apache-2.0

import { $, field } from './dom.js'

// A Failure says what was seen, why it matters and what to do.
export class Failure extends Error {
  /** @param {number} status @param {{saw: string, why?: string, do?: string}} f */
  constructor(status, f) {
    super([f.saw, f.why, f.do].filter(Boolean).join('; '))
    this.status = status
  }
}

/** @param {unknown} err */
export const message = err => err instanceof Error ? err.message : String(err)

const key = 'lateral-token'

// lateral dashboard prints a URL with a token. A fragment is never sent, and the token leaves the address bar at once.
// Unlike a cookie, the storage is not shared with other ports of this host.
function takeToken() {
  if (!location.hash.startsWith('#token=')) return false
  sessionStorage.setItem(key, location.hash.slice('#token='.length))
  history.replaceState(null, '', location.pathname)
  return true
}
takeToken()
addEventListener('hashchange', () => { if (takeToken()) location.reload() })

/** @param {Record<string, string>} more */
export function headers(more = {}) {
  const token = sessionStorage.getItem(key)
  return token ? { ...more, Authorization: 'Bearer ' + token } : more
}

/** Reads the error of a response. @param {Response} res */
export async function failure(res) {
  const body = await res.json().catch(() => ({}))
  return new Failure(res.status, body.error ?? { saw: 'HTTP status ' + res.status })
}

/** @type {Promise<void> | undefined} */
let asking
/** Asks for a token. Concurrent callers share one dialog. */
export function signIn() {
  asking ??= new Promise(done => {
    const d = /** @type {HTMLDialogElement} */ ($('#token'))
    const input = field('#token', 'token')
    input.value = ''
    d.addEventListener('close', () => {
      sessionStorage.setItem(key, input.value.trim().replace(/^http.*#token=/, ''))
      asking = undefined
      done()
    }, { once: true })
    d.showModal()
  })
  return asking
}

/**
 * @template T
 * @param {string} path
 * @param {{method?: string, body?: string, headers?: Record<string, string>}} options
 * @returns {Promise<T>}
 */
async function send(path, options) {
  const res = await fetch(path, { ...options, headers: headers(options.headers), cache: 'no-store', redirect: 'error' })
  if (res.status === 401) {
    await signIn()
    return send(path, options)
  }
  if (!res.ok) throw await failure(res)
  return res.json()
}

/**
 * @template {keyof Answers} P
 * @param {P} path
 * @param {Record<string, string>} query
 * @returns {Promise<Answers[P]>}
 */
export const get = (path, query) => send(path + '?' + new URLSearchParams(query), {})

/**
 * @template {keyof Results} A
 * @param {{do: A, region?: string, id?: string}} action
 * @returns {Promise<Results[A]>}
 */
export const act = action => send('act', {
  method: 'POST', body: JSON.stringify(action),
  headers: { 'Content-Type': 'application/json', 'Lateral-Action': 'dashboard' },
})

/**
 * Asks before an action. For a destructive one the user has to type a word.
 * @param {string} title
 * @param {string} text
 * @param {string} yes
 * @param {string} [word]
 * @returns {Promise<boolean>}
 */
export function confirmed(title, text, yes, word) {
  const d = /** @type {HTMLDialogElement} */ ($('#confirm'))
  const button = $('#confirm-yes')
  const input = field('#confirm', 'word')
  $('#confirm-h').textContent = title
  $('#confirm-text').textContent = text
  $('#confirm-type').hidden = !word
  $('#confirm-type b').textContent = word ?? ''
  button.textContent = yes
  input.value = ''
  return new Promise(done => {
    const ready = () => { button.toggleAttribute('disabled', Boolean(word) && input.value !== word) }
    /** @param {boolean} sure */
    const answer = sure => { done(sure); d.close() }
    ready()
    input.oninput = ready
    button.onclick = () => answer(true)
    $('#confirm-no').onclick = () => answer(false)
    d.oncancel = () => done(false) // not on close: that event comes late, and would answer the next question
    d.showModal()
  })
}

// SPDX-License-Identifier: Apache-2.0

// Where no JCS file is in use, the page has the words of a Redis user. Requests keep the names of the API.

import { line } from './dom.js'

const database = /^RespDB(\d+)$/
const defaultNames = /(\/lateral)?([ .]LTCP)?$/ // of the service and its endpoint

/** The node has nothing but Redis databases. */
export let redis = false

/** The words for sentences in which none suits both kinds of users. */
export let nouns = { node: 'node', region: 'region', element: 'element' }

/** Decides on the words. A label of the page has its other wording in data-redis. @param {View} v */
export function choose(v) {
  if (!v.redis) return
  redis = true
  nouns = { node: 'host', region: 'database', element: 'key' }
  document.body.classList.add('redis')
  for (const e of document.querySelectorAll('[data-redis]')) e.textContent = e.getAttribute('data-redis')
}

/** Returns the name of a node or region as it is shown. @param {string} name */
export const named = name => line(redis ? name.replace(database, 'database $1').replace(defaultNames, '') : name)

/** Returns "region NAME" or "database NUMBER". @param {string} region */
export const titled = region => (redis ? '' : 'region ') + named(region)

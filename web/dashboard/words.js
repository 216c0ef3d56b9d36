// SPDX-License-Identifier: Apache-2.0

// Where no JCS file is in use, the page has the words of a Redis user. Requests keep the names of the API.

import { line } from './dom.js'

/** @type {Record<string, string>} */
const redisTerms = {
  'Database or region': 'Database', 'Ordered regions': 'Primary and copies', 'writes of ordered regions': 'writes',
  'a peer': 'another host', node: 'host', Node: 'Host', peer: 'host', region: 'database', Region: 'Database', element: 'key', Element: 'Key',
  lifetime: 'TTL', Lifetime: 'TTL', Mesh: 'Network', Endpoints: 'Address', replicas: 'copies',
}
const terms = new RegExp(`\\b(${Object.keys(redisTerms).join('|')})(?=s?\\b)`, 'g')
const database = /^RespDB(\d+)$/
const defaultNames = /(\/lateral)?([ .]LTCP)?$/ // of the service and its endpoint

/** The node has nothing but Redis databases. */
export let redis = false

/** Decides on the words. The page must not show any key or name yet. @param {View} v */
export function choose(v) {
  redis = Boolean(v.redis)
  document.body.classList.toggle('redis', redis)
  for (const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT); texts.nextNode();) {
    texts.currentNode.nodeValue = term(texts.currentNode.nodeValue ?? '')
  }
  for (const e of document.querySelectorAll('[aria-label]')) e.ariaLabel = term(e.ariaLabel ?? '')
}

/** Translates a text that contains no key or name. @param {string} text */
export const term = text => redis ? text.replace(terms, word => redisTerms[word]) : text

/** Translates a template, but not its values. @param {TemplateStringsArray} parts @param {...(string | number)} values */
export const words = (parts, ...values) => String.raw({ raw: parts.map(term) }, ...values)

/** Returns the name of a node or region as it is shown. @param {string} name */
export const named = name => line(redis ? name.replace(database, 'database $1').replace(defaultNames, '') : name)

/** Returns "region NAME" or "database NUMBER". @param {string} region */
export const titled = region => (redis ? '' : 'region ') + named(region)

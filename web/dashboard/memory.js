// SPDX-License-Identifier: Apache-2.0

import { $, el, put, field, offer, setGauge, nameOf, number, clock } from './dom.js'
import { get, message } from './ask.js'
import { format } from './units.js'
import * as keys from './keys.js'
import { share } from './status.js'
import { named, nouns } from './words.js'

let request = 0 // only the answer to the latest request is shown

const region = () => field('#memory-form', 'region')

export function init() {
  $('#memory-form').onsubmit = e => { e.preventDefault(); start() }
  region().onchange = start
}

/** @param {View} v */
export function learn(v) {
  offer(region(), ['', ...v.regions.filter(r => r.here).map(r => r.region)], named)
  const load = v.hosts.find(h => h.name === v.host)?.services.find(s => s.name === v.service && s.load)?.load
  $('#memory-limit').hidden = !load
  if (!load) return
  put($('#memory-limit span'), `Data with its overhead: ${share(load.data, load.data_limit)}. The whole process: ${share(load.process, load.limit)}.`)
  setGauge($('#memory-limit'), load.data, load.data_limit)
}

export function stop() { request++ }

export async function start() {
  const mine = ++request
  put($('#memory-said'), 'Sampling reads for a second …')
  try {
    const u = await get('usage', { region: region().value })
    if (mine !== request) return
    rank($('#top-regions'), u.regions, 'bytes', s => { region().value = s.region; start() })
    rank($('#top-prefixes'), u.prefixes, 'bytes', s => keys.choose(s.region, s.name.key.endsWith(')') ? '' : s.name.key)) // "(other)" is no prefix
    rank($('#top-largest'), u.largest, 'bytes', s => keys.open(s.region, s))
    rank($('#top-hottest'), u.hottest, 'rate', s => keys.open(s.region, s))
    put($('#memory-said'), `This ${nouns.node} at ${clock(Date.now())}: ${number(u.elements)} ${nouns.element}s` +
      (u.scanned < u.elements ? `, of which ${number(u.scanned)} were scanned; prefixes are extrapolated, and larger keys may exist.` : '.') + ' Sizes are those of keys and values.')
  } catch (err) {
    if (mine === request) put($('#memory-said'), message(err))
  }
}

/** @param {HTMLElement} list @param {Share[]} shares @param {Unit} unit @param {(s: Share) => void} open */
function rank(list, shares, unit, open) {
  list.replaceChildren(...shares.map(s => {
    const bar = el('i')
    bar.style.width = 100 * s.value / shares[0].value + '%'
    const about = [s.id && named(s.region), s.elements && `${number(s.elements)} ${nouns.element}${s.elements === 1 ? '' : 's'}`].filter(Boolean).join(', ')
    return el('li', {}, el('span', {}, el('button', { type: 'button', class: 'link', onclick: () => open(s) }, s.id ? nameOf(s.name) : named(s.region)), ' ', el('small', {}, about)),
      el('b', {}, format(Math.round(s.value), unit)), bar)
  }))
  if (!shares.length) list.append(el('li', {}, unit === 'rate' ? 'No key stood out in the sample.' : `No ${nouns.element}s.`))
}

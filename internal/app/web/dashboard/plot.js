// SPDX-License-Identifier: Apache-2.0

import { $, el, put, mark, fill, line, clock } from './dom.js'
import { format, ceiling, ticks } from './units.js'
import { named } from './words.js'

const colours = 6 // classes c0 to c5 of the style sheet
const minSpan = 10 // seconds
const maxSpan = 86400
const maxMarks = 80 // events in one plot

/** @param {string} tag @param {Record<string, string | number>} attributes */
function svg(tag, attributes) {
  const e = document.createElementNS('http://www.w3.org/2000/svg', tag)
  for (const [name, v] of Object.entries(attributes)) e.setAttribute(name, String(v))
  return e
}

/** @param {number} v @param {number} least @param {number} most */
const clamp = (v, least, most) => Math.min(Math.max(v, least), most)

/** Plots is a group of charts with one time axis and one cursor. */
export class Plots {
  /** @type {Map<string, Plot>} */
  plots = new Map()
  /** A member or region keeps its colour in all charts where that is free. @type {Map<string, number>} */
  colours = new Map()
  /** Unix time. @type {number | undefined} */
  cursor

  /** @param {(chart: Chart) => HTMLElement} parent @param {(span: number, end: number) => void} zoom */
  constructor(parent, zoom) {
    this.parent = parent
    this.zoom = zoom
  }

  /** @param {Timeline} timeline */
  show(timeline) {
    for (const chart of timeline.charts) {
      const plot = this.plots.get(chart.id) ?? new Plot(this, chart, timeline)
      this.plots.set(chart.id, plot)
      plot.chart = chart
      plot.timeline = timeline
    }
    // All widths are read before anything is drawn, so that the page is laid out once.
    const plots = [...this.plots.values()]
    const widths = plots.map(p => p.area.clientWidth)
    plots.forEach((p, i) => p.draw(widths[i]))
  }

  /** @param {number | undefined} time */
  point(time) {
    this.cursor = time
    for (const plot of this.plots.values()) plot.readOut()
  }

  /** @param {Line[]} lines */
  classes(lines) {
    const taken = new Set()
    return lines.map(({ label }, i) => {
      let c = this.colours.get(label) ?? i
      for (let n = 0; n < colours && taken.has(c); n++) c = (c + 1) % colours
      taken.add(c)
      if (!this.colours.has(label)) this.colours.set(label, c)
      return 'c' + c
    })
  }
}

/** A Plot is one chart. To assistive technology it is a slider over time that reads out its values. */
class Plot {
  /** The time at which a drag began. @type {number | undefined} */
  anchor

  /** @param {Plots} group @param {Chart} chart @param {Timeline} timeline */
  constructor(group, chart, timeline) {
    this.group = group
    this.chart = chart
    this.timeline = timeline
    this.canvas = svg('svg', { preserveAspectRatio: 'none', 'aria-hidden': 'true' })
    this.area = el('div', { class: 'area', role: 'slider', tabindex: '0', 'aria-label': chart.title, 'aria-valuemin': '0', 'aria-describedby': 'plot-help' },
      this.canvas, el('div', { class: 'cursor', hidden: true }), el('div', { class: 'tip', hidden: true }))
    this.box = el('figure', { class: 'plot', 'data-chart': chart.id }, el('figcaption', {}, chart.title),
      el('div', { class: 'y', 'aria-hidden': 'true' }, el('span'), el('span'), el('span')), this.area,
      el('div', { class: 'x', 'aria-hidden': 'true' }), el('ul', { class: 'series' }))
    group.parent(chart).append(this.box)
    this.listen()
  }

  get span() { return this.timeline.points * this.timeline.step }

  /** The point under the cursor, or the latest. */
  get index() {
    const { from, step, points } = this.timeline
    return clamp(Math.floor(((this.group.cursor ?? Infinity) - from) / step), 0, points - 1)
  }

  /** @param {number} time */
  percent(time) { return clamp(100 * (time - this.timeline.from) / this.span, 0, 100) }

  listen() {
    const { area, group } = this
    /** @param {PointerEvent} e */
    const timeOf = e => {
      const box = area.getBoundingClientRect()
      return this.timeline.from + this.span * clamp((e.clientX - box.left) / box.width, 0, 1)
    }
    const leave = () => { this.anchor = undefined; group.point(undefined) }
    area.onpointermove = e => group.point(timeOf(e))
    area.onpointerdown = e => {
      if (e.button !== 0) return
      area.setPointerCapture(e.pointerId)
      group.point(this.anchor = timeOf(e))
    }
    area.onpointerup = e => {
      const [a, b] = [this.anchor ?? timeOf(e), timeOf(e)]
      this.anchor = undefined
      group.point(b)
      if (Math.abs(b - a) > this.span / 50) this.zoom(Math.abs(b - a), (a + b) / 2)
    }
    area.onpointerleave = e => { if (e.pointerType === 'mouse') leave() } // after a tap the values stay
    area.onpointercancel = area.onblur = leave
    area.ondblclick = () => this.zoom(this.span * 4, this.timeline.from + this.span / 2)
    area.onkeydown = e => { if (!e.ctrlKey && !e.metaKey && !e.altKey && this.press(e.key)) e.preventDefault() }
  }

  /** @param {number} span @param {number} centre */
  zoom(span, centre) {
    span = clamp(Math.round(span), minSpan, maxSpan)
    this.group.zoom(span, Math.round(centre + span / 2))
  }

  /** Handles a key, and reports whether it has a function. @param {string} key */
  press(key) {
    const { from, step, points } = this.timeline
    const move = { ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1, PageDown: -20, PageUp: 20, Home: -points, End: points }[key]
    const factor = { '+': 0.25, '=': 0.25, '-': 4 }[key]
    if (move) this.group.point(from + step * (clamp(this.index + move, 0, points - 1) + 0.5))
    else if (factor) this.zoom(this.span * factor, from + step * this.index)
    else if (key === 'Escape') this.group.point(undefined)
    else return false
    return true
  }

  /** @param {number} width in pixels */
  draw(width) {
    const { chart, timeline: { from, points, events } } = this
    const axis = axisOf(chart)
    const classes = this.group.classes(chart.lines)
    /** @param {number} time */
    const x = time => this.percent(time) * points / 100
    const marks = events.slice(-maxMarks)
    mark(this.canvas, 'viewBox', `0 0 ${points} 100`)
    this.canvas.replaceChildren(
      svg('path', { class: 'rule', d: `M0 0H${points}M0 50H${points}M0 100H${points}` }),
      svg('path', { class: 'band', d: marks.filter(e => e.topic === chart.id).map(e => `M${x(e.since)} 0H${x(e.until + 1)}V100H${x(e.since)}Z`).join('') }),
      ...marks.filter(e => e.since >= from).map(e => svg('path', { class: 'event level' + e.level, d: `M${x(e.since)} -9v6` })),
      ...chart.lines.flatMap((l, i) => {
        const { stroke, area } = paths(l.values, axis.height)
        return [svg('path', { class: 'fill ' + classes[i], d: area }), svg('path', { class: 'stroke ' + classes[i], d: stroke })]
      }))
    const y = $('.y', this.box).children
    axis.labels.forEach((v, i) => put(y[i], format(v, chart.unit)))
    const { times, seconds } = ticks(from, from + this.span, Math.max(width / 56, 2))
    const inside = times.filter(t => (100 - this.percent(t)) * width / 100 > 16)
    fill($('.x', this.box), inside, t => t, () => el('span'), (label, t) => {
      put(label, clock(t * 1000).slice(0, seconds ? 8 : 5))
      label.style.left = this.percent(t) + '%'
    })
    fill($('.series', this.box), chart.lines, l => l.label, l => el('li', {}, el('i'), el('bdi', {}, named(l.label)), ' ', el('b')),
      (li, l) => mark($('i', li), 'class', classes[chart.lines.indexOf(l)]))
    this.readOut()
  }

  /** Shows the values and the events at the cursor. */
  readOut() {
    const { chart, index, area, group: { cursor }, timeline: { from, step, points, events } } = this
    const time = from + index * step
    const values = chart.lines.map(l => format(l.values[index], chart.unit))
    this.box.querySelectorAll('.series b').forEach((b, i) => put(b, values[i]))
    const near = Math.max(step, this.span / 100)
    const happened = events.filter(e => Math.abs(e.since - time) <= near || e.topic === chart.id && e.since <= time && time <= e.until).slice(-4).map(e => line(e.saw))
    const text = [clock(time * 1000), ...chart.lines.map((l, i) => `${named(l.label)}: ${values[i]}`), ...happened]
    mark(area, 'aria-valuemax', String(points - 1))
    if (cursor !== undefined || document.activeElement !== area) { // otherwise each refresh would be read aloud
      mark(area, 'aria-valuenow', String(index))
      mark(area, 'aria-valuetext', text.join(', '))
    }
    const [bar, tip] = [$('.cursor', area), $('.tip', area)]
    bar.hidden = cursor === undefined
    tip.hidden = cursor === undefined || !area.matches(':hover, :focus')
    if (cursor === undefined) return
    const [a, b] = [this.percent(cursor), this.percent(this.anchor ?? cursor)]
    bar.style.left = Math.min(a, b) + '%'
    bar.style.width = Math.abs(a - b) + '%'
    tip.classList.toggle('right', a > 50)
    put(tip, text.join('\n'))
  }
}

/**
 * Returns the values at the top, middle and bottom of a chart, and the height of a value from 0 to 1.
 * Lag and latency are logarithmic, because one long delay would flatten all normal values.
 * @param {Chart} chart
 * @returns {{labels: number[], height: (v: number) => number}}
 */
function axisOf(chart) {
  const peak = Math.max(chart.floor, ...chart.lines.flatMap(l => l.values))
  if (chart.id === 'speed') {
    const top = 10 ** Math.max(Math.ceil(Math.log10(peak)), 1)
    return { labels: [top, top / 1e2, top / 1e4], height: v => Math.max(1 + Math.log10(v / top) / 4, 0) }
  }
  if (chart.id === 'latency') {
    const top = 10 ** Math.max(Math.ceil(Math.log10(peak)), -2)
    const decades = top < 1 ? 4 : 6 // the axis reaches down to the microseconds of a local read
    return { labels: [top, top / 10 ** (decades / 2), top / 10 ** decades], height: v => Math.max(1 + Math.log10(v / top) / decades, 0) }
  }
  const top = ceiling(peak, chart.unit)
  return { labels: [top, top / 2, 0], height: v => v / top }
}

/** Returns the outline and the area of a series, interrupted at gaps. @param {number[]} values @param {(v: number) => number} height */
function paths(values, height) {
  let stroke = '', area = '', run = '', start = 0
  for (const [i, v] of [...values, -1].entries()) {
    if (v >= 0) {
      const y = (100 - 100 * height(v)).toFixed(1)
      if (!run) [run, start] = [`M${i} ${y}`, i]
      run += `L${i + 0.5} ${y}`
    } else if (run) {
      stroke += `${run}H${i}`
      area += `${run}H${i}V100H${start}Z`
      run = ''
    }
  }
  return { stroke, area }
}

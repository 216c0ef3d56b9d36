// SPDX-License-Identifier: Apache-2.0

package view

import "slices"

// An event is a fault, a repair or an operator's command.
type event struct {
	what        string
	host, other int
	at          Time
}

// events returns the events that can happen in the current state.
func (w *world) events() (list []event) {
	troubled := w.links != [5][5]linkState{}
	for i, h := range w.hosts {
		troubled = troubled || h.paused || h.hung != nil || h.full != nil || h.lingers
		kinds := []string{"kill", "crash", "isolate", "pause", "stop"}
		if (len(h.record.View.Voters()) > 2 || w.arbiter.exists) && h.hung == nil {
			kinds = append(kinds, "hang")
		}
		if !h.witness && !h.ephemeral && h.full == nil {
			kinds = append(kinds, "fill")
		}
		if h.machine == nil {
			kinds = []string{"start"}
		}
		kinds = append(kinds, h.downAfterEvents()...)
		for _, what := range kinds {
			list = append(list, event{what: what, host: i})
		}
		if next := (i + 1) % len(w.hosts); h.machine != nil && h.record.View != nil {
			list = append(list, event{"failover", i, next, 0})
		}
		for j := range w.hosts {
			if j == i || h.machine == nil || w.hosts[j].machine == nil || w.links[i][j] != open {
				continue
			}
			list = append(list, event{"slow", i, j, 0}, event{"stall", i, j, 0})
			if i < j && (len(w.hosts) > 2 || w.arbiter.exists) {
				list = append(list, event{"cut", i, j, 0})
			}
		}
	}
	list = append(list, w.arbiterEvents()...)
	if troubled {
		list = append(list, event{what: "heal"})
	}
	return list
}

// fineEvents returns further events that can happen in the current state. Only the explorer injects them.
func (w *world) fineEvents() (list []event) {
	if w.nextMessage() >= 0 {
		list = append(list, event{what: "drop"}, event{what: "timeout"})
	}
	for i := range w.hosts {
		// Inject at most one power failure per run, because two are allowed to lose data.
		if h := &w.hosts[i]; h.machine != nil && !h.witness && !w.lostPower {
			list = append(list, event{what: "power", host: i})
		}
		if w.mayTakeOverByHand(&w.hosts[i]) {
			list = append(list, event{what: "takeover", host: i})
		}
		for j := range i {
			if w.links[i][j] != open || w.links[j][i] != open {
				list = append(list, event{what: "reconnect", host: j, other: i})
			}
		}
	}
	return list
}

// losePower crashes a host, and drops up to two unsynced writes from the end of its log. At most one write is
// ever uncommitted, so dropping two loses an acknowledged write.
func (w *world) losePower(i int) {
	h := &w.hosts[i]
	w.end(i, false)
	kept := min(max(h.synced, len(h.log)-2), len(h.log))
	h.log, h.lostTail, w.lostPower = h.log[:kept], kept < len(h.log), true
}

// outwaitsLostTail reports a documented case of data loss: a host has rebooted without its last writes, and
// has not reached another data host for MaxRestartWait. A majority may then continue without those writes.
func (w *world) outwaitsLostTail(h *host) bool {
	return h.lostTail && len(w.hosts) > 2 && w.now-max(h.heard, h.startedAt) >= w.config.MaxRestartWait
}

func (w *world) cut(a, b int) {
	w.links[a][b], w.links[b][a] = cut, cut
	w.queue = slices.DeleteFunc(w.queue, func(m message) bool { return w.links[m.from][m.to] == cut && !m.ended })
}

func (w *world) apply(e event) {
	e.at = w.now
	w.history = append(w.history, e)
	switch h := &w.hosts[e.host]; e.what {
	case "kill", "crash":
		w.end(e.host, e.what == "kill")
	case "power":
		w.losePower(e.host)
	case "drop": // the next message is lost
		next := w.nextMessage()
		w.queue = slices.Delete(w.queue, next, next+1)
	case "timeout": // the timers fire before the messages in transit arrive
		w.tick()
	case "start":
		w.start(e.host)
	case "pause":
		h.paused = true
	case "stop":
		h.stopping = true
		w.lossAllowed = w.lossAllowed || (h.ephemeral && !w.isKept())
	case "slow":
		w.links[e.host][e.other] = slow
	case "stall":
		w.links[e.host][e.other] = stalled
	case "cut":
		w.cut(e.host, e.other)
	case "isolate":
		for other := range w.hosts {
			w.cut(e.host, other)
		}
	case "heal":
		w.links = [5][5]linkState{}
		for i := range w.hosts {
			h := &w.hosts[i]
			h.paused, h.hung, h.full, h.late, h.lossy, h.lingers = false, nil, nil, false, false, false
		}
	case "reconnect":
		w.links[e.host][e.other], w.links[e.other][e.host] = open, open
	case "heal-links":
		w.links = [5][5]linkState{}
	case "hang":
		h.hung = &disk{record: h.machine.DiskRecord(), steps: len(h.steps)}
		if h.record.Voted {
			h.hung.ballot = h.openBallot().State()
			h.hung.steps = len(h.steps)
		}
	case "forget": // the arbiter's store has lost writes, so a host has replaced the token
		w.arbiter = arbiterModel{exists: true, serial: w.arbiter.serial + 1}
	case "toggle": // a change of the arbiter's setting reaches one host
		h.usesArbiter = !h.usesArbiter
	case "shorten":
		h.setDownAfter(shortDownAfter)
	case "lengthen":
		h.setDownAfter(longDownAfter)
	case "lossy":
		h.lossy = true
	case "linger":
		h.lingers = true
	case "fill":
		h.full = &files{h.log, h.epoch}
		w.step(e.host, false) // let the host notice the failed write
	case "light":
		w.lights++
	case "lag":
		h.late = true
	case "add":
		w.hosts = append(w.hosts, host{ephemeral: true})
	case "add-witness":
		w.hosts = append(w.hosts, host{witness: true})
	case "found":
		h.founder = true
	case "quiet", "write":
		w.quiet = e.what == "quiet"
	case "wipe":
		*h = host{witness: h.witness}
	case "backup":
		h.backup = &host{record: h.record, log: h.log, epoch: h.epoch}
	case "restore":
		*h = *h.backup
	case "truncate":
		h.log = h.log[:1]
	case "move":
		h.moved = true
	case "clone":
		w.hosts = append(w.hosts, host{record: h.record, log: h.log, epoch: h.epoch, moved: true})
	case "takeover":
		h.takeover = true
	case "failover":
		h.failover = Failover{From: h.record.View.Epoch(), To: w.hosts[e.other].record.Host}
	case "remove":
		h.remove = []HostID{w.hosts[e.other].record.Host}
	default:
		w.fail("unknown event %q", e.what)
	}
}

// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"errors"
	"log/slog"
	"net/netip"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/beacon"
)

const (
	warnInterval  = 10 * time.Second // minimum interval between rate-limited warnings
	maxForeigners = 256              // limits the memory that senders from other clusters can occupy
)

// handleDatagram decodes one received datagram, and updates the table and the counters.
func (d *Discoverer) handleDatagram(from beacon.Source, b []byte) {
	p, err := Packet{}, error(ErrAlien)
	if !d.cfg.Observe {
		p, err = d.decode(from, b)
	}
	if errors.Is(err, errTwin) {
		return
	}
	var o packetOutcome
	var u authError
	d.updateTable(func(now time.Time) bool {
		c := &d.table.counts
		c.Packets++
		switch {
		case errors.Is(err, ErrAlien):
			c.Alien++
		case errors.As(err, &u):
			c.Unproven++
			// Answer even though the packet is rejected, so that its sender learns that it is not
			// alone.
			if u.ours && u.kind == Solicit {
				o.answer = d.answerLimit.AllowN(now, 1)
			}
		case err != nil:
			c.Undecodable++
		default:
			o = d.table.handlePacket(now, from, p)
			for _, l := range d.listening {
				if !o.foreign {
					l.note(p.ID, from)
				}
			}
		}
		if o.answer && d.cfg.Self.Receive {
			d.pace.scheduleAnswer(now, d.rand.Float64())
		}
		if o.foreign {
			d.noteForeignLocked(from, p)
		}
		return o.changed
	})
	if o.answer {
		sleep.Wake(d.wake)
	}
	// Run callbacks and write warnings only now that the lock is released.
	switch {
	case errors.Is(err, ErrAlien):
		// This is normal, because JCS nodes share the multicast group.
		if d.cfg.Alien != nil {
			d.cfg.Alien(from, b)
		}
	case errors.As(err, &u):
		d.refuse(from, u)
	case err != nil:
		d.warnLimited("unreadable packet", "from", from.Addr, "interface", from.Interface, "bytes", len(b), "error", err)
	case o.rejectReason != "":
		d.warnLimited("packet rejected", "from", from.Addr, "interface", from.Interface, "host", p.Host, "service", p.Service, "error", o.rejectReason)
	}
}

// noteForeignLocked logs another cluster in this group, once for each sender.
func (d *Discoverer) noteForeignLocked(from beacon.Source, p Packet) {
	addr := from.Addr.Addr()
	if d.foreigners == nil {
		d.foreigners = map[netip.Addr]string{}
	}
	if last, known := d.foreigners[addr]; known && last == p.Cluster || !known && len(d.foreigners) >= maxForeigners {
		return
	}
	d.foreigners[addr] = p.Cluster
	d.table.queueLog(slog.LevelInfo, "another cluster shares the group; ignoring it", "cluster", p.Cluster, "ours", d.cfg.Self.Cluster,
		"from", from.Addr, "host", p.Host, "service", p.Service)
}

// warnLimited logs a warning, at most once per warnInterval. It counts the warnings that it
// suppresses, and reports the count with the next warning.
func (d *Discoverer) warnLimited(text string, args ...any) {
	if !d.logLimit.Allow() {
		d.unlogged.Add(1)
		return
	}
	d.cfg.Log.Warn("discover: "+text, append(args, "unlogged", d.unlogged.Swap(0))...)
}

// SPDX-License-Identifier: Apache-2.0

package service

import (
	"log/slog"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
)

// faultGrace is how long a fault may last before it is logged. An exact region has no majority
// for a moment while it is founded or elects a leader.
const faultGrace = 3 * time.Second

// diskReminder is how often a lasting fault of the disk is logged.
const diskReminder = 30 * time.Second

// A faultLog logs the beginning and the end of each fault of the mesh. The zero value is ready.
type faultLog struct {
	open map[cache.Fault]*openFault // by all but the text, which changes with the details
}

type openFault struct {
	since  time.Time
	logged string // the text that was logged last
}

// update logs what has changed since the last call.
func (f *faultLog) update(log *slog.Logger, now time.Time, faults []cache.Fault) {
	before := f.open
	f.open = map[cache.Fault]*openFault{}
	for _, fault := range faults {
		text := fault.Text
		if !isMissingHost(fault) { // only its text says which
			fault.Text = ""
		}
		if f.open[fault] != nil {
			continue
		}
		o := before[fault]
		delete(before, fault)
		if o == nil {
			o = &openFault{since: now}
		}
		f.open[fault] = o
		switch {
		case text == o.logged:
		case fault.Kind == cache.FaultSettings:
			log.Warn("settings differ", "difference", text)
			o.logged = text
		case fault.Kind == cache.FaultDisk && now.Sub(o.since) >= diskReminder:
			log.Error("the data is still not safe on disk", "because", text) // the node has logged the beginning, unless its disk hangs
			o.since = now
		case fault.Kind == cache.FaultUnwritable && now.Sub(o.since) >= faultGrace:
			log.Error(textfmt.NounsFor(fault.Region).Region()+" takes no writes", "region", fault.Region, "because", text)
			o.since, o.logged = now, text
		case fault.Kind != cache.FaultDisk && o.logged == "" && now.Sub(o.since) >= faultGrace:
			log.Error("fault", "code", fault.Kind, "because", text)
			o.logged = text
		}
	}
	for fault, o := range before {
		switch {
		case o.logged == "":
		case fault.Kind == cache.FaultSettings:
			log.Info("no linked peer differs in the setting any more", "region", fault.Region, "key", fault.Key)
		case fault.Kind == cache.FaultUnwritable:
			log.Info(textfmt.NounsFor(fault.Region).Region()+" takes writes again", "region", fault.Region)
		default:
			log.Info("fault has ended", "code", fault.Kind, "was", o.logged)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// maxUnannounced limits the actions that wait to be sent to the peers. Further actions stay on this
// node until a neighbour copies its history.
const maxUnannounced = 64

// Action records something that an operator or an application has done to the cluster, such as a
// restore. text describes the action, and must not contain a secret. by says who asked this host
// for it, and may be empty.
//
// kind groups similar actions, such as "flush". A full journal drops events of its most frequent
// kind, so an application that flushes all the time cannot push out a restore.
func (m *Monitor) Action(kind, text, by string) {
	f := m.newAction(kind, text, by)
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.source.Now()
	// Give each action its own time, even if the clock has not advanced.
	if f.At = now.UnixMicro(); f.At <= m.lastActionAt && m.lastActionAt-f.At < time.Second.Microseconds() {
		f.At = m.lastActionAt + 1
	}
	f.Since, f.Until, m.lastActionAt = now.Unix(), now.Unix(), f.At
	m.addActionLocked(f)
}

// Flush records that all keys of a region were removed by the write with the given stamp.
//
// Every host that applies the flush calls Flush with an empty by, so the event covers all APIs and
// outlasts any host. The host of the client also calls Flush, and says who the client was. The stamp makes
// all these records one event.
func (m *Monitor) Flush(region string, stamp cache.Stamp, by string) {
	f := m.newAction("flush", textfmt.Region(region)+" was flushed", by)
	// A stamp counts the writes within a millisecond. Use that counter as the microseconds.
	at := time.UnixMilli(stamp.UnixMilli())
	f.At = at.UnixMicro() + int64(stamp.Time-cache.StampAt(at.UnixMilli(), 0).Time)%1000
	f.Since, f.Until = at.Unix(), at.Unix()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.addActionLocked(f)
}

func (m *Monitor) addActionLocked(f Finding) {
	m.journal.update(f)
	select {
	case m.unannounced <- f:
	default:
	}
}

func (m *Monitor) newAction(kind, text, by string) Finding {
	text = clipText(textfmt.Escape(text))
	f := Finding{Kind: kindAction + kind, Subject: text, Saw: text}
	if by != "" {
		f.Cause = clipText("a request to " + textfmt.Host(m.name) + " from " + textfmt.Escape(by))
	}
	return f
}

// announceActions sends each action to the peers at once, until ctx is done. An operator often
// restarts a host right after a change, before a neighbour has copied that host's history.
func (m *Monitor) announceActions(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case f := <-m.unannounced:
			// An action alone is no valid request, so ask for the live status too.
			askAll(ctx, m.peers(), request{Action: &f, LiveStatus: true})
		}
	}
}

// receiveAction adds an action that a peer has announced to this node's journal.
func (m *Monitor) receiveAction(f Finding) {
	if !strings.HasPrefix(f.Kind, kindAction) || f.Since < 0 || f.Until < f.Since || f.Until > maxTime {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.journal.update(observedBy(m.name, []Finding{f})[0])
}

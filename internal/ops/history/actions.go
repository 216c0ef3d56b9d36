// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"slices"
	"strings"
	"time"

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
//
// Some actions are recorded where they take effect, which is not where the client is known. For those,
// the client's host records the kind with the suffix "-request". Such a request is no event, and only
// supplies the by of the action with the same text. A request without a text matches any text.
func (m *Monitor) Action(kind, text, by string) {
	f := newAction(kind, text)
	if by != "" {
		f.Cause = clipText("a request to " + textfmt.Host(m.name) + " from " + textfmt.Escape(by))
	}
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

// ReplicatedAction records an action that every host applies, such as a flush. All hosts pass the same
// time, which makes their records one event.
func (m *Monitor) ReplicatedAction(kind, text string, at time.Time) {
	f := newAction(kind, text)
	f.At, f.Since, f.Until = at.UnixMicro(), at.Unix(), at.Unix()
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

func newAction(kind, text string) Finding {
	text = clipText(textfmt.Escape(text))
	return Finding{Kind: kindAction + kind, Subject: text, Saw: text}
}

const (
	requestSuffix = "-request"
	// maxRequestDistance is how far apart a request and its action may be. It allows for a commit, and
	// for the difference between two hosts' clocks.
	maxRequestDistance = 2 * time.Second
)

// attributeActions removes the requests from events, and gives each action without a cause the cause of
// the nearest matching request. See Monitor.Action.
func attributeActions(events []Finding) []Finding {
	isRequest := func(f Finding) bool { return strings.HasSuffix(f.Kind, requestSuffix) && f.At != 0 }
	requests := slices.DeleteFunc(slices.Clone(events), func(f Finding) bool { return !isRequest(f) })
	events = slices.DeleteFunc(events, isRequest)
	for i := range events {
		action, nearest := &events[i], maxRequestDistance.Microseconds()
		if action.At == 0 || action.Cause != "" {
			continue
		}
		for _, r := range requests {
			distance := max(action.At-r.At, r.At-action.At)
			if r.Kind == action.Kind+requestSuffix && (r.Subject == "" || r.Subject == action.Subject) && distance < nearest {
				action.Cause, nearest = r.Cause, distance
			}
		}
	}
	return events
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

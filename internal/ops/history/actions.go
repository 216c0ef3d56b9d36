// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"strings"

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
// kind, so an application that flushes all the time cannot push out a restore. Actions with the
// same kind and text become one event if they are only seconds apart, also on different hosts.
func (m *Monitor) Action(kind, text, by string) {
	text = clipText(textfmt.Escape(text))
	f := Finding{Kind: kindAction + kind, Subject: text, Saw: text}
	if by != "" {
		f.Cause = clipText("a request to " + textfmt.Host(m.name) + " from " + textfmt.Escape(by))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case m.unannounced <- m.journal.observe(m.source.Now(), f):
	default:
	}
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

// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
)

// A notification is one message about a keyspace event.
type notification struct {
	channel, text string
	lights        bool // the subscribers of light hosts get it from this host
	change        replication.Change
}

// A notificationQueue delays the notifications of a database until their changes are committed, so that
// no subscriber learns of a change that a failover undoes. It keeps the notifications in order.
type notificationQueue struct {
	server *Server

	waits atomic.Bool // the goroutine of awaitCommits is running; changed under mu
	mu    sync.Mutex  // guards list, and is held while notifications are delivered
	list  []notification
}

// add delivers n with the given channel and text, or queues it. It does not retain the strings.
func (q *notificationQueue) add(channel, text string, n notification) {
	if !q.waits.Load() && n.change.Status() == replication.Committed {
		q.server.deliverNotification(channel, text, n.lights)
		return
	}
	n.channel, n.text = strings.Clone(channel), strings.Clone(text)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.list = append(q.list, n)
	if !q.waits.Swap(true) {
		go q.awaitCommits()
	}
}

// release delivers the queued notifications whose changes are committed. It does not wait for a commit.
func (q *notificationQueue) release() {
	if q.waits.Load() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.releaseLocked()
	}
}

func (q *notificationQueue) releaseLocked() {
	var lost []notification
	done := 0
	for _, n := range q.list {
		status := n.change.Status()
		if status == replication.Pending {
			break
		}
		done++
		switch {
		case status == replication.Unknown:
			lost = append(lost, n)
		case status == replication.Committed:
			// Subscribers must not get this notification after missing an earlier one.
			q.reportLost(lost)
			lost = nil
			q.server.deliverNotification(n.channel, n.text, n.lights)
		}
	}
	q.reportLost(lost)
	clear(q.list[:done])
	q.list = q.list[done:]
}

// awaitCommits releases notifications until the queue is empty.
func (q *notificationQueue) awaitCommits() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.releaseLocked(); len(q.list) > 0; q.releaseLocked() {
		oldest := q.list[0].change
		q.mu.Unlock()
		oldest.Await(context.Background())
		q.mu.Lock()
		// The wait has timed out, or the host is stopping.
		if oldest.Status() == replication.Pending {
			q.reportLost(q.list)
			q.list = nil
		}
	}
	q.list = nil
	q.waits.Store(false)
}

// reportLost disconnects the subscribers of notifications whose changes may or may not have survived.
func (q *notificationQueue) reportLost(lost []notification) {
	if len(lost) == 0 {
		return
	}
	channels := map[string]bool{}
	for _, n := range lost {
		channels[n.channel] = true
	}
	q.server.disconnectIf("a failover", func(name string) bool {
		matches := func(n notification) bool { return command.MatchGlob(name, n.channel) }
		return channels[name] || (strings.ContainsAny(name, `*?[\`) && slices.ContainsFunc(lost, matches))
	})
	if slices.ContainsFunc(lost, func(n notification) bool { return n.lights }) {
		q.server.config.Bus.NotifyLoss()
	}
}

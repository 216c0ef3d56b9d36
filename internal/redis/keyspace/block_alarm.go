// SPDX-License-Identifier: Apache-2.0

package keyspace

import "time"

// An alarm retries the reads blocked on a key when one of them becomes due without a write, as
// XREADGROUP CLAIM does once a pending entry has been idle long enough.
type alarm struct {
	timer *time.Timer
	at    int64 // in ms on the region's clock
}

// setAlarm makes sure that the reads of a queue are tried again no later than at.
func (ws *waiterRegistry) setAlarm(q *waiterQueue, now, at int64) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if q.alarm != nil && q.alarm.at <= at {
		return
	}
	q.stopAlarm()
	a := &alarm{at: at}
	q.alarm = a
	a.timer = time.AfterFunc(DelayUntil(now, at), func() {
		ws.mu.Lock()
		if q.alarm == a {
			q.alarm = nil
		}
		ws.markWrittenLocked(q)
		ws.mu.Unlock()
		ws.wakeIfDue()
	})
}

func (q *waiterQueue) stopAlarm() {
	if q.alarm != nil {
		q.alarm.timer.Stop()
		q.alarm = nil
	}
}

// DelayUntil returns how long to wait before a read that is due at the given time is tried again.
// The delay is at most a second, because the region's clock may jump.
func DelayUntil(now, at int64) time.Duration {
	return time.Duration(min(at-now, 1000)) * time.Millisecond
}

// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"math"
	"net"
	"time"
)

// An Alarm calls a function when an answer on a connection is late, and costs no wake-up if it is cleared in time. A
// timer of Go wakes a thread when it is set, and others when it would have fired. One goroutine at a time uses it.
type Alarm interface {
	// Set replaces the time of the next call, which must be in the future. A call may still follow Clear or Close.
	Set(after time.Duration)
	Clear()
	Close()
}

// NewAlarm returns one that is not set. A connection that is no socket may run in virtual time, and gets a timer of Go.
func NewAlarm(conn net.Conn, ring func()) Alarm {
	if a := newKernelAlarm(conn, ring); a != nil {
		return a
	}
	return timerAlarm{time.AfterFunc(math.MaxInt64, ring)}
}

type timerAlarm struct{ timer *time.Timer }

func (a timerAlarm) Set(after time.Duration) { a.timer.Reset(after) }
func (a timerAlarm) Clear()                  { a.timer.Stop() }
func (a timerAlarm) Close()                  { a.timer.Stop() }

// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"math"
	"net"
	"time"
)

// An Alarm calls a function when a reply on a connection is late. It wakes no thread if it is
// cleared in time, whereas a Go timer wakes a thread when it is set, and more threads when it would
// have fired. Only one goroutine may use an Alarm at a time.
type Alarm interface {
	// Set schedules the call after a positive delay, replacing any earlier schedule. A call may
	// still happen after Clear or Close.
	Set(after time.Duration)
	Clear()
	Close()
}

// NewAlarm returns an unset Alarm that calls ring. If conn is not a real socket, it may be running
// in virtual time, so the Alarm uses a Go timer.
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

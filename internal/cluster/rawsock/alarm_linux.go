// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// A kernelAlarm is an Alarm based on a timerfd. A goroutine waits for the timerfd in Go's poller.
type kernelAlarm struct {
	fd   int
	file *os.File // owns fd
}

// newKernelAlarm returns an unset kernelAlarm, or nil if conn is not a socket or the process is out
// of descriptors.
func newKernelAlarm(conn net.Conn, ring func()) Alarm {
	if descriptorOf(conn) == nil {
		return nil
	}
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil
	}
	a := &kernelAlarm{fd, os.NewFile(uintptr(fd), "alarm")}
	raw, _ := a.file.SyscallConn() // it fails only for a nil file
	go func() {
		in, expirations := newVectored(raw, &readVectors), make([]byte, 8)
		for {
			if _, err := in.Read(expirations); err != nil {
				return
			}
			ring()
		}
	}()
	return a
}

// Set arms the timerfd. The error is ignored, because the system call cannot fail for a valid time.
func (a *kernelAlarm) Set(after time.Duration) {
	unix.TimerfdSettime(a.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(after))}, nil)
}

func (a *kernelAlarm) Clear() { a.Set(0) }
func (a *kernelAlarm) Close() { a.file.Close() }

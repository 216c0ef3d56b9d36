// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"runtime/pprof"
	"strconv"
	"strings"
	"time"
)

// The questions that count single puts and gets, and those that only Lateral answers; see protocol.go.

// burst makes its values before it takes the time.
func (d *driver) burst(run string, puts, keys, size int) (string, error) {
	names, values := keyNames(keys), make([]string, puts)
	for i := range values {
		values[i] = padded(run+":"+strconv.Itoa(i), size)
	}
	began := time.Now()
	for i, value := range values {
		if err := d.m.put(names[i%keys], value); err != nil {
			return "", err
		}
	}
	return fmt.Sprint(time.Since(began).Nanoseconds()), nil
}

// arrivals counts the changes of peers since the last reset, by whatever path they came.
func (d *driver) arrivals() uint64 {
	s := d.node.regionStatus().Stats
	return s.Received + s.Stale + s.SyncIn - d.arrivedBefore
}

// arrived looks every 2 ms: Lateral has no hook, and a status is not free.
func (d *driver) arrived(want uint64, quiet, most time.Duration) string {
	began := time.Now()
	last, count := began, d.arrivals()
	for count < want && time.Since(last) < quiet && time.Since(began) < most {
		time.Sleep(2 * time.Millisecond)
		if n := d.arrivals(); n != count {
			count, last = n, time.Now()
		}
	}
	return fmt.Sprint(count, time.Since(last).Nanoseconds())
}

func (d *driver) one(key string) (string, error) {
	began := time.Now()
	_, found, err := d.m.get(key)
	return fmt.Sprint(time.Since(began).Nanoseconds(), bit(found)), err
}

func bit(b bool) int {
	if b {
		return 1
	}
	return 0
}

func (d *driver) answerOfNode(q []string) (string, error) {
	switch q[0] {
	case "digest":
		pprof.StopCPUProfile()
		s := d.node.regionStatus()
		return fmt.Sprint(s.Digest, " ", s.Elements), nil
	case "filled":
		err := d.node.WaitReady(background)
		s := d.node.regionStatus()
		return fmt.Sprint(s.Elements, s.Stats.SyncIn, s.Stats.SyncBytesIn, s.Stats.SyncOut, s.Stats.SyncBytesOut), err
	case "await":
		for ; ; time.Sleep(time.Millisecond) {
			if _, found, err := d.m.get(q[1]); found || err != nil {
				return "ok", err
			}
		}
	case "profile":
		return "ok", profileCPU(strings.Join(q[1:], " "))
	}
	return "", fmt.Errorf("unknown question %q", q[0])
}

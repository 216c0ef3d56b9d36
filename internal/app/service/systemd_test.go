// SPDX-License-Identifier: Apache-2.0

package service

import (
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A manager fakes both systemd and the service that a notifier inspects.
type manager struct {
	t      *testing.T
	notify func(lifecycleEvent)

	mu    sync.Mutex
	is    serviceCondition
	hangs chan struct{} // if not nil, inspect blocks until it is closed
	got   []string
}

func withManager(t *testing.T, is serviceCondition, test func(m *manager)) {
	synctest.Test(t, func(t *testing.T) {
		m := &manager{t: t, is: is}
		n := &notifier{log: slog.New(slog.DiscardHandler), watchdog: time.Minute, inspect: m.inspect, send: func(state string) error {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.got = append(m.got, strings.Split(state, "\n")...)
			return nil
		}}
		var end func()
		m.notify, end = n.start()
		defer end()
		test(m)
	})
}

func (m *manager) inspect() serviceCondition {
	m.mu.Lock()
	is, hangs := m.is, m.hangs
	m.mu.Unlock()
	if hangs != nil {
		<-hangs
	}
	return is
}

func (m *manager) set(is serviceCondition) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.is = is
}

// expect waits two seconds, and checks the distinct notifications sent since the last call.
func (m *manager) expect(want ...string) {
	m.t.Helper()
	time.Sleep(2*time.Second + time.Millisecond)
	m.mu.Lock()
	defer m.mu.Unlock()
	got := slices.DeleteFunc(m.got, func(s string) bool { return strings.HasPrefix(s, "MONOTONIC_USEC=") })
	m.got = nil
	slices.Sort(got)
	slices.Sort(want)
	if got = slices.Compact(got); !slices.Equal(got, want) {
		m.t.Errorf("systemd was told %q, want %q", got, want)
	}
}

const (
	extend    = "EXTEND_TIMEOUT_USEC=60000000"
	keepAlive = "WATCHDOG=1"
)

func TestSystemdFromStartToStop(t *testing.T) {
	withManager(t, serviceCondition{unready: "loading\nREADY=1"}, func(m *manager) {
		m.expect("STATUS=not ready: loading READY=1", extend, keepAlive)
		m.set(serviceCondition{unready: "loading", progress: 1})
		m.expect("STATUS=not ready: loading", extend, keepAlive)
		m.notify(reloadBegins)
		m.notify(reloadEnds)
		m.expect(extend, keepAlive)
		m.set(serviceCondition{progress: 2})
		m.expect("READY=1", "STATUS=ready", keepAlive)
		m.set(serviceCondition{progress: 3}) // progress after startup, such as syncing a peer
		m.expect(keepAlive)
		m.notify(stopBegins)
		m.expect("STOPPING=1", "STATUS=stopping", keepAlive)
		m.set(serviceCondition{progress: 4})
		m.expect(extend, keepAlive)
		m.expect(keepAlive)
	})
}

func TestReloadEndsWhenReady(t *testing.T) {
	withManager(t, serviceCondition{}, func(m *manager) {
		m.expect("READY=1", "STATUS=ready", keepAlive)
		m.notify(reloadBegins)
		m.expect("RELOADING=1", keepAlive)
		m.set(serviceCondition{unready: "left out"})
		m.notify(reloadEnds)
		m.expect("STATUS=not ready: left out", keepAlive)
		m.set(serviceCondition{})
		m.expect("READY=1", "STATUS=ready", keepAlive)
	})
}

func TestWaitForOtherNodesDoesNotTimeOut(t *testing.T) {
	withManager(t, serviceCondition{unready: "1 of 2"}, func(m *manager) {
		m.expect("STATUS=not ready: 1 of 2", extend, keepAlive)
		m.expect(extend, keepAlive)
	})
}

func TestHangingServiceSendsNoKeepAlive(t *testing.T) {
	withManager(t, serviceCondition{}, func(m *manager) {
		m.expect("READY=1", "STATUS=ready", keepAlive)
		hangs := make(chan struct{})
		defer close(hangs)
		m.mu.Lock()
		m.hangs = hangs
		m.mu.Unlock()
		m.expect()
		for range 100 {
			m.notify(reloadEnds) // does not block
		}
	})
}

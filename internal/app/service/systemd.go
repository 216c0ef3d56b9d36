// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"lateral/internal/app/node"
)

const (
	// readyPoll is how often readiness is checked while systemd waits for it.
	readyPoll = 20 * time.Millisecond
	// timeoutExtension is how much longer systemd is asked to wait for further progress.
	timeoutExtension = time.Minute
	// notifyFlushTime is how long the exit waits for the last notification to be sent.
	notifyFlushTime = time.Second
)

// A serviceCondition is the state of a service that is reported to systemd.
type serviceCondition struct {
	unready  string // why the service is not ready, or "" if it is
	progress uint64 // changes while regions are loaded, handed over, or saved at shutdown
}

// A lifecycleEvent is a reload or a shutdown that the service reports to its notifier.
type lifecycleEvent int

const (
	reloadBegins lifecycleEvent = iota
	reloadEnds
	stopBegins
)

// A notifier reports the service's state to systemd, using the protocol of sd_notify(3). It runs in
// its own goroutine, so that neither a hung node nor a full socket can delay the shutdown.
type notifier struct {
	log      *slog.Logger
	inspect  func() serviceCondition // blocks if the service hangs, which the watchdog then notices
	send     func(state string) error
	watchdog time.Duration // the unit's WatchdogSec=, or 0 if there is no watchdog
	events   chan lifecycleEvent

	// The fields below belong to the goroutine of run.
	started   bool // READY=1 was sent once
	awaited   bool // systemd is waiting for READY=1
	reloading bool
	stopping  bool
	status    string
	progress  uint64
	updated   time.Time // when the last update was sent
	failure   string    // the error of the last send, so that it is logged only once
}

// notifySystemd starts a notifier, if systemd has asked for notifications. It returns a function
// that reports an event without blocking, and a function that stops the notifier.
func (v *service) notifySystemd(inspect func() serviceCondition) (notify func(lifecycleEvent), end func()) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return func(lifecycleEvent) {}, func() {}
	}
	watchdog, _ := daemon.SdWatchdogEnabled(false) // 0 unless systemd has set a valid WATCHDOG_USEC
	n := &notifier{log: v.log, inspect: inspect, watchdog: watchdog, send: func(state string) error {
		_, err := daemon.SdNotify(false, state)
		return err
	}}
	return n.start()
}

func (v *service) condition() serviceCondition {
	st := v.probe()
	c := serviceCondition{unready: reasonsText(v.unreadyReasons(&st)), progress: node.OfNode(v.node).Progress()}
	if err := v.node.Ready(); err != nil {
		c.unready = cmp.Or(c.unready, err.Error())
	}
	return c
}

func (n *notifier) start() (notify func(lifecycleEvent), end func()) {
	n.events, n.awaited = make(chan lifecycleEvent, 64), true
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		n.run(ctx)
	}()
	notify = func(e lifecycleEvent) {
		select {
		case n.events <- e:
		// drop the event: the queue is full, so the notifier's goroutine must be stuck
		default:
		}
	}
	return notify, func() {
		cancel()
		select {
		case <-done:
		case <-time.After(notifyFlushTime):
		}
	}
}

// run sends notifications until ctx ends. The first keep-alive message arms systemd's watchdog
// whatever the state of the unit, so keep-alives continue during startup and shutdown.
func (n *notifier) run(ctx context.Context) {
	interval := stateInterval
	if n.watchdog > 0 {
		interval = min(interval, n.watchdog/2) // as sd_watchdog_enabled(3) recommends
	}
	for {
		n.update(n.inspect(), interval)
		pause := interval
		if n.awaited {
			pause = min(pause, readyPoll)
		}
		select {
		case <-time.After(pause):
		case e := <-n.events:
			n.handle(e)
		case <-ctx.Done():
			for len(n.events) > 0 {
				n.handle(<-n.events)
			}
			return
		}
	}
}

func (n *notifier) handle(e lifecycleEvent) {
	switch e {
	case reloadBegins:
		n.reloading = true
		if n.started { // during startup, systemd is still waiting for the first READY=1
			n.awaited = true
			n.notify(daemon.SdNotifyReloading, strings.TrimSpace(daemon.SdNotifyMonotonicUsec()))
		}
	case reloadEnds:
		n.reloading = false
	case stopBegins:
		n.stopping, n.awaited, n.status = true, false, "stopping"
		n.notify(daemon.SdNotifyStopping, "STATUS="+n.status)
	}
}

// update sends READY=1 as soon as the service is ready, and the other notifications once per
// interval.
func (n *notifier) update(c serviceCondition, interval time.Duration) {
	ready := n.awaited && !n.reloading && c.unready == ""
	if !ready && time.Since(n.updated) < interval-readyPoll {
		return
	}
	n.updated = time.Now()
	var states []string
	if ready {
		n.started, n.awaited = true, false
		states = append(states, daemon.SdNotifyReady)
	}
	if status := n.statusOf(c); status != n.status {
		n.status = status
		states = append(states, "STATUS="+status)
	}
	advances := c.progress != n.progress
	n.progress = c.progress
	// Extend systemd's timeout during startup, and while a reload or a shutdown makes progress. A
	// restart would not help a service that is waiting for other hosts or reading its files. A hung
	// service sends nothing, and so still times out.
	startGoesOn := n.awaited && (advances || !n.started)
	if startGoesOn || (n.stopping && advances) {
		states = append(states, fmt.Sprint("EXTEND_TIMEOUT_USEC=", timeoutExtension.Microseconds()))
	}
	if n.watchdog > 0 {
		states = append(states, daemon.SdNotifyWatchdog)
	}
	if len(states) > 0 {
		n.notify(states...)
	}
}

func (n *notifier) statusOf(c serviceCondition) string {
	const most = 1000 // systemd ignores a message of more than 4 KiB
	switch {
	case n.stopping:
		return "stopping"
	case c.unready == "":
		return "ready"
	}
	why := strings.Join(strings.Fields(c.unready), " ") // systemd would read a line break as the start of another assignment
	return "not ready: " + strings.ToValidUTF8(why[:min(len(why), most)], "")
}

func (n *notifier) notify(states ...string) {
	err := n.send(strings.Join(states, "\n"))
	if err == nil {
		n.failure = ""
	} else if err.Error() != n.failure {
		n.failure = err.Error()
		n.log.Warn("systemd cannot be notified", "state", states[0], "error", err)
	}
}

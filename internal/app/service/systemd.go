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
)

const (
	// readyPoll is how often readiness is checked while systemd waits for it.
	readyPoll = 20 * time.Millisecond
	// timeoutExtension is how long systemd is asked to wait for further progress.
	timeoutExtension = time.Minute
	// notifyFlushTime is how long the exit waits for the last notification to be sent.
	notifyFlushTime = time.Second
)

// A serviceCondition is what systemd needs to know of a service.
type serviceCondition struct {
	unready  string // why; "": it is ready
	progress uint64 // changes while regions are loaded, handed over, or written at the stop
}

// An lifecycleEvent is a change that the service itself makes.
type lifecycleEvent int

const (
	reloadBegins lifecycleEvent = iota
	reloadEnds
	stopBegins
)

// A notifier keeps systemd informed, by the protocol of sd_notify(3). It has a goroutine of its
// own, so that neither a hanging node nor a full socket holds up the stop.
type notifier struct {
	log      *slog.Logger
	inspect  func() serviceCondition // blocks if the service hangs, which the watchdog then notices
	send     func(state string) error
	watchdog time.Duration // WatchdogSec=; 0: none
	events   chan lifecycleEvent

	// Of run.
	started   bool // READY=1 was sent once
	awaited   bool // systemd waits for READY=1
	reloading bool
	stopping  bool
	status    string
	progress  uint64
	updated   time.Time // when the last update was sent
	failure   string    // of the last send
}

// notifySystemd starts a notifier, if systemd has asked for notifications. notify does not block.
func (v *service) notifySystemd(inspect func() serviceCondition) (notify func(lifecycleEvent), end func()) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return func(lifecycleEvent) {}, func() {}
	}
	watchdog, _ := daemon.SdWatchdogEnabled(false) // 0 if WATCHDOG_USEC is no number: systemd did not set it
	n := &notifier{log: v.log, inspect: inspect, watchdog: watchdog, send: func(state string) error {
		_, err := daemon.SdNotify(false, state)
		return err
	}}
	return n.start()
}

func (v *service) condition() serviceCondition {
	st := v.probe()
	c := serviceCondition{unready: reasonsText(v.unreadyReasons(&st)), progress: v.node.Progress()}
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
		default: // run hangs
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

// run sends notifications until ctx ends. The first keep-alive arms the watchdog in any state of the
// unit, so they go on through the start and the stop.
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
		if n.started { // otherwise the READY=1 of the start is still to come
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

// update sends READY=1 as soon as it is due, and everything else once in an interval.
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
	// A restart never helps a service that waits for other hosts or reads its files. One that hangs sends nothing.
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
	why := strings.Join(strings.Fields(c.unready), " ") // a line break would begin another assignment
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

// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/cli/loopback"
	"lateral/internal/app/console"
)

const (
	// portsTried bounds the search for the two Redis ports.
	portsTried = 100
	// downTime is how long killed nodes stay down before they are restarted automatically. It
	// applies only if standard input is closed, when the user cannot press Enter.
	downTime = 20 * time.Second
	// checkEvery is the time between two checks for nodes that were killed from outside.
	checkEvery = 200 * time.Millisecond
)

// liveDemo is the interactive part of the Open-Xchange demo, in which the user tries out the
// cluster.
type liveDemo struct {
	*demo
	groupware []*loopback.Proc // the groupware node of each host
	ports     []int            // Redis port of each groupware node
	enter     <-chan string    // input lines; nil after the end of the input
	down      []*loopback.Proc // the nodes that were last reported as down
	downSince time.Time
}

// newLive prepares the interactive part. It assigns a Redis port to each groupware node, so it must
// be called before the nodes start.
func newLive(d *demo, firstPort int) (*liveDemo, error) {
	l := &liveDemo{demo: d, groupware: []*loopback.Proc{d.Procs[0], d.Procs[2]}}
	var err error
	l.ports, err = assignPorts(l.groupware, firstPort)
	l.enter = readLines(d.s.In)
	return l, err
}

// assignPorts gives each of two nodes a port for Redis clients.
func assignPorts(nodes []*loopback.Proc, first int) ([]int, error) {
	ports := freePorts(first, len(nodes))
	if len(ports) < len(nodes) {
		return nil, &console.Problem{Saw: fmt.Sprintf("no two free ports for Redis clients from %d on", first), Do: "choose another --port"}
	}
	for i, p := range nodes {
		p.Args = append(p.Args, "--resp", redisAddr(ports[i]))
	}
	return ports, nil
}

func redisAddr(port int) string { return fmt.Sprint("127.0.0.1:", port) }

// freePorts returns up to n ports that are free on loopback, searching upward from the given port.
func freePorts(first, n int) (free []int) {
	for port := max(first, 1); port <= min(first+portsTried, math.MaxUint16) && len(free) < n; port++ {
		// Try to connect first. On BSD, listening on loopback succeeds even if a server listens on
		// all addresses, and would take that server's clients.
		if conn, err := net.DialTimeout("tcp", redisAddr(port), time.Second); err == nil {
			conn.Close()
			continue
		}
		if ln, err := net.Listen("tcp", redisAddr(port)); err == nil {
			ln.Close()
			free = append(free, port)
		}
	}
	return free
}

// readLines returns a channel that delivers the lines of a reader, and is closed at the end of the
// input. The reading goroutine cannot be interrupted, and may run until the program exits.
func readLines(in io.Reader) <-chan string {
	allowBackground()
	each := make(chan string)
	go func() {
		defer close(each)
		for scanner := bufio.NewScanner(in); scanner.Scan(); {
			each <- scanner.Text()
		}
	}()
	return each
}

// run generates traffic, and kills or restarts a host whenever the user presses Enter, until ctx is
// cancelled.
func (l *liveDemo) run(ctx context.Context) error {
	var users []func(context.Context)
	for i, p := range l.groupware {
		users = append(users, func(ctx context.Context) { runGroupware(ctx, p, l.Procs[2*i+1]) })
	}
	url, stop, err := showShop(ctx, l.groupware, l.ports, users...)
	if err != nil {
		return err
	}
	defer stop()
	l.dropInput()
	l.printThingsToTry(l.ports, "mesh", url)
	l.offerKill()
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for err == nil {
		select {
		case <-ctx.Done():
			l.say("\nending the nodes\n")
			return nil
		case _, open := <-l.enter:
			if open {
				err = l.toggle(ctx)
			} else {
				l.enter = nil
			}
		case <-tick.C:
			err = l.check(ctx)
		}
	}
	return err
}

// dropInput discards a line that was typed before the prompt appeared, and detects the end of the
// input.
func (l *liveDemo) dropInput() {
	select {
	case _, open := <-l.enter:
		if !open {
			l.enter = nil
		}
	default:
	}
}

// victims returns the nodes of the second host, which Enter kills.
func (l *liveDemo) victims() []*loopback.Proc { return l.Procs[2:] }

func (l *liveDemo) offerKill() {
	command := "kill -9"
	for _, p := range l.victims() {
		command += fmt.Sprint(" ", p.Cmd.Process.Pid)
	}
	if l.enter == nil {
		l.say("To kill host %s: %s\n", l.Hosts[1].Name, command)
		return
	}
	l.say("Press Enter to kill host %s (%s).\n", l.Hosts[1].Name, command)
}

func (l *liveDemo) stopped() []*loopback.Proc {
	return slices.DeleteFunc(slices.Clone(l.Procs), (*loopback.Proc).Running)
}

// toggle restarts the nodes that are down, or kills the second host if all nodes are running.
func (l *liveDemo) toggle(ctx context.Context) error {
	if len(l.stopped()) > 0 {
		return l.restart(ctx)
	}
	for _, p := range l.victims() {
		p.Kill()
	}
	return l.check(ctx)
}

// check reports nodes that have exited. If standard input is closed, it also restarts them after
// downTime.
func (l *liveDemo) check(ctx context.Context) error {
	if down := l.stopped(); !slices.Equal(down, l.down) {
		l.down, l.downSince = down, time.Now()
		l.reportDown()
	}
	if len(l.down) > 0 && l.enter == nil && time.Since(l.downSince) >= downTime {
		return l.restart(ctx)
	}
	return nil
}

func (l *liveDemo) reportDown() {
	var names []string
	for _, p := range l.down {
		names = append(names, p.Name())
	}
	l.say("%s down: %s; %d of %d nodes run\n", l.mark(false), strings.Join(names, ", "), len(l.Procs)-len(names), len(l.Procs))
	if i := slices.IndexFunc(l.groupware, (*loopback.Proc).Running); i >= 0 {
		l.say("  %s has every key, and takes writes: redis-cli -p %d SET meanwhile yes\n", l.Hosts[i].Name, l.ports[i])
	}
	if l.enter == nil {
		l.say("The restart follows in %s.\n", downTime)
		return
	}
	l.say("Press Enter to restart.\n")
}

// restart starts the nodes that are down, and waits until they have the data of their peers.
func (l *liveDemo) restart(ctx context.Context) error {
	for _, p := range l.stopped() {
		if err := p.Start(); err != nil {
			return err
		}
	}
	l.down = nil
	r, took, ok := l.awaitReady(ctx)
	switch {
	case ctx.Err() != nil:
		return nil
	case !ok:
		l.say("%s after %s: %s%s\n", l.mark(false), loopback.FormatDuration(took), r.Summary(), l.describeExited())
		return nil
	}
	l.say("%s back after %s: %d of %d links, %d nodes; redis-cli -p %d GET meanwhile\n",
		l.mark(true), took.Round(time.Millisecond), r.Present, r.Expected, r.Nodes, l.ports[1])
	l.dropInput()
	l.offerKill()
	return nil
}

// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"lateral/internal/app/cli/loopback"
	"lateral/internal/ops/health"
	"lateral/internal/transfer/respclient"
)

// A redisPair is the demo of two hosts that act as one Redis server. Its methods identify a host by
// its index in Procs.
type redisPair struct {
	*demo
	ports   []int    // for Redis clients
	primary int      // the host that last reported being the primary
	warned  []string // the IDs of the warnings that have been printed
}

// preparePair returns the scenario of lateral demo --redis.
func (d *demo) preparePair(firstPort int) (scenario, error) {
	ports, err := assignPorts(d.Procs, firstPort)
	if err != nil {
		return scenario{}, err
	}
	for _, node := range d.Procs {
		node.Args = append(node.Args, "--maxmemory", "256M")
	}
	p := &redisPair{demo: d, ports: ports}
	d.say("Two hosts on loopback, %s and %s, that act as one Redis, with encrypted links and data files:\n\n", p.name(0), p.name(1))
	steps := []func(context.Context) step{
		timed("the hosts link", p.restoreAndWait),
		timed("a key is read on the other host", p.checkSharedKey),
	}
	if !d.once {
		return scenario{steps, p.run}, nil
	}
	// With --once the user cannot cause the faults, so they become further steps.
	return scenario{steps: append(steps,
		timed("the primary is killed", p.failOver),
		timed("it returns", p.catchUp("killed")),
		timed("the cable is pulled", p.pullCable),
		timed("it is plugged in", p.catchUp("cut")),
	)}, nil
}

// An action is the body of a step. It returns a description of what it observed.
type action func(context.Context) (saw string, err error)

// timed turns an action into a step that reports how long the action took.
func timed(name string, act action) func(context.Context) step {
	return func(ctx context.Context) step {
		began := time.Now()
		saw, err := act(ctx)
		took := time.Since(began)
		if err != nil {
			return failed(name, "after %s: %v", loopback.FormatDuration(took), err)
		}
		return step{name, true, took.Seconds(), saw + ", after " + loopback.FormatDuration(took)}
	}
}

func (p *redisPair) name(host int) string { return p.Hosts[host].Name }

// status returns the cluster status as a host sees it, and that host's own entry. It updates
// p.primary if the host is the primary.
func (p *redisPair) status(ctx context.Context, host int) (health.Status, health.Host, error) {
	ctx, cancel := context.WithTimeout(ctx, loopback.ReachTimeout)
	defer cancel()
	client := p.Procs[host].Client()
	defer client.Close()
	st, err := client.Cluster(ctx)
	i := slices.IndexFunc(st.Hosts, func(h health.Host) bool { return h.Self })
	if i < 0 {
		return st, health.Host{}, err
	}
	if st.Hosts[i].Role == "primary" {
		p.primary = host
	}
	return st, st.Hosts[i], err
}

// restore plugs the cable in, and starts the hosts that are not running.
func (p *redisPair) restore() error {
	p.Cable.Plug()
	for _, node := range p.Procs {
		if node.Running() {
			continue
		}
		if err := node.Start(); err != nil {
			return err
		}
	}
	return nil
}

// restoreAndWait plugs the cable in, starts the hosts that are down, and waits until both hosts are
// ready.
func (p *redisPair) restoreAndWait(ctx context.Context) (string, error) {
	err := p.restore()
	if err != nil {
		return "", err
	}
	loopback.PollUntil(ctx, loopback.FormTimeout, 50*time.Millisecond, func() bool {
		err = errors.Join(p.checkReady(ctx, 0), p.checkReady(ctx, 1))
		return err == nil || p.describeExited() != ""
	})
	return p.name(p.primary) + " is the primary", err
}

// checkReady returns an error unless the given host reports both hosts as ready.
func (p *redisPair) checkReady(ctx context.Context, host int) error {
	st, _, err := p.status(ctx, host)
	if err != nil {
		return err
	}
	unready := func(h health.Host) bool { return h.State != "ready" }
	if len(st.Hosts) != len(p.Hosts) || slices.ContainsFunc(st.Hosts, unready) {
		return fmt.Errorf("%s: %s", p.name(host), st.Summary)
	}
	return nil
}

// expect sends one request to a host, and checks the reply.
func (p *redisPair) expect(ctx context.Context, host int, want string, request ...string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", redisAddr(p.ports[host]))
	if err != nil {
		return err
	}
	c := respclient.New(conn, loopback.FormTimeout)
	defer c.Close()
	defer context.AfterFunc(ctx, c.Close)()
	reply, err := c.Do(request...)
	if err == nil && reply.Text != want {
		return fmt.Errorf("%s answers %v with %q, not %q", p.name(host), request, reply.Text, want)
	}
	return err
}

const sharedKey = "session:4711"

func (p *redisPair) checkSharedKey(ctx context.Context) (string, error) {
	err := errors.Join(p.expect(ctx, 0, "OK", "SET", sharedKey, "anna"), p.expect(ctx, 1, "anna", "GET", sharedKey))
	return p.name(1) + " has " + sharedKey, err
}

func (p *redisPair) failOver(ctx context.Context) (string, error) {
	p.Procs[p.primary].Kill()
	other := 1 - p.primary
	err := errors.Join(p.expect(ctx, other, "OK", "SET", "meanwhile", "killed"), p.expect(ctx, other, "anna", "GET", sharedKey))
	return p.name(other) + " has the key and takes writes", err
}

func (p *redisPair) pullCable(ctx context.Context) (string, error) {
	p.Cable.Pull()
	if err := p.expect(ctx, p.primary, "OK", "SET", "meanwhile", "cut"); err != nil {
		return "", err
	}
	other := 1 - p.primary
	_, waits := loopback.PollUntil(ctx, loopback.FormTimeout, 50*time.Millisecond, func() bool {
		_, own, err := p.status(ctx, other)
		return err == nil && own.State != "ready"
	})
	if !waits {
		return "", fmt.Errorf("%s is ready without the last write", p.name(other))
	}
	return p.name(p.primary) + " takes writes, and " + p.name(other) + " waits", nil
}

// catchUp returns an action that ends the fault, and checks that both hosts have the value that was
// written during the fault.
func (p *redisPair) catchUp(value string) action {
	return func(ctx context.Context) (string, error) {
		if _, err := p.restoreAndWait(ctx); err != nil {
			return "", err
		}
		err := errors.Join(p.expect(ctx, 0, value, "GET", "meanwhile"), p.expect(ctx, 1, value, "GET", "meanwhile"))
		return "both hosts have what was written meanwhile", err
	}
}

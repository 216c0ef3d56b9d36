// SPDX-License-Identifier: Apache-2.0

//go:build linux

package acceptance

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/cache"
	"lateral/internal/testutil/lab"
)

// defaultsCCF maps and describes no Redis database. Its region only makes the service join a mesh.
const defaultsCCF = "jcs.region.Other.cacheattributes.Mode=replicate\n"

// An orderedCluster has a service on each host, with default databases on 127.0.0.1:6379.
type orderedCluster struct {
	*lab.Lab
	t     *testing.T
	units []*unit // that have been started
}

// newOrderedCluster starts the services of the first hosts.
func newOrderedCluster(t *testing.T, hosts, started int) *orderedCluster {
	c := &orderedCluster{t: t, Lab: lab.New(t, lab.Options{Hosts: hosts, Route: netip.MustParsePrefix("224.0.0.0/4")})}
	for range started {
		c.addUnit().start()
	}
	for _, u := range c.units {
		u.awaitReady()
	}
	c.awaitPrimary()
	return c
}

// addUnit prepares the service of the next host.
func (c *orderedCluster) addUnit() *unit {
	u := newUnit(c.t, c.Hosts[len(c.units)])
	u.flags = []string{"--resp", "127.0.0.1:6379"}
	if err := os.WriteFile(u.path("cache.ccf"), []byte(defaultsCCF), 0o644); err != nil {
		c.t.Fatal(err)
	}
	c.units = append(c.units, u)
	return u
}

// awaitPrimary waits until all services are linked and ready, and name the same primary.
func (c *orderedCluster) awaitPrimary() (primary *unit) {
	c.t.Helper()
	for _, u := range c.units {
		u.Run(binary, "mesh", "--wait", "1m", "--nodes", fmt.Sprint(len(c.units)), "--runtime-dir", u.path("run"))
		u.Run(binary, "ready", "--wait", "1m", "--runtime-dir", u.path("run"))
	}
	lab.Eventually(c.t, lab.Patience, func() error {
		var hosts []string
		for _, u := range c.units {
			host, _, _ := strings.Cut(u.order().Primary, "/")
			hosts = append(hosts, host)
		}
		i := slices.IndexFunc(c.units, func(u *unit) bool { return u.Name == hosts[0] })
		if i < 0 || len(slices.Compact(slices.Clone(hosts))) > 1 {
			return fmt.Errorf("the services name these primaries: %q", hosts)
		}
		primary = c.units[i]
		return nil
	})
	return primary
}

// after returns the unit of the next host, in a ring.
func (c *orderedCluster) after(u *unit) *unit {
	return c.units[(slices.Index(c.units, u)+1)%len(c.units)]
}

func (u *unit) order() cache.OrderStatus {
	u.t.Helper()
	var all []cache.Status
	out := u.Run(binary, "stats", "--json", "--runtime-dir", u.path("run"))
	if err := json.Unmarshal([]byte(out), &all); err != nil {
		u.t.Fatalf("stats --json: %v\n%s", err, out)
	}
	if all[0].Order == nil {
		u.t.Fatalf("%s has no ordered region", u.Name)
	}
	return *all[0].Order
}

// client returns a client of database 0 that repeats nothing.
func (u *unit) client() *redis.Client {
	return redis.NewClient(&redis.Options{
		Network: "unix", Addr: u.path("resp"), MaxRetries: -1, DialerRetries: 1, ReadTimeout: lab.Patience})
}

func (u *unit) terminate() {
	u.t.Helper()
	u.proc.Signal(syscall.SIGTERM)
	if err := u.proc.Wait(lab.Patience); err != nil {
		u.t.Fatalf("%s ends with %v", u.Name, err)
	}
}

// A fault happens to one host. Until it has ended, only the clients of that host may see errors.
type fault struct {
	name       string
	ofPrimary  bool
	begin, end func(*unit)
}

func startAgain(u *unit) {
	u.start()
	u.awaitReady()
}

// pauseTime is long enough for the others to go on without a host.
const pauseTime = 5 * time.Second

func (c *orderedCluster) faults(r *race) (all []fault) {
	var paused time.Time
	pause := func(u *unit) {
		late := r.connectLate(u)
		r.betweenPushes(u.proc.Stop)
		paused = time.Now()
		r.awaitProgress(u)
		late.send()
	}
	resume := func(u *unit) {
		time.Sleep(pauseTime - time.Since(paused))
		u.proc.Cont()
	}
	kill := func(u *unit) { u.proc.Kill() }
	slowDown := func(u *unit) { u.Wire(lab.Wire{Delay: 20 * time.Millisecond}) }
	// The survivors then have different parts of a primary's log.
	killBesideSlowHost := func(u *unit) {
		slowDown(c.after(u))
		r.awaitProgress(nil)
		kill(u)
	}
	// No peer learns that the process has ended.
	powerOff := func(u *unit) {
		u.proc.Stop()
		u.CableOut()
		kill(u)
	}
	healAndStart := func(u *unit) {
		c.Heal()
		startAgain(u)
	}
	for _, f := range []fault{
		{name: "clean stop", begin: (*unit).terminate, end: startAgain},
		{name: "kill", begin: kill, end: startAgain},
		{name: "slow link", begin: slowDown, end: func(*unit) { c.Heal() }},
		{name: "kill beside a slow host", begin: killBesideSlowHost, end: healAndStart},
		{name: "power failure", begin: powerOff, end: healAndStart},
		{name: "pause", begin: pause, end: resume},
	} {
		all = append(all,
			fault{name: "primary: " + f.name, ofPrimary: true, begin: f.begin, end: f.end},
			fault{name: "follower: " + f.name, begin: f.begin, end: f.end})
	}
	return all
}

// TestOneOrder has clients on every host race for the same keys, while one host after the other fails.
func TestOneOrder(t *testing.T) {
	for _, hosts := range []int{2, 3, 5} {
		t.Run(fmt.Sprint(hosts, " hosts"), func(t *testing.T) {
			c := newOrderedCluster(t, hosts, hosts-1)
			r := newRace(t)
			defer r.stop()
			for _, u := range c.units {
				r.addClients(u)
			}
			r.awaitProgress(nil)
			join := func(u *unit) {
				r.addClients(u)
				u.start()
			}
			primary := c.undergo(r, c.addUnit(), fault{name: "join", begin: join, end: (*unit).awaitReady})
			for _, f := range slices.Repeat(c.faults(r), cmp.Or(*restartRounds, 1)) {
				if f.ofPrimary {
					primary = c.undergo(r, primary, f)
				} else {
					primary = c.undergo(r, c.after(primary), f)
				}
			}
			r.stop()
			r.history.check(t)
			for _, u := range c.units {
				u.Run(binary, "verify", "--runtime-dir", u.path("run"))
			}
		})
	}
}

// undergo lets a fault begin and end while the clients work, and returns the primary afterwards.
func (c *orderedCluster) undergo(r *race, u *unit, f fault) *unit {
	c.t.Helper()
	c.t.Logf("%s: %s, %s", time.Now().UTC().Format("15:04:05.000"), f.name, u.Name)
	u.epoch.Add(1)
	r.rush()
	f.begin(u)
	r.awaitProgress(u)
	f.end(u)
	primary := c.awaitPrimary()
	u.epoch.Add(1)
	r.awaitProgress(nil)
	write, read := r.takeSlowest()
	c.t.Logf("%s: on other hosts the slowest write took %v, the slowest read %v", f.name, write, read)
	return primary
}

// TestPausedPrimaryDoesNotAnswer pauses the primary with a write that it has run and could not send. When it
// wakes, it reaches only the host that follows its successor.
func TestPausedPrimaryDoesNotAnswer(t *testing.T) {
	c := newOrderedCluster(t, 3, 3)
	old := c.awaitPrimary()
	client := old.client()
	defer client.Close()
	old.CableOut()
	result := make(chan error, 1)
	go func() { result <- client.Incr(t.Context(), "tickets").Err() }()
	lab.Eventually(t, lab.Patience, func() error { return client.Get(t.Context(), "tickets").Err() })
	old.proc.Stop()

	successor := c.after(old)
	other := successor.client()
	defer other.Close()
	if ticket, err := other.Incr(t.Context(), "tickets").Result(); ticket != 1 {
		t.Fatalf("the others begin with ticket %d: %v", ticket, err)
	}
	if !successor.order().IsPrimary {
		successor = c.after(successor)
	}
	c.Partition(old.Host, successor.Host)
	old.CableIn()
	old.proc.Cont()
	if err := <-result; err == nil || !mayHaveRun(err) {
		t.Fatalf("the paused primary has given out ticket 1 too: %v", err)
	}
}

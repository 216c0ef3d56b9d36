// SPDX-License-Identifier: Apache-2.0

//go:build linux

package acceptance

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/lab"
)

var restartRounds = flag.Int("rounds", 0,
	"how many restarts TestRestartsInTurn makes (default: 4), how often TestOneOrder has each fault (default: 1), "+
		"and the rounds of TestKillOfAll (default: 3, or 100 with LATERAL_EXHAUSTIVE)")

// The databases of restartsCCF.
const (
	ackedDB = iota
	plainDB
	exactDB
)

const restartsCCF = `jcs.region.Sessions.cacheattributes.Mode=replicate
jcs.region.Sessions.cacheattributes.MaxObjects=1000000
jcs.region.Sessions.cacheattributes.RespMap=0
jcs.region.Sessions.cacheattributes.Acks=linked
jcs.region.Plain.cacheattributes.Mode=replicate
jcs.region.Plain.cacheattributes.MaxObjects=1000000
jcs.region.Plain.cacheattributes.RespMap=1
jcs.region.Jobs.cacheattributes.Mode=exact
jcs.region.Jobs.cacheattributes.RespMap=2
`

// firstSessions are written before the first restart, half of them to each replicated region.
const firstSessions = 100_000

// TestRestartsInTurn restarts one host after the other as a configuration tool does: it waits for
// systemd's READY=1 and for nothing else. The application of every host keeps working meanwhile.
func TestRestartsInTurn(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		t.Run(fmt.Sprint(hosts, " hosts"), func(t *testing.T) {
			units := startUnits(t, hosts)
			fillSessions(t, units[0])
			ctx, stop := context.WithCancel(t.Context())
			var running sync.WaitGroup
			defer running.Wait()
			defer stop()
			var apps []*application
			for _, u := range units {
				a := &application{t: t, unit: u}
				apps = append(apps, a)
				running.Go(func() { a.run(ctx) })
			}
			for round := range cmp.Or(*restartRounds, 4) {
				units[round%hosts].restart()
				if t.Failed() {
					return
				}
			}
			stop()
			running.Wait()
			for _, u := range units {
				lab.Eventually(t, lab.Patience, func() error { return holdsAll(t.Context(), u, apps) })
			}
			for _, a := range apps {
				t.Logf("%s: %d rounds of all commands, %d interrupted by its own restarts; the slowest other took %v", a.unit.Name, a.rounds, a.interrupted, a.slowest)
				if a.rounds == 0 {
					t.Errorf("the application on %s did no work", a.unit.Name)
				}
			}
		})
	}
}

// A unit is the service of a host, with the socket on which it notifies systemd.
type unit struct {
	*lab.Host
	t       *testing.T
	proc    *lab.Proc
	sockets map[string]*os.File // that systemd holds for it, by name
	flags   []string            // of lateral run, beyond those that all have
	ready   chan struct{}
	epoch   atomic.Int64 // odd from SIGTERM to the next READY=1
}

func newUnit(t *testing.T, h *lab.Host) *unit {
	u := &unit{Host: h, t: t, ready: make(chan struct{}, 1)}
	if err := os.WriteFile(u.path("cache.ccf"), []byte(restartsCCF), 0o644); err != nil {
		t.Fatal(err)
	}
	u.listen()
	return u
}

func startUnits(t *testing.T, hosts int) (units []*unit) {
	for _, h := range lab.New(t, lab.Options{Hosts: hosts, Route: netip.MustParsePrefix("224.0.0.0/4")}).Hosts {
		h.Run("tc", "qdisc", "replace", "dev", "eth0", "root", "tbf", "rate", "100mbit", "burst", "256k", "latency", "20ms")
		units = append(units, newUnit(t, h))
	}
	for _, u := range units {
		u.start()
	}
	for _, u := range units {
		u.awaitReady()
		u.Run(binary, "mesh", "--wait", "1m", "--nodes", fmt.Sprint(hosts), "--runtime-dir", u.path("run"))
	}
	return units
}

func (u *unit) path(name string) string { return filepath.Join(u.Dir, name) }

func (u *unit) listen() {
	conn, err := net.ListenPacket("unixgram", u.path("notify"))
	if err != nil {
		u.t.Fatal(err)
	}
	u.t.Cleanup(func() { conn.Close() })
	go func() {
		buf := make([]byte, 4096)
		for {
			n, _, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			if slices.Contains(strings.Split(string(buf[:n]), "\n"), "READY=1") {
				u.ready <- struct{}{}
			}
		}
	}()
}

func (u *unit) start() {
	cmd := exec.Command("sh", "-c", `LISTEN_PID=$$ exec "$@"`, "sh", binary, "run", "--service", "web", "--config", u.path("cache.ccf"),
		"--runtime-dir", u.path("run"), "--state-dir", u.path("state"), "--resp", u.path("resp"))
	cmd.Args = append(cmd.Args, u.flags...)
	var names []string
	for name, socket := range u.sockets {
		names, cmd.ExtraFiles = append(names, name), append(cmd.ExtraFiles, socket)
	}
	cmd.Env = append(os.Environ(), "NOTIFY_SOCKET="+u.path("notify"), fmt.Sprint("LISTEN_FDS=", len(names)), "LISTEN_FDNAMES="+strings.Join(names, ":"))
	var err error
	if u.proc, err = u.StartCmd(cmd); err != nil {
		u.t.Fatal(err)
	}
}

func (u *unit) awaitReady() {
	select {
	case <-u.ready:
	case <-time.After(lab.Patience):
		u.t.Fatalf("%s has not told systemd READY=1", u.Name)
	}
}

func (u *unit) restart() {
	began := time.Now()
	u.epoch.Add(1)
	u.proc.Signal(syscall.SIGTERM)
	if err := u.proc.Wait(lab.Patience); err != nil {
		u.t.Fatalf("%s ends with %v", u.Name, err)
	}
	stopped := time.Now()
	u.start()
	u.awaitReady()
	u.epoch.Add(1)
	u.t.Logf("%s: stopped in %v, ready after %v more", u.Name, stopped.Sub(began).Round(time.Millisecond), time.Since(stopped).Round(time.Millisecond))
}

// databases has a client for each database of a service. They repeat nothing.
type databases [3]*redis.Client

func (u *unit) connect() (dbs databases) {
	for i := range dbs {
		dbs[i] = redis.NewClient(&redis.Options{Network: "unix", Addr: u.path("resp"), DB: i, MaxRetries: -1, DialerRetries: 1, ReadTimeout: lab.Patience})
	}
	return dbs
}

func (dbs databases) close() {
	for _, db := range dbs {
		db.Close()
	}
}

func sessionKey(i int) string { return fmt.Sprint("session:", i) }

// sessionValue has 200 bytes.
func sessionValue(key string) string { return fmt.Sprintf("%-200s", key) }

// fillSessions writes the first sessions and takes a lock in each database.
func fillSessions(t *testing.T, u *unit) {
	dbs := u.connect()
	defer dbs.close()
	const batch = 200
	for from := 0; from < firstSessions; from += batch {
		for db := range exactDB {
			var pairs []any
			for i := from + db; i < from+batch; i += exactDB {
				pairs = append(pairs, sessionKey(i), sessionValue(sessionKey(i)))
			}
			lab.Eventually(t, lab.Patience, func() error { return dbs[db].MSet(t.Context(), pairs...).Err() })
		}
	}
	for _, db := range dbs {
		lab.Eventually(t, lab.Patience, func() error { return db.Set(t.Context(), "lock", "held", 0).Err() })
	}
	u.Run(binary, "verify", "--runtime-dir", u.path("run"))
}

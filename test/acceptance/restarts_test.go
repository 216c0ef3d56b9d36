// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/cluster/process"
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

// firstSessions is the number of sessions written before the first restart, half to each replicated region.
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
				lab.Eventually(t, lab.MaxWait, func() error { return holdsAll(t.Context(), u, apps) })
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
	*process.Host
	ready chan struct{}
	epoch atomic.Int64 // odd from SIGTERM to the next READY=1
}

func newUnit(h *process.Host) *unit {
	h.Write("cache.ccf", restartsCCF)
	h.UseFile("web", "cache.ccf", "--save", "")
	h.Env = append(h.Env, "NOTIFY_SOCKET="+h.Path("notify"))
	u := &unit{Host: h, ready: make(chan struct{}, 1)}
	u.listen()
	return u
}

func startUnits(t *testing.T, hosts int) (units []*unit) {
	for _, h := range process.New(t, process.Options{Program: binary, Hosts: hosts}).Hosts {
		h.Run("tc", "qdisc", "replace", "dev", "eth0", "root", "tbf", "rate", "100mbit", "burst", "256k", "latency", "20ms")
		units = append(units, newUnit(h))
	}
	for _, u := range units {
		u.Launch()
	}
	for _, u := range units {
		u.awaitReady()
		u.Lateral("mesh", "--wait", "1m", "--nodes", fmt.Sprint(hosts))
	}
	return units
}

func (u *unit) listen() {
	conn, err := net.ListenPacket("unixgram", u.Path("notify"))
	if err != nil {
		u.T.Fatal(err)
	}
	u.T.Cleanup(func() { conn.Close() })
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

func (u *unit) awaitReady() {
	select {
	case <-u.ready:
	case <-time.After(lab.MaxWait):
		u.T.Fatalf("%s has not told systemd READY=1", u.Name)
	}
}

func (u *unit) restart() {
	began := time.Now()
	u.epoch.Add(1)
	u.Stop()
	stopped := time.Now()
	u.Launch()
	u.awaitReady()
	u.epoch.Add(1)
	u.T.Logf("%s: stopped in %v, ready after %v more", u.Name, stopped.Sub(began).Round(time.Millisecond), time.Since(stopped).Round(time.Millisecond))
}

// databases holds one client per database. The clients do not retry.
type databases [3]*redis.Client

func (u *unit) connect() (dbs databases) {
	for i := range dbs {
		dbs[i] = u.Host.GoRedis(i)
	}
	return dbs
}

func (dbs databases) close() {
	for _, db := range dbs {
		db.Close()
	}
}

func sessionKey(i int) string { return fmt.Sprint("session:", i) }

// sessionValue returns the key padded to 200 bytes.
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
			lab.Eventually(t, lab.MaxWait, func() error { return dbs[db].MSet(t.Context(), pairs...).Err() })
		}
	}
	for _, db := range dbs {
		lab.Eventually(t, lab.MaxWait, func() error { return db.Set(t.Context(), "lock", "held", 0).Err() })
	}
	u.Lateral("verify")
}

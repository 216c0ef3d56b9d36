// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

const (
	faultService = "groupware"
	// equalWithin limits the wait for replicas to converge. It is far above the target of 2 s so that a
	// busy machine does not fail the test. The actual time is logged.
	equalWithin = lab.MaxWait
	// clockSkew is the clock offset of the last host. It is within the configured MaxClockSkew of one
	// minute.
	clockSkew = 15 * time.Second
)

// faultCCF declares three replicated regions: Plain never fills up, Top evicts constantly, and Ses
// requires an acknowledgement.
const faultCCF = `jcs.default=
jcs.default.cacheattributes.Acks=0
jcs.region.Plain=L
jcs.region.Plain.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes
jcs.region.Plain.cacheattributes.MaxObjects=1000000
jcs.region.Top=L
jcs.region.Top.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes
jcs.region.Top.cacheattributes.MaxObjects=2000
jcs.region.Ses=L
jcs.region.Ses.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes
jcs.region.Ses.cacheattributes.MaxObjects=1000000
jcs.region.Ses.cacheattributes.Acks=1
jcs.auxiliary.L=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.L.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.L.attributes.TransmissionTypeName=TCP
jcs.auxiliary.L.attributes.TcpListenerPort=57462
jcs.auxiliary.L.attributes.UdpDiscoveryAddr=224.0.0.1
jcs.auxiliary.L.attributes.UdpDiscoveryPort=6780
jcs.auxiliary.L.attributes.UdpDiscoveryEnabled=true
jcs.auxiliary.L.attributes.Receive=true
jcs.auxiliary.L.attributes.IssueRemoveOnPut=false
`

// hasty is extra configuration with short link and member timeouts, and a replication log that overflows
// within seconds. It also allows a minute of clock skew.
const hasty = `jcs.auxiliary.L.attributes.HeartbeatInterval=300ms
jcs.auxiliary.L.attributes.LinkTimeout=2s
jcs.auxiliary.L.attributes.AnnounceInterval=1s
jcs.auxiliary.L.attributes.MemberTimeout=6s
jcs.auxiliary.L.attributes.LogBytes=64K
jcs.auxiliary.L.attributes.MaxClockSkew=1m
`

// faults is a three-host cluster under load, into which tests inject faults. The last host's clock may
// be offset.
type faults struct {
	*site
	text  string // the contents of cache.ccf
	off   time.Duration
	procs []*lab.Proc
	load  *load
	heals map[string][]time.Duration // convergence times by kind of fault
}

func newFaults(t *testing.T, text string, off time.Duration) *faults {
	t.Helper()
	f := &faults{site: newSite(t, lab.Options{Hosts: 3}), text: text, off: off, procs: make([]*lab.Proc, 3), heals: map[string][]time.Duration{}}
	var clients []*web.Client
	var names []string
	for i, h := range f.Hosts {
		f.start(i)
		clients, names = append(clients, f.client(h)), append(names, h.Name)
	}
	f.load = newLoad(clients, names)
	return f
}

func (f *faults) config(h *lab.Host) string { return filepath.Join(h.Dir, "cache.ccf") }

func (f *faults) start(i int) {
	f.t.Helper()
	h := f.Hosts[i]
	err := os.WriteFile(f.config(h), []byte(f.text), 0o644)
	if err == nil && f.off != 0 && i == len(f.Hosts)-1 {
		f.procs[i], err = f.startShifted(h, f.off)
	} else if err == nil {
		f.procs[i] = h.Start(binary, "run", "--service", faultService, "--runtime-dir", f.runtimeDir(h), "--config", f.config(h))
	}
	if err != nil {
		f.t.Fatal(err)
	}
}

// states returns the status of every host.
func (f *faults) states() ([]cache.Status, error) {
	out := make([]cache.Status, len(f.Hosts))
	for i, c := range f.load.clients {
		st, err := c.Status(f.t.Context())
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Hosts[i].Name, err)
		}
		out[i] = st
	}
	return out, nil
}

// linked returns an error unless every host is linked with all others.
func linked(all []cache.Status) error {
	for _, st := range all {
		if len(st.Endpoints) == 0 || len(st.Endpoints[0].Links) != len(all)-1 {
			return fmt.Errorf("%s has not a link to each other host", st.Host)
		}
	}
	return nil
}

// equal returns an error unless all hosts are ready and linked and have equal digests.
func equal(all []cache.Status) error {
	for _, st := range all {
		if why := st.Unready(); len(why) > 0 {
			return fmt.Errorf("%s is not ready: %s", st.Host, strings.Join(why, "; "))
		}
		for i, r := range st.Regions {
			if o := all[0].Regions[i]; r.Region != o.Region || r.Digest == "" || r.Digest != o.Digest {
				return fmt.Errorf("%s: %s has %d elements, digest %s, and %s of %s %d, %s", r.Region, st.Host, r.Elements, r.Digest, o.Region, all[0].Host, o.Elements, o.Digest)
			}
		}
	}
	return linked(all)
}

// settle waits for the replicas to converge. It returns the time from since until the hosts were
// linked, and until they were equal.
func (f *faults) settle(since time.Time) (links, same time.Duration) {
	f.t.Helper()
	lab.Eventually(f.t, equalWithin, func() error {
		all, err := f.states()
		if err != nil {
			return err
		}
		if links == 0 && linked(all) == nil {
			links = time.Since(since)
		}
		return equal(all)
	})
	return links, time.Since(since)
}

// verified waits until lateral verify succeeds on every host, and returns the time elapsed from since.
func (f *faults) verified(since time.Time) time.Duration {
	f.t.Helper()
	for _, h := range f.Hosts {
		lab.Eventually(f.t, equalWithin, func() error {
			if out, code := f.lateral(h, "verify", "--service", faultService); code != 0 {
				return fmt.Errorf("%s: lateral verify: exit %d\n%s", h.Name, code, out)
			}
			return nil
		})
	}
	return time.Since(since)
}

// round injects faults under load for the given time, repairs them, and checks the data.
func (f *faults) round(n int, lasts time.Duration, injected ...fault) {
	f.t.Helper()
	var names []string
	for _, x := range injected {
		names = append(names, x.name)
		x.begin()
	}
	time.Sleep(lasts) // the load runs during the faults
	for _, x := range injected {
		if x.end != nil {
			x.end() // a paused service would block load.pause
		}
	}
	f.load.pause()
	defer f.load.resume()
	healed := time.Now()
	f.Heal()
	links, same := f.settle(healed)
	verified := f.verified(healed)
	if err := f.load.check(f.t.Context()); err != nil {
		f.t.Fatal(err)
	}
	for _, x := range injected {
		f.heals[x.kind] = append(f.heals[x.kind], same)
	}
	f.t.Logf("round %d: %s, for %v: linked %v, equal %v and lateral verify done %v after it was healed; %s; checked in %v", n, strings.Join(names, "; "), lasts,
		links.Round(10*time.Millisecond), same.Round(10*time.Millisecond), verified.Round(10*time.Millisecond), f.load.account(), (time.Since(healed) - verified).Round(10*time.Millisecond))
	f.load.mu.Lock()
	broken := f.load.broken
	f.load.mu.Unlock()
	if len(broken) > 0 {
		f.t.Fatalf("round %d (%s): %d violations:\n%s", n, strings.Join(names, "; "), len(broken), strings.Join(broken, "\n"))
	}
}

// under runs a function under load.
func (f *faults) under(seed uint64, do func()) {
	f.t.Helper()
	f.settle(time.Now())
	ctx, stop := context.WithCancel(f.t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); f.load.run(ctx, seed) }()
	defer func() { stop(); <-ended }() // also if do ends the test
	do()
}

// With default timeouts, replicas converge without data loss after one of three hosts is partitioned
// for a minute under load.
//
//ci:release
func TestPartitionUnderLoad(t *testing.T) {
	t.Parallel()
	more := faultTime(t, 0)
	f := newFaults(t, faultCCF, 0)
	f.under(1, func() {
		f.round(1, time.Minute, f.partition(f.Hosts[2], f.Hosts[0], f.Hosts[1]))
		f.runRounds(2, more, 15*time.Second, time.Minute, 4*time.Minute)
	})
}

var (
	faultDuration = flag.Duration("duration", 0, "how long to inject faults (default: about a minute)")
	faultSeed     = flag.Uint64("seed", 1, "the seed from which faults are drawn")
)

// Replicas converge without data loss after seeded random faults. The test runs for about a minute
// unless -duration is set.
func TestFaults(t *testing.T) {
	t.Parallel()
	most := faultTime(t, 50*time.Second)
	f := newFaults(t, faultCCF+hasty, clockSkew)
	f.under(1, func() {
		f.runRounds(1, most, time.Second, 3*time.Second, 9*time.Second)
	})
}

// faultTime returns -duration, or d if the flag is not set. It fails early if the test's timeout is
// too short.
func faultTime(t *testing.T, d time.Duration) time.Duration {
	t.Helper()
	d = cmp.Or(*faultDuration, d)
	// The last round may start just before the end and last four minutes.
	if end, ok := t.Deadline(); ok && d > time.Minute && time.Until(end) < d+10*time.Minute {
		t.Fatalf("-duration is %v, and go test ends in %v: give it a -timeout that is 15 minutes longer", d, time.Until(end).Round(time.Second))
	}
	return d
}

// runRounds runs rounds of random faults for d, then logs the convergence times.
func (f *faults) runRounds(first int, d time.Duration, lasts ...time.Duration) {
	f.t.Helper()
	rnd := rand.New(rand.NewPCG(*faultSeed, 0))
	f.t.Logf("seed %d", *faultSeed)
	for began, n := time.Now(), first; time.Since(began) < d; n++ {
		f.round(n, lasts[rnd.IntN(len(lasts))], f.draw(rnd)...)
	}
	for _, kind := range slices.Sorted(maps.Keys(f.heals)) {
		all := f.heals[kind]
		slices.Sort(all)
		f.t.Logf("%-18s %4d times; equal after %v in the median, %v at most", kind, len(all), all[len(all)/2].Round(10*time.Millisecond), all[len(all)-1].Round(10*time.Millisecond))
	}
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"flag"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral/internal/testutil/lab"
)

var browserCount = flag.Int("browsers", lab.Count(80, 200), "how many browsers a test of overlapping requests has")

// patient is the setting that keeps the link to a stalled host open.
const patient = "jcs.auxiliary.LTCP.attributes.LinkTimeout=1m"

// Settings for the two tested modes of the Sessions region. With Mode=replicate, concurrent writes are
// merged instead of ordered by a primary.
const (
	ordered    = "jcs.region.Sessions.cacheattributes.Mode=ordered"
	replicated = "jcs.region.Sessions.cacheattributes.Mode=replicate\njcs.region.Sessions.cacheattributes.Acks=linked"
)

// distances lists the tested combinations of replication mode and network delay between the hosts.
var distances = []struct {
	name, mode string
	delay      time.Duration
}{
	{"same LAN", replicated, 0},
	{"5 ms apart", replicated, 5 * time.Millisecond},
	{"ordered, 5 ms apart", ordered, 5 * time.Millisecond},
}

// One host saves or deletes a session while the other serves a read-only request for it, after which
// express-session sends EXPIRE. That EXPIRE must neither restore the old value nor revive a deleted
// session.
func TestOverlappingRequests(t *testing.T) {
	lab.Long(t)
	for _, d := range distances {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			n := *browserCount
			command := nodeWeb(t)
			s := newSite(t, patient, d.mode)
			ways := map[*lab.Host]*http.Transport{}
			for _, h := range []*lab.Host{s.a, s.b} {
				s.serve(h, command(h))
				ways[h] = connect(h, h) // connect locally, so that the network delay does not affect HTTP requests
				ways[h].MaxIdleConnsPerHost = atOnce
				defer ways[h].CloseIdleConnections()
			}
			if d.delay > 0 {
				s.a.Wire(lab.Wire{Delay: d.delay})
			}
			var lost, alive, overlapped atomic.Int32
			each(n, func(i int) {
				write, read := s.a, s.b
				if i%2 == 1 {
					write, read = read, write
				}
				b := s.newBrowser()
				b.direct = ways
				user := fmt.Sprint("user", i)
				b.want(write, "/login?user="+user, http.StatusOK, "hello "+user)
				b.overlap(write, "/count", user+" 1", read)
				if !b.everywhere(http.StatusOK, user+" 1") {
					lost.Add(1)
				}
				if b.overlap(write, "/logout", "bye", read) {
					overlapped.Add(1)
				}
				if !b.everywhere(http.StatusUnauthorized, "Unauthorized") {
					alive.Add(1)
				}
			})
			t.Logf("%d browsers: %d saved sessions were lost; %d were still logged in after the log-out, beside which %d reads found the session",
				n, lost.Load(), alive.Load(), overlapped.Load())
			if lost.Load() > 0 || alive.Load() > 0 {
				t.Error("a request that only reads has changed a session")
			}
			if overlapped.Load() == 0 {
				t.Error("no read found a session that was being ended: nothing was tested")
			}
			for _, h := range []*lab.Host{s.a, s.b} {
				if keys := s.lateral(h, "keys", "Sessions"); strings.Contains(keys, "sess:") {
					t.Errorf("sessions that are left on %s when all have ended:\n%.500s", h.Name, keys)
				}
			}
		})
	}
}

// A log-out on one host races with a request on the other host, which checks that the session exists, writes
// one hash field and extends the TTL. The session must disappear completely, because a hash with only that
// field would break later requests. As on a single Redis, such a hash may remain only if the log-out arrives
// between the check and the write.
func TestSessionHashEndedDuringSave(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	jedis.need(t)
	s := newSite(t, patient, replicated)
	a, b := s.drive(s.a, jedis.command("Sessions")), s.drive(s.b, jedis.command("Sessions"))
	n := *browserCount
	a.want(fmt.Sprint(n), fmt.Sprint("open ", n))
	s.a.Wire(lab.Wire{Delay: 5 * time.Millisecond})
	count, late := map[string]int{}, map[string]bool{}
	for i := range n {
		key := fmt.Sprint("session", i)
		saved := make(chan string, 1)
		go func() {
			defer close(saved) // also when ask ends the goroutine
			saved <- b.ask("save " + key)
		}()
		a.want("1", "end "+key)
		answer := <-saved
		count[answer]++
		late[key] = answer == "late"
	}
	t.Logf("saves beside a log-out: %v", count)
	if count["saved"] == 0 {
		t.Error("no save found its session: nothing was tested")
	}
	for _, h := range []*lab.Host{s.a, s.b} {
		for key := range strings.FieldsSeq(s.lateral(h, "keys", "Sessions")) {
			if !late[key] {
				t.Errorf("%s has %s after its log-out: %q", h.Name, key, s.lateral(h, "get", "Sessions", key))
			}
		}
	}
}

// atOnce is the number of concurrent browsers. With more, requests would queue, and a browser's two
// requests would overlap less often.
const atOnce = 4

// each calls f(0) to f(n-1), with at most atOnce calls running concurrently.
func each(n int, f func(i int)) {
	var group errgroup.Group
	group.SetLimit(atOnce)
	for i := range n {
		group.Go(func() error {
			f(i)
			return nil
		})
	}
	group.Wait()
}

// overlap sends a request that writes to one host and, at the same time, one
// that reads to the other. When both are answered it reports whether the second
// found the session.
func (b *browser) overlap(write *lab.Host, path, answer string, read *lab.Host) (found bool) {
	status := make(chan int, 1)
	go func() {
		got, _, err := b.get(read, "/read")
		if err != nil {
			b.s.t.Error(err)
		}
		status <- got
	}()
	b.want(write, path, http.StatusOK, answer)
	return <-status == http.StatusOK
}

// everywhere reports whether both hosts give the expected response to a read-only request.
func (b *browser) everywhere(status int, body string) bool {
	for _, h := range []*lab.Host{b.s.a, b.s.b} {
		got, text, err := b.get(h, "/read")
		if err != nil {
			b.s.t.Error(err)
		}
		if got != status || text != body {
			return false
		}
	}
	return true
}

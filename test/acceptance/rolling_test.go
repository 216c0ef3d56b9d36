// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/lab"
)

// Rotating the cluster secret host by host loses no write. Links reconnect only when the old secret is
// removed, and the old secret is rejected afterwards.
func TestRollingSecret(t *testing.T) {
	t.Parallel()
	s := newSite(t, lab.Options{Hosts: 3})
	s.withSecret()
	old, next := secret.New(), secret.New()
	var procs []*lab.Proc
	for _, h := range s.Hosts {
		s.give(h, old)
		procs = append(procs, s.run(h, "groupware"))
	}
	s.whole(3, s.Hosts...)
	stop := s.write(s.Hosts[0])
	for i, step := range [][]secret.Secret{{old, next}, {next, old}, {next}} {
		for j, h := range s.Hosts {
			was := count(procs[j], " fingerprints=")
			s.give(h, step...)
			lab.Eventually(t, lab.MaxWait, func() error {
				if count(procs[j], " fingerprints=") == was {
					return errors.New("the file is not read again")
				}
				return nil
			})
			s.whole(3, s.Hosts...)
			for k, p := range procs {
				if i < 2 && count(p, "link down") > 0 {
					t.Fatalf("step %d at %s: host %d lost a link", i+1, h.Name, k+1)
				}
			}
		}
	}
	newest := stop()
	for k, p := range procs {
		var gaps []time.Duration
		lab.Eventually(t, lab.MaxWait, func() (err error) { // one side may not have logged the new link yet
			gaps, err = outages(p)
			return err
		})
		if len(gaps) > 2*2*2 { // 2 endpoints × 2 peers × one close by each side
			t.Errorf("host %d lost %d links in the last step", k+1, len(gaps))
		}
		t.Logf("host %d was without a link for %v", k+1, gaps)
	}
	for _, h := range s.Hosts {
		c := s.client(h)
		lab.Eventually(t, lab.MaxWait, func() error {
			for k, want := range newest {
				rep, err := c.Do(t.Context(), cache.Command{Op: cache.Get, Region: "SessionCache", Key: k, Origin: cache.LocalOnly})
				if err != nil || rep.Element.Value.Bytes != want {
					return fmt.Errorf("%s has %q of %s, and %q was written last: %v", h.Name, rep.Element.Value.Bytes, k, want, err)
				}
			}
			return nil
		})
	}
	procs[0].Kill()
	s.give(s.Hosts[0], old)
	s.run(s.Hosts[0], "groupware").WaitLine("msg=started", lab.MaxWait)
	s.awaitCode(s.Hosts[1], "mesh", "strangers", old.Fingerprint())
}

// write puts sessions on a host until stop is called, and fails the test if a put fails. stop returns
// the last value of each key.
func (s *site) write(h *lab.Host) (stop func() map[string]string) {
	ctx, cancel := context.WithCancel(s.t.Context())
	c := s.client(h)
	newest := map[string]string{}
	n, slowest := 0, time.Duration(0)
	var all sync.WaitGroup
	all.Go(func() {
		for tick := time.Tick(2 * time.Millisecond); ctx.Err() == nil; n++ {
			<-tick
			key, value, began := fmt.Sprint("k", n%500), fmt.Sprint("v", n), time.Now()
			if _, err := c.Do(context.WithoutCancel(ctx), cache.Command{Op: cache.Put, Region: "SessionCache", Key: key, Value: cache.Value{Bytes: value}}); err != nil {
				s.t.Errorf("put %d: %v", n, err)
				return
			}
			newest[key] = value
			slowest = max(slowest, time.Since(began))
		}
	})
	return func() map[string]string {
		cancel()
		all.Wait()
		s.t.Logf("%d puts, the slowest took %v", n, slowest)
		return newest
	}
}

var linkLine = regexp.MustCompile(`^time=(\S+) .*msg="link (up|down)".* peer=([^@]+)@`)

// outages returns the duration of each link outage in a process's log, and an error if a link is still
// down.
func outages(p *lab.Proc) (out []time.Duration, err error) {
	down := map[string]time.Time{}
	for _, line := range p.Lines() {
		m := linkLine.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		at, err := time.Parse(time.RFC3339, m[1])
		if err != nil {
			return nil, err
		}
		if m[2] == "down" {
			down[m[3]] = at
		} else if since, ok := down[m[3]]; ok {
			out = append(out, at.Sub(since))
			delete(down, m[3])
		}
	}
	if len(down) > 0 {
		err = fmt.Errorf("links that did not come back: %v", down)
	}
	return out, err
}

func count(p *lab.Proc, text string) (n int) {
	for _, line := range p.Lines() {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

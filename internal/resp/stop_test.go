// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/cache"
	"lateral/internal/resp"
	"lateral/internal/resp/keyspace"
	"lateral/internal/store/collection"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/memnet"
)

// Workers pop jobs while the Front stops. Each job is delivered or stays in the queue.
func TestStopDeliversPoppedJobs(t *testing.T) {
	t.Parallel()
	const jobs = 20000
	for name, start := range map[string]func(t *testing.T) *site{
		"Rep": func(t *testing.T) *site { return newSite(t, 1, mapped("0=Rep")) },
		"Ses": func(t *testing.T) *site {
			s := &site{t: t, net: memnet.New(), more: "jcs.region.Ses.cacheattributes.AckTimeout=1m\n"} // no stall of the machine fails a write
			s.add(1, mapped("0=Ses"))
			s.add(2, mapped("0=Ses"))
			s.client(0, "0").until("OK", "SET", "linked", "yes")
			return s
		},
		"X": func(t *testing.T) *site { return exactSite(t, 2, "0=X,2=Small") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t)
			s.client(0, "0").expect(fmt.Sprint("#", jobs), append([]string{"RPUSH", "q"}, strings.Fields(strings.Repeat("job ", jobs))...)...)
			var delivered atomic.Int64
			var workers sync.WaitGroup
			for i, requests := range []string{"BLPOP q 0\r\n", "LPOP q\r\n", strings.Repeat("LPOP q\r\n", 10), "MULTI\r\nLPOP q\r\nEXEC\r\n"} {
				for _, addr := range []string{s.socks[0], s.ports[0]} {
					c := dial(t, addr)
					c.expect("PONG", "PING")
					workers.Go(func() {
						defer c.Close()
						if err := work(c, requests, &delivered); !errors.Is(err, io.EOF) {
							t.Errorf("worker %d at %s: %v", i, addr, err)
						}
					})
				}
			}
			lab.Eventually(t, 20*time.Second, func() error {
				if n := delivered.Load(); n < 100 {
					return fmt.Errorf("%d jobs are delivered", n)
				}
				return nil
			})
			s.stops[0]()
			workers.Wait()
			left := 0
			if rep, err := s.nodes[0].Do(t.Context(), cache.Command{Op: cache.Get, Region: name, Key: "q"}); err != nil {
				t.Fatal(err)
			} else if rep.Found {
				list, _ := collection.Of(rep.Element.Value, rep.Element.Stamp)
				left = list.Len()
			}
			if got := int(delivered.Load()); got+left != jobs {
				t.Errorf("%d jobs were delivered and %d are left, of %d", got, left, jobs)
			}
		})
	}
}

func mapped(text string) func(*resp.Config) {
	return func(c *resp.Config) { c.Map, _ = keyspace.ParseMap(text) }
}

// work repeats some requests and counts the jobs that it gets, until an answer is an error.
func work(c *conn, requests string, delivered *atomic.Int64) error {
	for {
		io.WriteString(c, requests) // the answers tell whether it failed
		for range strings.Count(requests, "\n") {
			answer, err := c.read()
			if err != nil {
				return err
			}
			if answer[0] == '-' {
				return errors.New(answer)
			}
			delivered.Add(int64(strings.Count(answer, "job")))
		}
	}
}

// The answer is larger than the buffers of the sockets, and further requests arrive unread.
func TestStopDoesNotResetConnections(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	value := strings.Repeat("x", 16<<20)
	c := dial(t, s.ports[0])
	c.expect("OK", "SET", "k", value)
	c.send("GETDEL", "k")
	c.r.Peek(1)
	var stopping sync.WaitGroup
	defer stopping.Wait()
	stopping.Go(s.stops[0])
	dial(t, s.socks[0]).r.Peek(1) // returns when the stop has ended this connection
	io.WriteString(c, strings.Repeat("PING\r\n", 1<<20))
	if got, err := c.read(); got != value {
		t.Errorf("got %d bytes: %v", len(got), err)
	}
	c.Close()
}

func TestStopReleasesWaitingClients(t *testing.T) {
	whileLoading(t, func(t *testing.T, h *hall, l *loads) {
		idle, blocked, paused, loader, waiting := h.connect(), h.connect(), h.connect(), h.connect(), h.connect()
		l.unload("B")
		loader.expect("OK", "SELECT", "1")
		loader.send("GET", "k")
		io.WriteString(blocked, "BLPOP q 0\r\nECHO later\r\n")
		waiting.send("WAIT", "1", "0")
		synctest.Wait()
		paused.expect("OK", "CLIENT", "PAUSE", "100000")
		paused.send("RPUSH", "q", "job")
		synctest.Wait()
		h.stop()
		takes(t, 0, func() {
			for c, want := range map[*conn]string{idle: "", blocked: "", paused: "", loader: loading + "\r\n", waiting: ":0\r\n"} {
				if got, err := io.ReadAll(c.r); string(got) != want || err != nil {
					t.Errorf("got %q, %v; want %q", got, err, want)
				}
			}
		})
	})
}

func TestStopTimes(t *testing.T) {
	inTime(t, func(c *resp.Config) { c.StopGrace = time.Second }, func(t *testing.T, h *hall) {
		late, deaf := h.connect(), h.connect()
		late.expect("PONG", "PING") // the region is loaded
		deaf.send("PING")
		h.stop()
		time.Sleep(time.Second / 2)
		late.expect("PONG", "PING")
		wantEnd(t, "a client that reads", late, time.Second/2, time.Second)
		time.Sleep(11 * time.Second)
		if got, err := deaf.read(); err == nil {
			t.Errorf("a client that does not read was waited for: %s", got)
		}
	})
}

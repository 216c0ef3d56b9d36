// SPDX-License-Identifier: Apache-2.0

//go:build ci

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

	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/storage/collection"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// Workers pop jobs while the server stops. Each job is either delivered or stays in the queue.
//
//ci:race
func TestStopDeliversPoppedJobs(t *testing.T) {
	t.Parallel()
	const jobs = 20000
	for name, start := range map[string]func(t *testing.T) *site{
		"Rep": func(t *testing.T) *site { return newSite(t, 1, mapped("0=Rep")) },
		"Ses": func(t *testing.T) *site {
			s := emptySite(t, "jcs.region.Ses.cacheattributes.AckTimeout=1m\n") // so that a slow machine cannot fail a write
			s.add(1, mapped("0=Ses"))
			s.add(2, mapped("0=Ses"))
			s.client(0, "0").Until("OK", "SET", "linked", "yes")
			return s
		},
		"X": func(t *testing.T) *site { return exactSite(t, 2, "0=X,2=Small") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t)
			s.client(0, "0").Expect(fmt.Sprint("#", jobs), append([]string{"RPUSH", "q"}, strings.Fields(strings.Repeat("job ", jobs))...)...)
			var delivered atomic.Int64
			var workers sync.WaitGroup
			for i, requests := range []string{"BLPOP q 0\r\n", "LPOP q\r\n", strings.Repeat("LPOP q\r\n", 10), "MULTI\r\nLPOP q\r\nEXEC\r\n"} {
				for _, addr := range []string{s.socks[0], s.ports[0]} {
					c := respconn.Dial(t, addr)
					c.Expect("PONG", "PING")
					workers.Go(func() {
						defer c.Close()
						if err := work(c, requests, &delivered); !errors.Is(err, io.EOF) {
							t.Errorf("worker %d at %s ended with %v, want EOF", i, addr, err)
						}
					})
				}
			}
			lab.Eventually(t, 20*time.Second, func() error {
				if n := delivered.Load(); n < 100 {
					return fmt.Errorf("%d jobs delivered, want at least 100", n)
				}
				return nil
			})
			s.nodes[0].StopServer()
			workers.Wait()
			left := 0
			if rep, err := s.nodes[0].Do(t.Context(), cache.Command{Op: cache.Get, Region: name, Key: "q"}); err != nil {
				t.Fatal(err)
			} else if rep.Found {
				list, _ := collection.Of(rep.Element.Value, rep.Element.Stamp)
				left = list.Len()
			}
			if got := int(delivered.Load()); got+left != jobs {
				t.Errorf("%d jobs delivered and %d left, want %d in total", got, left, jobs)
			}
		})
	}
}

func mapped(text string) func(*resp.Config) {
	return func(c *resp.Config) { c.Map, _ = keyspace.ParseMap(text) }
}

// work sends requests repeatedly and counts the popped jobs in delivered. It returns at the first
// error reply or connection error.
func work(c *respconn.Conn, requests string, delivered *atomic.Int64) error {
	for {
		io.WriteString(c, requests) // a failure shows when the replies are read
		for range strings.Count(requests, "\n") {
			answer, err := c.TryReceive()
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

// A stopping server delivers a reply larger than the socket buffers, even if unread requests could cause a TCP
// reset.
//
//ci:race
func TestStopDoesNotResetConnections(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	value := strings.Repeat("x", 16<<20)
	c := respconn.Dial(t, s.ports[0])
	c.Expect("OK", "SET", "k", value)
	c.Send("GETDEL", "k")
	c.In.Peek(1)
	idle := respconn.Dial(t, s.socks[0]) // before the stop, which removes the socket
	idle.Expect("PONG", "PING")
	var stopping sync.WaitGroup
	defer stopping.Wait()
	stopping.Go(s.nodes[0].StopServer)
	idle.In.Peek(1) // blocks until the stopping server closes this connection
	io.WriteString(c, strings.Repeat("PING\r\n", 1<<20))
	if got, err := c.TryReceive(); got != value {
		t.Errorf("GETDEL = %d bytes, %v; want the whole value", len(got), err)
	}
	c.Close()
}

//ci:race
func TestStopReleasesWaitingClients(t *testing.T) {
	whileLoading(t, func(t *testing.T, h *hall, l *loads) {
		idle, blocked, paused, loader, waiting := h.connect(), h.connect(), h.connect(), h.connect(), h.connect()
		l.unload("B")
		loader.Expect("OK", "SELECT", "1")
		loader.Send("GET", "k")
		io.WriteString(blocked, "BLPOP q 0\r\nECHO later\r\n")
		waiting.Send("WAIT", "1", "0")
		synctest.Wait()
		paused.Expect("OK", "CLIENT", "PAUSE", "100000")
		paused.Send("RPUSH", "q", "job")
		synctest.Wait()
		h.stop()
		takes(t, 0, func() {
			for c, want := range map[*respconn.Conn]string{idle: "", blocked: "", paused: "", loader: loading + "\r\n", waiting: ":0\r\n"} {
				if got, err := io.ReadAll(c.In); string(got) != want || err != nil {
					t.Errorf("output at shutdown = %q, %v; want %q", got, err, want)
				}
			}
		})
	})
}

func TestStopTimes(t *testing.T) {
	inTime(t, func(c *resp.Config) { c.StopGrace = time.Second }, func(t *testing.T, h *hall) {
		late, deaf := h.connect(), h.connect()
		late.Expect("PONG", "PING") // waits until the region is loaded
		deaf.Send("PING")
		h.stop()
		time.Sleep(time.Second / 2)
		late.Expect("PONG", "PING")
		wantEnd(t, "a client that reads", late, time.Second/2, time.Second)
		time.Sleep(11 * time.Second)
		if got, err := deaf.TryReceive(); err == nil {
			t.Errorf("a client that did not read got %s, want a closed connection", got)
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
)

// A trio is a test cluster of three members. Send delivers packets synchronously.
type trio struct {
	members [3]*echo
	packets atomic.Int64
	cut     atomic.Bool
	gate    chan struct{} // slow requests block until this is closed
	stop    func()
}

// An echo is one member's transport and state machine. It returns each request as the reply.
type echo struct {
	noState
	*Group
	trio    *trio
	addr    Addr
	applied atomic.Int64
	expects atomic.Int64
}

func (e *echo) Send(to Addr, packet []byte) bool {
	if e.trio.packets.Add(1); !e.trio.cut.Load() {
		must(e.trio.members[to-1].Receive(e.addr, bytes.Clone(packet)))
	}
	return true
}

func (e *echo) Stream(_ context.Context, to Addr, packet []byte) bool { return e.Send(to, packet) }
func (e *echo) Begin(int64) Batch                                     { return e }
func (e *echo) Due(int64) bool                                        { return false }
func (e *echo) Effects() []byte                                       { return nil }
func (e *echo) Apply([]byte) error                                    { e.applied.Add(1); return nil }
func (e *echo) Slow(request []byte) bool                              { return string(request) == "slow" }

func (e *echo) Execute(request []byte) ([]byte, bool) {
	if e.Slow(request) {
		<-e.trio.gate
	}
	return request, true
}

func (e *echo) ask(request string) chan error {
	result := make(chan error, 2)
	e.Submit([]byte(request), func(_ []byte, err error) { result <- err })
	e.Drive()
	return result
}

// inTrio starts three Raft members in virtual time and waits for a leader. It then calls test,
// between two Raft ticks, with the followers as a and b.
func inTrio(t *testing.T, test func(t *testing.T, c *trio, a, b *echo)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		c := &trio{gate: make(chan struct{}), stop: stop}
		for i := range Addr(3) {
			e := &echo{trio: c, addr: i + 1}
			e.Group = New(Config{Addr: e.addr, Host: fmt.Sprint(i), Founders: 3, Machine: e, Expect: func() { e.expects.Add(1) }, Wall: func() int64 { return 1e12 },
				Peers: func() ([]Addr, string) { return []Addr{(i+1)%3 + 1, (i+2)%3 + 1}, "" }}, e, slog.New(slog.DiscardHandler))
			c.members[i] = e
		}
		for _, e := range c.members {
			go e.Run(ctx)
		}
		time.Sleep(10*time.Second + time.Millisecond)
		followers := slices.DeleteFunc(slices.Clone(c.members[:]), func(e *echo) bool { return e.Status().Leader == fmt.Sprint(e.addr-1, "/") })
		test(t, c, followers[0], followers[1])
	})
}

func TestWriteTakesThreePackets(t *testing.T) {
	inTrio(t, func(t *testing.T, c *trio, a, b *echo) {
		c.packets.Store(0)
		for range 10 {
			must(<-a.ask("x"))
			synctest.Wait()
		}
		if n := c.packets.Load(); n != 30 {
			t.Errorf("%d packets for 10 writes, want 30", n)
		}
		if time.Sleep(3 * holdTime); b.applied.Load() != 10 {
			t.Errorf("the other follower has %d of 10 writes", b.applied.Load())
		}
	})
}

func TestExpectFollowsFewRequestsOnly(t *testing.T) {
	inTrio(t, func(t *testing.T, c *trio, a, _ *echo) {
		for range fewRequests + 1 {
			a.Submit([]byte("x"), func([]byte, error) {})
		}
		a.Drive()
		synctest.Wait()
		if n := a.expects.Load(); n != 0 || a.applied.Load() != 1 {
			t.Errorf("%d Expect calls after heartbeats and a large batch, and %d batches; want 0 and 1", n, a.applied.Load())
		}
		if must(<-a.ask("x")); a.expects.Load() == 0 {
			t.Error("Expect was not called after a single request")
		}
	})
}

func TestStatusHasNewVotersBeforeTheNextTick(t *testing.T) {
	inTrio(t, func(t *testing.T, _ *trio, a, _ *echo) {
		a.enqueue(0, event{run: a.m.recover})
		a.Drive()
		synctest.Wait()
		if st := a.Status(); st.Leader != fmt.Sprint(a.addr-1, "/") {
			t.Errorf("status = %+v, want the recovered member as leader", st)
		}
	})
}

func TestSlowRequestDoesNotHoldTheLink(t *testing.T) {
	inTrio(t, func(t *testing.T, c *trio, a, _ *echo) {
		result := a.ask("slow") // deadlocks if the request runs on the link's goroutine
		close(c.gate)
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

func TestStopAnswersEveryRequestOnce(t *testing.T) {
	inTrio(t, func(t *testing.T, c *trio, a, _ *echo) {
		c.cut.Store(true)
		sent, unsent := a.ask("x"), a.ask("y")
		c.stop()
		synctest.Wait()
		for result, want := range map[chan error]error{sent: cache.ErrInDoubt, unsent: cache.ErrClosed, a.ask("z"): cache.ErrClosed} {
			if err := <-result; !errors.Is(err, want) || len(result) > 0 {
				t.Errorf("result = %v, followed by %d more; want only %v", err, len(result), want)
			}
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/memnet"
)

const frameProbe FrameType = 200

// A registered frame reaches its receiver, and ends the link if it is too short or too long.
func TestRegisteredFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a := newStation(t, n, 1, 1)
		got := make(chan uint64, 3)
		a.Handle(Frame{Type: frameProbe, Name: "probe", Needs: cache.AnyPeer, Limit: 8, Receive: func(_ *Link, p *Payload) error {
			got <- p.Uint64()
			return nil
		}})
		a.run()
		for i, bad := range [][]byte{fr(frameProbe, 1), fr(frameProbe, most, most)} {
			c, _ := greet(t, n, 2+i, a)
			c.Write(fr(frameProbe, uint64(7)))
			synctest.Wait()
			sent := a.memberList.Links()[0].Send(frameProbe, nil)
			if number := <-got; number != 7 || !sent {
				t.Errorf("received %d, sent %v; want 7, true", number, sent)
			}
			c.Write(bad)
			synctest.Wait()
			if !a.memberList.HasNoLinks() || a.counters.bad.Load() != int64(i+1) {
				t.Errorf("after the invalid frame % x: counters %v, want a protocol error and no link", bad, a.countersOf())
			}
			for len(got) > 0 {
				<-got
			}
		}
	})
}

func TestTypeIsRegisteredOnce(t *testing.T) {
	defer func() {
		if why := fmt.Sprint(recover()); !strings.Contains(why, "ack and probe") {
			t.Errorf("panic = %q, want it to mention ack and probe", why)
		}
	}()
	New(Config{}).Handle(Frame{Type: frameAck, Name: "probe"})
}

// A link's lifecycle events fire in order, and its LinkEnding fires before its replacement's Adopted.
func TestEventsOfLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a := newStation(t, n, 1, 1)
		events := make(chan string, 32)
		for name, event := range map[string]*Event[*Link]{"adopted": &a.On.Adopted, "up": &a.On.LinkUp,
			"ending": &a.On.LinkEnding, "down": &a.On.LinkDown, "released": &a.On.LinkReleased} {
			event.Add(func(l *Link) { events <- fmt.Sprint(name, l.dialNumber()) })
		}
		a.On.Unlinked.Add(func(Unlinking) { events <- "unlinked" })
		a.run()
		greet(t, n, 2, a)
		second, _ := greet(t, n, 2, a, func(h *hello) { h.Dial = 2 })
		synctest.Wait()
		second.Close()
		synctest.Wait()
		var got []string
		for len(events) > 0 {
			got = append(got, <-events)
		}
		for _, chain := range []string{"adopted1 up1 ending1 adopted2 up2 ending2 down2 unlinked released2", "ending1 down1 released1"} {
			want := strings.Fields(chain)
			part := slices.DeleteFunc(slices.Clone(got), func(e string) bool { return !slices.Contains(want, e) })
			if !slices.Equal(part, want) || len(got) != 11 {
				t.Errorf("events = %v, want %v among 11", got, want)
			}
		}
	})
}

func TestFrameWithoutRolePanics(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("Handle accepted a frame without a role, want a panic")
		}
	}()
	New(Config{}).Handle(Frame{Type: 200, Name: "probe"})
}

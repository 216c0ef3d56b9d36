// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// reader reads from c in the background. got returns the data so far, and end receives the error that
// stopped the reading.
func reader(c net.Conn) (got func() string, end <-chan error) {
	data := make(chan string, 1)
	data <- ""
	done := make(chan error, 1)
	go func() {
		b := make([]byte, 1024)
		for {
			k, err := c.Read(b)
			data <- <-data + string(b[:k])
			if err != nil {
				done <- err
				return
			}
		}
	}()
	return func() string {
		synctest.Wait()
		s := <-data
		data <- s
		return s
	}, done
}

func TestRejectResetsTheSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		c, d := pair(t, n.Host(addrA), n.Host(addrB))
		defer d.Close()
		_, sender := reader(c)
		got, receiver := reader(d)
		n.Reject(addrA, addrB)
		if got() != "" || len(sender) > 0 {
			t.Error("an idle connection has ended")
		}
		write(t, c, "rejected")
		if err := <-sender; !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the sender reads %v, want ECONNRESET", err)
		}
		if _, err := n.Host(addrA).Dial(t.Context(), d.LocalAddr().String()); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a dial: %v, want ECONNREFUSED", err)
		}
		n.HealAll()
		if got() != "" || len(receiver) > 0 {
			t.Errorf("the receiver has noticed it, and read %q", got())
		}
	})
}

func TestBlockHoldsBytesUntilHeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		c, d := pair(t, n.Host(addrA), n.Host(addrB))
		got, end := reader(d)
		write(t, c, "before ")
		n.Block(addrA, addrB)
		write(t, c, "during ")
		write(t, d, "the other way")
		b := make([]byte, 99)
		if k, err := c.Read(b); string(b[:k]) != "the other way" || err != nil {
			t.Errorf("Read in the open direction = %q, %v; want the sent text", b[:k], err)
		}
		time.Sleep(time.Hour)
		if s := got(); s != "before " {
			t.Errorf("while blocked: %q, want only the earlier write", s)
		}
		c.Close() // the kernel keeps retransmitting after Close
		n.Heal(addrB, addrA)
		if err := <-end; got() != "before during " || err != io.EOF {
			t.Errorf("after heal: %q, %v; want both writes and EOF", got(), err)
		}
		d.Close()
	})
}

func TestBlockedWayBackFillsTheBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		c, d := pair(t, n.Host(addrA), n.Host(addrB))
		n.Block(addrB, addrA)
		go io.Copy(io.Discard, d)
		c.SetWriteDeadline(time.Now().Add(time.Minute))
		if k, err := c.Write(make([]byte, 2*Buffer)); k != Buffer || err == nil {
			t.Errorf("without acknowledgements wrote %d, %v", k, err)
		}
		n.HealAll()
		c.SetWriteDeadline(time.Time{})
		if _, err := c.Write(make([]byte, 2*Buffer)); err != nil {
			t.Error(err)
		}
		c.Close()
		synctest.Wait()
		d.Close()
	})
}

func TestDelayKeepsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		c, d := pair(t, n.Host(addrA), n.Host(addrB))
		got, end := reader(d)
		start := time.Now()
		n.SetDelay(addrA, addrB, 100*time.Millisecond)
		write(t, c, "slow ")
		n.SetDelay(addrA, addrB, 0)
		write(t, c, "fast")
		if s := got(); s != "" {
			t.Errorf("arrived at once: %q", s)
		}
		c.Close()
		if err := <-end; got() != "slow fast" || err != io.EOF || time.Since(start) != 100*time.Millisecond {
			t.Errorf("read %q, %v after %v; want slow fast and EOF after 100ms", got(), err, time.Since(start))
		}
		d.Close()
	})
}

func TestKill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		a, b := n.Host(addrA), n.Host(addrB)
		other := b.Process()
		l, err := b.Listen(7000)
		if err != nil {
			t.Fatal(err)
		}
		c, d := pair(t, a, b)
		survivor, _ := pair(t, a, other)
		write(t, d, "arrived")
		n.SetDelay(addrB, addrA, time.Second)
		write(t, d, "in flight")
		b.Kill()
		if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("accept: %v, want ErrClosed", err)
		}
		if _, err := d.Write([]byte("x")); !errors.Is(err, net.ErrClosed) {
			t.Errorf("write of a dead process: %v", err)
		}
		if b, err := io.ReadAll(c); string(b) != "arrived" || !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the peer read %q, %v", b, err)
		}
		if _, err := c.Write([]byte("x")); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the peer's write: %v", err)
		}
		write(t, survivor, "another process of that machine lives")
		if ls := n.Established(); len(ls) != 1 {
			t.Errorf("established: %v, want one connection", ls)
		}
		if _, err := b.Listen(7000); err != nil {
			t.Errorf("restart: %v", err)
		}
	})
}

// A connection counts as Answered once both ends have read data.
func TestAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		c, d := pair(t, n.Host(addrA), n.Host(addrB))
		says := func(want bool) {
			t.Helper()
			if ls := n.Established(); len(ls) != 1 || ls[0].Answered != want {
				t.Errorf("%+v, want answered %v", ls, want)
			}
		}
		read := func(c net.Conn) {
			t.Helper()
			if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
		}
		write(t, c, "a")
		write(t, d, "b")
		says(false)
		read(d)
		says(false)
		read(c)
		says(true)
	})
}

func TestExitFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		c, d := pair(t, n.Host(addrA), n.Host(addrB))
		n.SetDelay(addrB, addrA, time.Second)
		write(t, d, "in flight")
		n.Host(addrB).Exit()
		if b, err := io.ReadAll(c); string(b) != "in flight" || err != nil {
			t.Errorf("the peer read %q, %v", b, err)
		}
	})
}

// A RST that is dropped is not repeated: the peer finds out when it writes.
func TestKillBehindPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		c, _ := pair(t, n.Host(addrA), n.Host(addrB))
		full, _ := pair(t, n.Host(addrA), n.Host(addrB))
		n.Partition(addrA, addrB)
		werr := make(chan error)
		go func() {
			_, err := full.Write(make([]byte, Buffer+1))
			werr <- err
		}()
		_, end := reader(c)
		n.Host(addrB).Kill()
		time.Sleep(time.Minute)
		n.Heal(addrA, addrB)
		synctest.Wait()
		select {
		case err := <-end:
			t.Errorf("Read failed with %v, although the reset was dropped", err)
		default:
		}
		write(t, c, "are you there?")
		if err := <-end; !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("read: %v, want ECONNRESET", err)
		}
		if err := <-werr; !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("blocked Write = %v, want ECONNRESET", err)
		}
	})
}

func TestProbeOfFullWriterAfterHeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		c, _ := pair(t, n.Host(addrA), n.Host(addrB))
		werr := make(chan error)
		go func() {
			_, err := c.Write(make([]byte, Buffer+1)) // fills the receiver's buffer, which is never read
			werr <- err
		}()
		synctest.Wait()
		n.Partition(addrA, addrB)
		n.Host(addrB).Kill()
		n.Heal(addrA, addrB)
		if err := <-werr; !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("write: %v, want ECONNRESET", err)
		}
	})
}

func TestCutLosesWhatWasNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		c, d := pair(t, n.Host(addrA), n.Host(addrB))
		e, _ := pair(t, n.Host(addrA), n.Host(addrC))
		write(t, c, "lost")
		c.(halfCloser).CloseWrite()
		n.Cut(addrB, addrA)
		for _, x := range []net.Conn{c, d} {
			if b, err := io.ReadAll(x); len(b) > 0 || !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("read %q, %v; want no data and ECONNRESET", b, err)
			}
		}
		write(t, e, "not concerned")
	})
}

func TestDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		a, b := n.Host(addrA), n.Host(addrB)
		ctx := context.Background()
		took := func(f func() error, want time.Duration, is error) {
			t.Helper()
			start := time.Now()
			if err := f(); !errors.Is(err, is) || time.Since(start) != want {
				t.Errorf("after %v: %v; want %v: %v", time.Since(start), err, want, is)
			}
		}
		dial := func(ctx context.Context, addr string) func() error {
			return func() error {
				c, err := a.Dial(ctx, addr)
				if err == nil {
					c.Close()
				}
				return err
			}
		}
		short, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		took(dial(ctx, "10.77.0.2:7000"), 0, syscall.ECONNREFUSED)
		took(dial(ctx, "10.77.0.9:7000"), noRouteAfter, syscall.EHOSTUNREACH)
		l, _ := b.Listen(7000)
		if _, err := b.Process().Listen(7000); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("second listener: %v", err)
		}
		n.SetDelay(addrA, addrB, 2*time.Millisecond)
		n.SetDelay(addrB, addrA, 3*time.Millisecond)
		took(dial(ctx, "10.77.0.2:7000"), 5*time.Millisecond, nil)
		n.Block(addrB, addrA) // no answer comes back
		took(dial(ctx, "10.77.0.2:7000"), noReplyAfter, syscall.ETIMEDOUT)
		took(dial(short, "10.77.0.2:7000"), 0, context.DeadlineExceeded)
		done := make(chan error)
		go func() { done <- dial(ctx, "10.77.0.2:7000")() }()
		time.Sleep(time.Second)
		n.Heal(addrA, addrB)
		if err := <-done; err != nil {
			t.Errorf("after heal: %v", err)
		}
		if _, err := a.Dial(ctx, "oxgw02:7000"); err == nil || !strings.Contains(err.Error(), "a name that memnet was told") {
			t.Errorf("Dial of an unknown name = %v, want a lookup error", err)
		}
		n.Name("oxgw02", addrB)
		took(dial(ctx, "oxgw02:7000"), 5*time.Millisecond, nil)
		l.Close()
	})
}

func TestNameHasItsLatestAddresses(t *testing.T) {
	n := New()
	edge := n.Host(addrA).Edge()
	n.Name("peers", addrA)
	n.Name("peers", addrB, addrC)
	got, err := edge.LookupNetIP(t.Context(), "ip", "peers")
	if err != nil || len(got) != 2 || got[0] != addrB || got[1] != addrC {
		t.Errorf("LookupNetIP = %v, %v; want addrB and addrC", got, err)
	}
	n.Name("peers")
	_, err = edge.LookupNetIP(t.Context(), "ip", "peers")
	if dns, ok := err.(*net.DNSError); !ok || !dns.IsNotFound {
		t.Errorf("a name without addresses: %v", err)
	}
}

func TestPacketLossDelaysConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		l, _ := n.Host(addrB).Listen(7000)
		from, _ := n.Host(addrA).Dial(t.Context(), l.Addr().String())
		to, _ := l.Accept()
		n.SetPacketLoss(addrA, addrB, 0.3)
		counts, got := map[time.Duration]int{}, make([]byte, 1)
		for i := range 1000 {
			began := time.Now()
			from.Write([]byte{byte(i)})
			_, err := to.Read(got)
			if err != nil || got[0] != byte(i) {
				t.Fatalf("packet %d: %v, %v", i, got, err)
			}
			counts[time.Since(began)]++
		}
		for took, want := range map[time.Duration]int{0: 700, minRetransmit: 210, 3 * minRetransmit: 63} {
			if counts[took] < want*2/3 || counts[took] > want*4/3 {
				t.Errorf("%d packets took %v, want about %d", counts[took], took, want)
			}
		}
	})
}

func TestBacklogIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		a := n.Host(addrA)
		l, _ := n.Host(addrB).Listen(7000)
		for range Backlog {
			if _, err := a.Dial(context.Background(), "10.77.0.2:7000"); err != nil {
				t.Fatal(err)
			}
		}
		done := make(chan error)
		go func() {
			_, err := a.Dial(context.Background(), "10.77.0.2:7000")
			done <- err
		}()
		time.Sleep(time.Second)
		select {
		case err := <-done:
			t.Fatalf("Dial with a full backlog = %v, want it to block", err)
		default:
		}
		l.Accept()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestNothingIsKeptOfClosedConnections(t *testing.T) {
	n := New()
	a, b := n.Host(addrA), n.Host(addrB)
	for range lastPort - firstPort + 10 { // more than there are ports
		c, d := pair(t, a, b)
		c.Close()
		d.Close()
	}
	if len(n.conns) != 0 || len(a.conns) != 0 || len(b.conns) != 0 || len(a.m.ports) != 0 || len(b.m.ports) != 0 {
		t.Errorf("leaked connections: %d in the network, %d on a, %d on b; leaked ports: %d on a, %d on b", len(n.conns), len(a.conns), len(b.conns), len(a.m.ports), len(b.m.ports))
	}
}

func TestResetFromKilledPeerArrivesAfterHeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		c, _ := pair(t, n.Host(addrA), n.Host(addrB))
		n.Block(addrB, addrA)
		n.Host(addrB).Kill()
		write(t, c, "arrives, but the reset in answer does not")
		_, end := reader(c)
		time.Sleep(time.Minute)
		if len(end) > 0 {
			t.Fatal("the reset arrived through a blocked path")
		}
		n.Heal(addrA, addrB)
		if err := <-end; !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("read: %v, want ECONNRESET", err)
		}
	})
}

func TestResetIsNotPutOffByMoreData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		c, _ := pair(t, n.Host(addrA), n.Host(addrB))
		n.SetDelay(addrB, addrA, time.Second)
		n.Host(addrB).Kill()
		_, end := reader(c)
		start := time.Now()
		for len(end) == 0 && time.Since(start) < time.Minute {
			c.Write([]byte("x"))
			time.Sleep(10 * time.Millisecond)
		}
		if took := time.Since(start); took > time.Second+10*time.Millisecond {
			t.Errorf("the reset took %v, want 1s", took)
		}
	})
}

// A reset discards data in flight and does not wait for that data's longer delay.
func TestResetAfterShorterDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		c, d := pair(t, n.Host(addrA), n.Host(addrB))
		n.SetDelay(addrB, addrA, time.Hour)
		write(t, d, "lost")
		n.SetDelay(addrB, addrA, time.Second)
		n.Host(addrB).Kill()
		start := time.Now()
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) || time.Since(start) != time.Second {
			t.Errorf("Read returned after %v with %v, want 1s and ECONNRESET", time.Since(start), err)
		}
	})
}

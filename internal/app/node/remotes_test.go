// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/redistest"
)

const (
	remoteBeat   = 50 * time.Millisecond
	remoteSilent = 1500 * time.Millisecond
)

// onRemote returns the ccf lines for regions that use the Redis server at addr as a remote cache tier. Near and Load
// have no peers, Told is invalidated, Both is replicated, and Thru is write-through.
func onRemote(addr string, more ...string) []string {
	const r = "jcs.region."
	lines := []string{r + "Near=VC", r + "Load=VC", r + "Told=VC,LTCP", r + "Told.elementattributes.IsLateral=false", r + "Both=VC,LTCP", r + "Thru=VT",
		"jcs.auxiliary.VT.attributes.WriteThrough=true"}
	for _, a := range []string{"VC", "VT"} {
		p := "jcs.auxiliary." + a
		lines = append(lines, p+"=lateral.remote.ValkeyCacheFactory", p+".attributes.FailoverServers="+addr, p+".attributes.KeyPrefix="+a,
			p+".attributes.HeartbeatInterval="+remoteBeat.String(), p+".attributes.LinkTimeout="+remoteSilent.String(), p+".attributes.GetTimeoutMillis=300")
	}
	return append(lines, more...)
}

// onPatientRemote returns the ccf lines for remote regions with long timeouts, so that a busy test
// machine does not look like a server failure.
func onPatientRemote(addr string, more ...string) []string {
	lines := onRemote(addr, more...)
	for _, p := range []string{"jcs.auxiliary.VC", "jcs.auxiliary.VT"} {
		lines = append(lines, p+".attributes.LinkTimeout=20s", p+".attributes.GetTimeoutMillis=20000")
	}
	return lines
}

func (c *services) soon(what string, ok func() bool) {
	c.T.Helper()
	for end := time.Now().Add(60 * time.Second); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			c.T.Fatalf("not within a minute: %s", what)
		}
	}
}

func (c *services) remote(name, region string) cache.RemoteStatus {
	c.T.Helper()
	st := c.region(name, region)
	if len(st.Remotes) != 1 {
		c.T.Fatalf("remote tiers of node %s, region %s = %+v, want one", name, region, st.Remotes)
	}
	return st.Remotes[0]
}

func (c *services) tracked(regions ...string) {
	c.T.Helper()
	for name := range c.nodes {
		for _, r := range regions {
			c.soon(name+" is tracked", func() bool { return c.remote(name, r).Works })
		}
	}
}

// ask returns the value of a key, or "" after a miss or an error.
func (c *services) ask(name, region, key string) string {
	rep, err := c.nodes[name].Do(context.Background(), cache.Command{Op: cache.Get, Region: region, Key: key})
	if err != nil || !rep.Found {
		return ""
	}
	return rep.Element.Value.Bytes
}

// held returns the value of a key in the node's memory, without querying its disk, peers or remote server.
func (c *services) held(name, region, key string) string {
	c.T.Helper()
	rep, err := c.nodes[name].Do(context.Background(), cache.Command{Op: cache.Get, Origin: cache.LocalOnly, Region: region, Key: key})
	if err != nil {
		c.T.Fatal(err)
	}
	return rep.Element.Value.Bytes
}

// Explain reports a key's state on the remote Redis server without counting a hit or a miss, and times out if the
// server hangs.
func TestExplainReportsRemoteTier(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	c := newServices(t)
	c.own(1, onPatientRemote(srv.Addr(), "jcs.region.Short=VC", "jcs.region.Short.elementattributes.IsEternal=false", "jcs.region.Short.elementattributes.MaxLifeSeconds=1000")...)
	c.tracked("Near", "Both", "Short")
	why := func(region, key string) (cache.TierHolding, string) {
		t.Helper()
		x, err := c.nodes["1"].Explain(t.Context(), region, key)
		if err != nil || len(x.Remote) != 1 {
			t.Fatalf("Explain = %+v, %v, want one remote tier", x, err)
		}
		return x.Remote[0], x.Why[len(x.Why)-1]
	}
	c.put("1", "Near", "k", "value")
	c.put("1", "Short", "k", "value")
	c.soon("the write queue is empty", func() bool { return c.remote("1", "Near").Queued+c.remote("1", "Short").Queued == 0 })
	before := c.remote("1", "Near")
	if h, line := why("Near", "k"); h.State != cache.KnownLive || h.Bytes != 5 || h.Left != 0 || h.Name != "VC" || h.Servers != srv.Addr() || h.Waiting ||
		!strings.HasPrefix(line, "remote tier VC ("+srv.Addr()+") has the value of 2") {
		t.Errorf("Explain = %+v, %s, want a 5-byte value in VC", h, line)
	}
	if h, _ := why("Short", "k"); h.State != cache.KnownLive || h.MaxLife != 1000*time.Second || h.Left <= 900*time.Second || h.Left > 1000*time.Second {
		t.Errorf("Explain = %+v, want a value with 900s to 1000s left", h)
	}
	if h, line := why("Near", "nobody"); h.State != cache.KnownAbsent || !strings.HasSuffix(line, "does not have the key") {
		t.Errorf("Explain = %+v, %s, want an absent key", h, line)
	}
	if after := c.remote("1", "Near"); after.Hits != before.Hits || after.Misses != before.Misses {
		t.Errorf("asking why is counted: %+v, before %+v", after, before)
	}
	c.remove("1", "Near", "k")
	c.soon("the removal is there", func() bool { return c.remote("1", "Near").Queued == 0 })
	if h, line := why("Near", "k"); h.State != cache.KnownTombstone || !strings.Contains(line, "has a removal at 2") {
		t.Errorf("Explain = %+v, %s, want a tombstone", h, line)
	}
	c.stop("1")
	c.own(1, onRemote(srv.Addr())...)
	c.tracked("Near")
	srv.Stop() // the paused server accepts connections but does not reply
	c.put("1", "Near", "k", "later")
	if h, line := why("Near", "k"); h.State != cache.KnownLive || !h.Waiting || !strings.Contains(line, "has not received it yet") {
		t.Errorf("Explain = %+v, %s, want a queued write", h, line)
	}
	if h, line := why("Near", "other"); h.Err == "" || !strings.Contains(line, "could not be asked: ") {
		t.Errorf("Explain = %+v, %s, want an error from the paused server", h, line)
	}
	srv.Continue()
}

// Two separate clusters stay coherent through a shared Redis server. All nodes see each other's puts, removals and
// loads, as well as writes made with redis-cli.
func TestTwoMeshesOneRemote(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	a, b := newServices(t), newServices(t)
	b.Net = memnet.New()
	for _, m := range []*services{a, b} {
		m.own(1, onPatientRemote(srv.Addr())...)
		m.own(2, onPatientRemote(srv.Addr())...)
		m.wait(2)
		m.tracked("Near", "Told", "Both", "Thru")
	}
	everywhere := func(region, key, want string) {
		t.Helper()
		for i, m := range []*services{a, b} {
			for _, n := range []string{"1", "2"} {
				m.soon(fmt.Sprintf("mesh %d, node %s: %s of %s is %q", i, n, key, region, want), func() bool { return m.ask(n, region, key) == want })
			}
		}
	}
	for _, region := range []string{"Near", "Told", "Both", "Thru"} {
		a.put("1", region, "k", "1")
		everywhere(region, "k", "1")
		b.put("2", region, "k", "2")
		everywhere(region, "k", "2")
		a.put("2", region, "k", "3")
		everywhere(region, "k", "3")
		a.remove("1", region, "k")
		everywhere(region, "k", "")
		b.put("1", region, "p:1", "v")
		b.put("1", region, "q", "v")
		everywhere(region, "p:1", "v")
		a.removePrefix("2", region, "p:")
		everywhere(region, "p:1", "")
		everywhere(region, "q", "v")
		if _, err := b.nodes["2"].Do(t.Context(), cache.Command{Op: cache.RemoveAll, Region: region}); err != nil {
			t.Fatal(err)
		}
		everywhere(region, "q", "")
		prefix := "VC:"
		if region == "Thru" {
			prefix = "VT:"
		}
		srv.CLI("SET", prefix+region+":out", "side")
		everywhere(region, "out", "side")
		srv.CLI("SET", prefix+region+":out", "changed")
		everywhere(region, "out", "changed")
	}
	if got := a.verify("1", false); got.Verdict != cache.Equal && got.Region == "Both" {
		t.Errorf("Verify = %+v, want Equal", got)
	}
	loads := 0
	load := func(context.Context) (string, error) { loads++; return "loaded", nil }
	if v, err := a.in("1", "Load").GetOrLoad(t.Context(), "l", load); v != "loaded" || err != nil {
		t.Fatalf("GetOrLoad = %q, %v, want loaded", v, err)
	}
	everywhere("Load", "l", "loaded")
	if v, err := b.in("2", "Load").GetOrLoad(t.Context(), "l", load); v != "loaded" || err != nil || loads != 1 {
		t.Errorf("GetOrLoad = %q, %v after %d loads, want loaded after 1", v, err, loads)
	}
	// A node keeps its own write in memory when the server sends the invalidation for that write.
	a.put("1", "Near", "own", "v")
	a.soon("the write queue is empty", func() bool { return a.remote("1", "Near").Queued == 0 })
	a.soon("its invalidation is verified", func() bool { return a.remote("1", "Near").Kept > 0 })
	if a.held("1", "Near", "own") != "v" {
		t.Error("a node's own write was dropped by its invalidation")
	}
}

// A load that started before another node's removal cannot resurrect the key on the remote Redis server, even if the
// loading node missed the removal.
func TestRemoteLateLoad(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	way := newSilence(t, srv.Addr())
	c := newServices(t)
	c.own(1, onRemote(way.l.Addr().String(), "jcs.region.Near.cacheattributes.StaleMax=1h")...)
	c.own(2, onPatientRemote(srv.Addr())...)
	c.wait(2)
	c.tracked("Near")
	began, goOn := make(chan struct{}), make(chan struct{})
	var done sync.WaitGroup
	done.Go(func() {
		_, err := c.in("1", "Near").GetOrLoad(context.Background(), "k", func(context.Context) (string, error) {
			close(began)
			<-goOn
			return "old", nil
		})
		if err != nil {
			t.Error(err)
		}
	})
	<-began
	way.hush.Store(true)
	c.remove("2", "Near", "k")
	c.soon("the removal is written", func() bool { return c.remote("2", "Near").Queued == 0 })
	close(goOn)
	done.Wait()
	if c.held("1", "Near", "k") != "old" || c.remote("1", "Near").Queued != 1 {
		t.Errorf("the load was not kept and noted: the test shows nothing; %+v", c.remote("1", "Near"))
	}
	way.hush.Store(false)
	c.soon("the write queue is empty", func() bool { return c.remote("1", "Near").Queued == 0 })
	c.tracked("Near")
	for _, n := range []string{"1", "2"} {
		c.soon("nobody has the old value", func() bool { return c.ask(n, "Near", "k") == "" })
	}
	if got := c.get("2", "Near", "k"); got != "" {
		t.Errorf("Get after the removal = %q, want a miss", got)
	}
}

// With WriteThrough, a put either reaches the server before it returns or fails with ErrNotReplicated.
func TestRemoteWriteThrough(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	c := newServices(t)
	n := c.own(1, onPatientRemote(srv.Addr())...)
	c.tracked("Thru")
	put := func(v string) error {
		_, err := n.Do(t.Context(), cache.Command{Op: cache.Put, Region: "Thru", Key: "k", Value: cache.Value{Bytes: v}})
		return err
	}
	for i := range 20 {
		if err := put(fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
		if got := srv.CLI("HVALS", "VT:Thru:k"); got != fmt.Sprint(i) {
			t.Errorf("put %d, the server has %q", i, got)
		}
	}
	n = c.own(2, onRemote(srv.Addr())...)
	c.tracked("Thru")
	srv.Stop()
	if err := put("stopped"); !errors.Is(err, cache.ErrNotReplicated) {
		t.Errorf("Put with a paused server = %v, want ErrNotReplicated", err)
	}
	srv.Continue()
	c.soon("the write reaches the server", func() bool { return srv.CLI("HVALS", "VT:Thru:k") == "stopped" })
}

// A stopping node flushes its queued writes to the remote Redis server.
func TestRemoteDrains(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	c := newServices(t)
	n := c.own(1, onPatientRemote(srv.Addr())...)
	c.tracked("Near")
	srv.Stop()
	for i := range 2000 {
		c.put("1", "Near", fmt.Sprint("k", i), "v")
	}
	var over sync.WaitGroup
	over.Go(func() { c.stop("1") })
	c.soon("it has left, and only what waits is to be written", func() bool {
		_, err := n.Do(t.Context(), cache.Command{Op: cache.Get, Region: "Near", Key: "k1"})
		return errors.Is(err, cache.ErrClosed)
	})
	srv.Continue()
	over.Wait()
	if got := len(srv.CLI("--raw", "KEYS", "VC:Near:*")); got < 2000*len("VC:Near:k") {
		t.Errorf("KEYS returned %d bytes, too few for 2000 keys", got)
	}
}

// A silence is a TCP proxy that drops all data while hush is set but keeps connections open, like an
// unplugged cable.
type silence struct {
	t    *testing.T
	to   string
	l    net.Listener
	hush atomic.Bool
	wg   sync.WaitGroup
	mu   sync.Mutex
	all  []net.Conn
}

func newSilence(t *testing.T, to string) *silence {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &silence{t: t, to: to, l: l}
	s.wg.Go(s.accept)
	t.Cleanup(func() {
		l.Close()
		s.mu.Lock()
		for _, c := range s.all {
			c.Close()
		}
		s.mu.Unlock()
		s.wg.Wait()
	})
	return s
}

func (s *silence) accept() {
	for {
		c, err := s.l.Accept()
		if err != nil {
			return
		}
		up, err := net.Dial("tcp", s.to)
		if err != nil {
			c.Close()
			continue
		}
		s.mu.Lock()
		s.all = append(s.all, c, up)
		s.mu.Unlock()
		s.wg.Go(func() { s.pass(c, up) })
		s.wg.Go(func() { s.pass(up, c) })
	}
}

// pass copies bytes, discarding them while hush is set. A connection that lost bytes is closed when
// traffic resumes.
func (s *silence) pass(from, to net.Conn) {
	defer to.Close()
	b := make([]byte, 64<<10)
	lost := false
	for {
		n, err := from.Read(b)
		if hush := s.hush.Load(); hush {
			lost = true
		} else if lost {
			return
		} else if _, werr := to.Write(b[:n]); werr != nil {
			return
		}
		if err != nil {
			if !errors.Is(err, io.EOF) {
				return
			}
			return
		}
	}
}

// A stale value is served for at most LinkTimeout plus StaleMax, as docs/jcs/disk.md promises. The
// test uses the worst case: the value changes just as the connection stops responding.
func TestRemoteStaleBound(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	for when, most := range map[string]time.Duration{"serve": remoteSilent + 300*time.Millisecond, "bypass": remoteSilent, "drop": remoteSilent} {
		t.Run(when, func(t *testing.T) {
			t.Parallel()
			way := newSilence(t, srv.Addr())
			c := newServices(t)
			lines := onRemote(way.l.Addr().String(), "jcs.region.Near.cacheattributes.WhenLinkDown="+when, "jcs.region.Near.cacheattributes.StaleMax=300ms",
				"jcs.auxiliary.VC.attributes.KeyPrefix="+when)
			c.own(1, lines...)
			c.tracked("Near")
			srv.CLI("SET", when+":Near:k", "old")
			c.soon("the old value is cached", func() bool { return c.ask("1", "Near", "k") == "old" && c.held("1", "Near", "k") == "old" })
			if got := c.region("1", "Near").StaleMost; got < most {
				t.Errorf("the status says %v at most, the bound is %v", got, most)
			}
			way.hush.Store(true)
			srv.CLI("SET", when+":Near:k", "new")
			changed := time.Now()
			served := false
			last, stalled := changed, time.Duration(0) // the longest pause of this loop delays the node's timers, too
			const late = 250 * time.Millisecond        // allowance for timers on a busy machine
			for time.Since(changed) < most+time.Second {
				asked := time.Now()
				last, stalled = asked, max(stalled, asked.Sub(last))
				got := c.held("1", "Near", "k")
				rep, err := c.nodes["1"].Do(t.Context(), cache.Command{Op: cache.Get, Region: "Near", Key: "k"})
				if err == nil && rep.Found && rep.Element.Value.Bytes == "old" {
					if served = true; asked.Sub(changed) > most+late+stalled {
						t.Fatalf("old %v after the change, at most %v are promised (memory: %q)", asked.Sub(changed), most, got)
					}
				}
				time.Sleep(time.Millisecond)
			}
			if !served {
				t.Error("the old value was not served at all: the test shows nothing")
			}
			way.hush.Store(false)
			c.tracked("Near")
			c.soon("the new value is served", func() bool { return c.ask("1", "Near", "k") == "new" })
			c.soon("the new value is cached", func() bool { return c.ask("1", "Near", "k") == "new" && c.held("1", "Near", "k") == "new" })
		})
	}
}

// While a node bypasses its memory because a peer is unreachable, reads go to the remote Redis server.
func TestRemoteServesBypassed(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	c := newServices(t)
	for i := range 2 {
		c.own(i+1, onPatientRemote(srv.Addr(), "jcs.region.Told.cacheattributes.WhenLinkDown=bypass", "LinkTimeout=200ms", "HeartbeatInterval=20ms")...)
	}
	c.wait(2)
	c.tracked("Told")
	c.put("1", "Told", "k", "1")
	c.soon("the write queue is empty", func() bool { return c.remote("1", "Told").Queued == 0 })
	c.die("2")
	c.soon("it is bypassed", func() bool { c.get("1", "Told", "k"); return c.region("1", "Told").Stats.Bypassed > 0 })
	srv.CLI("SET", "VC:Told:k", "2")
	for range 10 {
		if got := c.get("1", "Told", "k"); got != "2" {
			t.Fatalf("Get = %q, want the server's value 2", got)
		}
	}
}

// While the remote Redis server is down, regions follow their WhenLinkDown setting. With bypass, every GetOrLoad
// calls the loader.
func TestRemoteGone(t *testing.T) {
	t.Parallel()
	c := newServices(t)
	c.own(1, onRemote(fmt.Sprint("127.0.0.1:", lab.Port(t)), "jcs.auxiliary.VC.attributes.DrainTimeout=100ms",
		"jcs.region.Near.cacheattributes.WhenLinkDown=bypass", "jcs.region.Told.cacheattributes.StaleMax=1h")...)
	near := c.in("1", "Near")
	loads := 0
	for range 3 {
		v, err := near.GetOrLoad(t.Context(), "k", func(context.Context) (string, error) { loads++; return "v", nil })
		if v != "v" || err != nil {
			t.Fatalf("GetOrLoad = %q, %v, want v", v, err)
		}
	}
	if loads != 3 || c.region("1", "Near").Stats.Bypassed == 0 {
		t.Errorf("%d loads, %+v, want 3 loads that bypass memory", loads, c.region("1", "Near").Stats)
	}
	c.put("1", "Told", "k", "v")
	c.expect("1", "Told", "k", "v")
	c.put("1", "Both", "k", "v")
	c.expect("1", "Both", "k", "v")
	if st := c.remote("1", "Near"); st.Works || st.Why == "" {
		t.Errorf("remote tier = %+v, want a failure with a reason", st)
	}
}

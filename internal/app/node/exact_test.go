// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/testutil/memnet"
	"lateral/lateraltest"
)

func exactHost(n *memnet.Net, i byte) *memnet.Host {
	return n.Host(netip.AddrFrom4([4]byte{10, 0, 0, i}))
}

func openExact(t *testing.T, n *memnet.Net, i byte, stateDir, more string) (*lateral.Region[string], error) {
	c, err := ccf.Parse(ccf.Source{Name: "x.ccf", Data: []byte("jcs.region.X.cacheattributes.Mode=exact\n" + more)})
	if err != nil {
		t.Fatal(err)
	}
	node, err := lateral.Open(t.Context(), lateral.Config{Host: fmt.Sprint("h", i), Service: fmt.Sprint("s", i), CCF: c, StateDir: stateDir,
		Network: exactHost(n, i).Edge(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { node.Close() })
	return lateral.In(node, "X", lateral.Text)
}

// exactPair starts two hosts, gives them time to form the consensus group of region X, and returns the first host's
// region.
func exactPair(t *testing.T, n *memnet.Net, stateDir, more string) *lateral.Region[string] {
	first, err := openExact(t, n, 1, stateDir, more)
	if _, other := openExact(t, n, 2, stateDir, more); err != nil || other != nil {
		t.Fatalf("opening the two nodes: %v, %v", err, other)
	}
	time.Sleep(10 * time.Second)
	return first
}

func TestFoundingWaitsForSilentListedPeers(t *testing.T) {
	const listed = "jcs.auxiliary.LTCP.attributes.TcpListenerPort=57462\njcs.auxiliary.LTCP.attributes.TcpServers=10.0.0.1:57462,10.0.0.2:57462,10.0.0.3:57462\n"
	for name, c := range map[string]struct {
		more          string
		silent, waits bool
	}{"silent": {listed, true, true}, "refusing": {listed, false, false}, "with Founders": {listed + "jcs.region.X.cacheattributes.Founders=2", true, false}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := memnet.New()
				if !c.silent {
					exactHost(n, 3)
				}
				err := exactPair(t, n, t.TempDir(), c.more).Put(t.Context(), "k", "v")
				if c.waits != (err != nil) || c.waits && !(errors.Is(err, cache.ErrNoMajority) && strings.Contains(err.Error(), "10.0.0.3:57462")) {
					t.Error(err)
				}
			})
		})
	}
}

func TestMemberListInMemory(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "lateral")
	defer os.RemoveAll(dir)
	if mounts, _ := os.ReadFile("/proc/mounts"); err != nil || !strings.Contains(string(mounts), " /dev/shm tmpfs ") {
		t.Skip("needs a tmpfs at /dev/shm")
	}
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		_, err := openExact(t, n, 3, dir, "")
		if st := exactPair(t, n, dir, "").Stats().Exact; err != nil || !strings.Contains(fmt.Sprint(st.Warnings), "s1.members is in memory") {
			t.Errorf("Open = %v, status %+v, want a warning that the member list is in memory", err, st)
		}
	})
}

func TestMemberListThatCannotBeRead(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "s1.members")
	if err := os.WriteFile(file, []byte(`{"X":["h2`), 0o600); err != nil {
		t.Fatal(err)
	}
	for stateDir, want := range map[string]string{dir: file + " is corrupt", file: "state directory"} {
		if _, err := openExact(t, memnet.New(), 1, stateDir, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want %q", err, want)
		}
	}
}

func TestMemberListThatCannotBeWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir := memnet.New(), filepath.Join(t.TempDir(), "state")
		r, err := openExact(t, n, 1, dir, "")
		_, other := openExact(t, n, 2, t.TempDir(), "")
		if err := errors.Join(err, other, os.Remove(dir)); err != nil {
			t.Fatal(err)
		}
		warns := func() bool {
			time.Sleep(15 * time.Second)
			return strings.Contains(fmt.Sprint(r.Stats().Exact.Warnings), "cannot be recorded")
		}
		if !warns() || r.Put(t.Context(), "k", "v") != nil {
			t.Fatalf("status = %+v, want a warning about the member list and working writes", r.Stats().Exact)
		}
		if err := os.Mkdir(dir, 0o700); err != nil || warns() {
			t.Fatalf("Mkdir = %v, status %+v, want the warning cleared", err, r.Stats().Exact)
		}
		if text, err := os.ReadFile(filepath.Join(dir, "s1.members")); string(text) != `{"X":["h2/s2"]}`+"\n" {
			t.Errorf("member list = %s, %v, want h2/s2 for X", text, err)
		}
	})
}

// A lockedLog is a log buffer that is safe for concurrent use.
type lockedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lockedLog) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), text)
}

func TestLastNodeAndNextFoundingWarnOfTheLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := ccf.Parse(ccf.Source{Name: "x.ccf", Data: []byte("jcs.region.X.cacheattributes.Mode=exact\njcs.region.X.cacheattributes.Founders=1")})
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		for _, restarted := range []bool{false, true} {
			var log lockedLog
			n, err := lateral.Open(t.Context(), lateral.Config{Host: "h", CCF: c, StateDir: dir, Network: exactHost(memnet.New(), 1).Edge(),
				Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
			if err != nil {
				t.Fatal(err)
			}
			r, err := lateral.In(n, "X", lateral.Text)
			if err := errors.Join(err, n.WaitReady(t.Context()), r.Put(t.Context(), "k", "v"), n.Close()); err != nil {
				t.Fatal(err)
			}
			if !log.has("region stops with this node") || !log.has("keys=1") || log.has("was formed again") != restarted {
				t.Errorf("wrong data loss warnings (restarted: %t):\n%s", restarted, &log.text)
			}
		}
	})
}

func TestCloseBehindAPartitionFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 2, ccf.Source{Name: "x.ccf", Data: []byte("jcs.region.X.cacheattributes.Mode=exact")})
		time.Sleep(5 * time.Second)
		if err := lateraltest.In(c, 0, "X", lateral.Text).Put(t.Context(), "k", "v"); err != nil {
			t.Fatal(err)
		}
		c.Partition(0)
		if err := c.Stop(0); !errors.Is(err, cache.ErrNotReplicated) || !strings.Contains(err.Error(), "exact region X") {
			t.Errorf("error = %v, want ErrNotReplicated mentioning exact region X", err)
		}
	})
}

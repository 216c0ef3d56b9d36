// SPDX-License-Identifier: Apache-2.0

package region

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/zeebo/xxh3"
	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// base is the initial time of the tests' manual clock, in Unix milliseconds.
const base = int64(1_700_000_000_000)

// sum is a minimal digest of a region's contents: the sum of the hashes of all key and version
// pairs.
type sum struct{ atomic.Uint64 }

func (d *sum) Add(key string, s cache.Stamp)            { d.Uint64.Add(mix(key, s)) }
func (d *sum) Remove(key string, s cache.Stamp)         { d.Uint64.Add(-mix(key, s)) }
func (d *sum) Reset()                                   { d.Store(0) }
func (d *sum) Replace(key string, old, now cache.Stamp) { d.Remove(key, old); d.Add(key, now) }

func mix(key string, s cache.Stamp) uint64 {
	b := binary.BigEndian.AppendUint64([]byte(key), s.Time)
	return xxh3.Hash(binary.BigEndian.AppendUint64(b, uint64(s.Node)))
}

// A recorder is a fake disk, peer link or remote store that records the changes that it is sent.
type recorder struct {
	mu      sync.Mutex
	changes []cache.Change
	void    []cache.Element // notices that a key's stored version is outdated
	serves  bool            // makes Look return the recorded puts
}

func (a *recorder) Append(c *cache.Change) {
	own := *c
	own.Element.Value.Bytes = strings.Clone(own.Element.Value.Bytes)
	a.Note(own)
}

func (a *recorder) Note(c cache.Change) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c.Op == cache.Put && c.Element.State == cache.Forgotten {
		a.void = append(a.void, c.Element)
		return
	}
	a.changes = append(a.changes, c)
}

func (a *recorder) Fetch(context.Context, string, string) (e cache.Element, ok bool, err error) {
	return
}

// take returns what was sent since the last call, like "put k=v, remove k".
func (a *recorder) take() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	var out []string
	for _, c := range a.changes {
		s := c.Op.String() + " " + cache.KeyText(c.Element.Key)
		if c.Op == cache.Put {
			s += "=" + c.Element.Value.Bytes
		}
		if c.Hash != 0 {
			s += "#"
		}
		out = append(out, strings.TrimSpace(s))
	}
	a.changes = nil
	return strings.Join(out, ", ")
}

// A rig is a region under test, with a manual clock and fakes that record what it sends to its
// disk, peers and remote store.
type rig struct {
	*Region
	t           rapid.TB
	now         int64
	digest      sum
	disk, peers recorder
	remote      recorder
}

var (
	sendsValues   = Filters{UseLateral: true, UseRemote: true, UseDisk: true, AllowPut: true, FilterRemoveByHashCode: true}
	sendsRemovals = Filters{UseLateral: true, UseRemote: true, UseDisk: true, AllowPut: true, IssueRemoveOnPut: true, FilterRemoveByHashCode: true}
)

// open returns a test region in mode m with a fake disk, a fake remote store and, unless m is
// Local, a fake peer link.
func open(t rapid.TB, m Mode, s Settings) *rig {
	t.Helper()
	g := &rig{t: t, now: base}
	if s.Name == "" {
		s.Name = "test"
	}
	if s.Attr == (cache.Attributes{}) {
		s.Attr = cache.DefaultAttributes
	}
	lateral := sendsValues
	if m == Invalidate {
		lateral = sendsRemovals
	}
	if m != Local {
		s.Auxiliaries = append(s.Auxiliaries, Binding{Name: "LTCP", Kind: cache.Lateral, Aux: &g.peers, Filters: lateral})
	}
	s.Auxiliaries = append(s.Auxiliaries,
		Binding{Name: "DC", Kind: cache.Disk, Aux: &g.disk, Filters: lateral},
		Binding{Name: "RC", Kind: cache.RemoteTier, Aux: &g.remote, Filters: lateral})
	r, err := New(s, &cache.Clock{Node: 1}, &g.digest)
	if err != nil {
		t.Fatal(err)
	}
	if r.Mode() != m {
		t.Fatalf("mode %s, want %s", r.Mode(), m)
	}
	g.Region = r
	return g
}

// do applies a command that must not fail.
func (g *rig) do(c cache.Command) cache.Reply {
	g.t.Helper()
	rep, err := g.Apply(g.now, c)
	if err != nil {
		g.t.Fatalf("%s %q: %v", c.Op, c.Key, err)
	}
	return rep
}

func (g *rig) put(key, value string) cache.Reply {
	g.t.Helper()
	return g.do(cache.Command{Op: cache.Put, Key: key, Value: text(value)})
}

func (g *rig) remove(key string) cache.Reply {
	g.t.Helper()
	return g.do(cache.Command{Op: cache.Remove, Key: key})
}

// see fails unless key has the value want. An empty want means that the key must be absent.
func (g *rig) see(key, want string) {
	g.t.Helper()
	e, ok := g.Get(g.now, key)
	if got := e.Value.Bytes; got != want || ok != (want != "") {
		g.t.Errorf("%s is %q (%v), want %q", key, got, ok, want)
	}
}

// wantSent checks the changes that the peers, the disk and the remote tier have received since the
// last call.
func (g *rig) wantSent(peers, disk, remote string) {
	g.t.Helper()
	for _, c := range []struct{ who, got, want string }{
		{"peers", g.peers.take(), peers}, {"the disk", g.disk.take(), disk}, {"the remote", g.remote.take(), remote},
	} {
		if c.got != c.want {
			g.t.Errorf("%s received %q, want %q", c.who, c.got, c.want)
		}
	}
}

func (g *rig) pass(d time.Duration) { g.now += d.Milliseconds() }

// shares returns, by key, the entries that the region would offer to peers in a sync.
func (g *rig) shares() map[string]cache.Element {
	all := map[string]cache.Element{}
	g.Merge().Each(func(e cache.Element) bool {
		if _, twice := all[e.Key]; twice {
			g.t.Errorf("Each offers %q twice", e.Key)
		}
		all[e.Key] = e
		return true
	})
	return all
}

// audit checks the region's invariants: the digest matches the shared entries, the counters are
// correct and the limits hold.
func (g *rig) audit() error {
	var want uint64
	for _, e := range g.shares() {
		want += mix(e.Key, e.Version())
	}
	if got := g.digest.Load(); got != want {
		return fmt.Errorf("digest = %x, want %x, the sum of the shared entries", got, want)
	}
	return auditTable(g.mem)
}

func auditTable(t *store.Table) error {
	if violation := invariant.Catch(t.Check); violation != "" {
		return violation
	}
	return nil
}

// reopen recreates an empty region's table with the given shard count and tombstone limit. 0
// selects the default.
func (g *rig) reopen(shards int, tombstones int64) {
	c := g.tableConfig()
	c.Shards, c.MaxTombstones = shards, tombstones
	g.open(store.New(c), &g.digest)
}

func (g *rig) mustAudit() {
	g.t.Helper()
	if err := g.audit(); err != nil {
		g.t.Error(err)
	}
}

func text(s string) cache.Value { return cache.Value{Bytes: s} }

// at returns a stamp of node, ms milliseconds after base.
func at(ms int64, node cache.NodeID) cache.Stamp { return cache.StampAt(base+ms, node) }

// Mode and the constants below are aliases that keep test tables short.
type Mode = coherence.Mode

const (
	Local      = coherence.Local
	Invalidate = coherence.Invalidate
	Replicate  = coherence.Replicate
)

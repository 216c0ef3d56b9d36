// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/testutil/memfs"
	"lateral/internal/testutil/memnet"
)

// An exactPairOnDisks is two hosts that persist the region X (Mode=exact) on simulated disks. If a test adds a third
// disk, its node gets the first host's name.
type exactPairOnDisks struct {
	t     *testing.T
	net   *memnet.Net
	disks []*memfs.Disk
	nodes [3]*node.Node
	kill  context.CancelFunc
	log   lockedLog
}

func newExactPairOnDisks(t *testing.T) *exactPairOnDisks {
	p := &exactPairOnDisks{t: t, net: memnet.New(), disks: []*memfs.Disk{memfs.New(), memfs.New()}}
	p.start()
	t.Cleanup(p.powerFail)
	return p
}

func (p *exactPairOnDisks) start() {
	const lines = "jcs.region.X.cacheattributes.Mode=exact\njcs.region.X.cacheattributes.Persist=true\n"
	ctx, cancel := context.WithCancel(context.Background())
	p.kill = cancel
	for i, disk := range p.disks {
		c, err := ccf.Parse(ccf.Source{Name: "x.ccf", Data: []byte(lines)})
		if err == nil {
			p.nodes[i], err = node.Open(ctx, node.Config{Host: fmt.Sprint("h", i%2), CCF: c, StateDir: "/state", FS: disk.Mount(),
				Network: exactHost(p.net, byte(i+1)).Edge(), Logger: slog.New(slog.NewTextHandler(&p.log, nil))})
		}
		if err != nil {
			p.t.Fatal(err)
		}
	}
	time.Sleep(5 * time.Second)
}

func (p *exactPairOnDisks) powerFail() {
	for _, disk := range p.disks {
		disk.PowerFail(rand.New(rand.NewPCG(1, 2)))
	}
	p.kill()
	for _, n := range p.nodes[:len(p.disks)] {
		<-n.Done()
	}
}

func (p *exactPairOnDisks) do(i int, op cache.Op, key, value string) (cache.Reply, error) {
	return p.nodes[i].Do(p.t.Context(), cache.Command{Region: "X", Op: op, Key: key, Value: cache.Value{Bytes: value}})
}

func (p *exactPairOnDisks) must(i int, op cache.Op, key, value string) cache.Reply {
	p.t.Helper()
	rep, err := p.do(i, op, key, value)
	if err != nil {
		p.t.Fatal(err)
	}
	return rep
}

func TestExactFilesFollowTheData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, value := newExactPairOnDisks(t), strings.Repeat("v", 256<<10)
		for i := range 48 {
			p.must(i%2, cache.Put, fmt.Sprint(i%24), value)
			time.Sleep(100 * time.Millisecond)
		}
		p.powerFail()
		p.start()
		for i := range 24 {
			if got := p.must(1, cache.Get, fmt.Sprint(i), "").Element.Value.Bytes; got != value {
				t.Fatalf("key %d has %d bytes", i, len(got))
			}
		}
		p.must(0, cache.RemoveAll, "", "")
		time.Sleep(time.Second)
		if used := p.disks[0].Used(); used > 5<<20 {
			t.Errorf("an empty region takes %d bytes: %v", used, p.disks[0].Files())
		}
	})
}

func TestExactCloneWithTheSameNameIsAThirdMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newExactPairOnDisks(t)
		p.must(0, cache.Put, "key", "kept")
		p.powerFail()
		p.disks = append(p.disks, p.disks[0].Clone())
		p.start()
		time.Sleep(10 * time.Second)
		for i := range p.disks {
			if got := p.must(i, cache.Get, "key", "").Element.Value.Bytes; got != "kept" {
				t.Errorf("node %d has %q", i, got)
			}
		}
		st := p.nodes[1].Status()
		i := slices.IndexFunc(st.Regions, func(r cache.RegionStatus) bool { return r.Exact != nil })
		if group := st.Regions[i].Exact; len(group.Members) != 3 || group.SurvivesVoters != 1 {
			t.Errorf("group = %+v, want 3 members that survive 1 failure\n%s", group, &p.log.text)
		}
	})
}

func TestExactRegionReportsAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newExactPairOnDisks(t)
		p.must(0, cache.Put, "key", "kept")
		p.disks[1].SetFailure(syscall.ENOSPC)
		if _, err := p.do(0, cache.Put, "other", "v"); !errors.Is(err, cache.ErrInDoubt) && !errors.Is(err, cache.ErrNoMajority) {
			t.Fatal(err)
		}
		_, err := p.do(0, cache.Put, "key", "refused")
		if !errors.Is(err, cache.ErrNoMajority) || !strings.Contains(err.Error(), "no space left") {
			t.Errorf("error = %v, want ErrNoMajority mentioning no space left", err)
		}
		if p.nodes[1].Ready() == nil || !p.log.has("problem with its disk") {
			t.Errorf("the node with the full disk is ready or logged no problem:\n%s", &p.log.text)
		}
		if st := p.nodes[1].Status().Persistence; !strings.Contains(fmt.Sprint(st.Problems), "exact region X") {
			t.Errorf("persistence = %+v, want a problem with exact region X", st)
		}
		p.disks[1].SetFailure(nil)
		time.Sleep(5 * time.Second)
		if got := p.must(1, cache.Get, "key", "").Element.Value.Bytes; got != "kept" || !p.log.has("works again") {
			t.Errorf("Get = %q, want kept and a logged recovery\n%s", got, &p.log.text)
		}
	})
}

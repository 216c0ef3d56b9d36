// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/beacon"
	"lateral/internal/invitation"
	"lateral/secret"
)

// A site is hosts with disks, which are configured by the fields of Config, in a network without multicast.
type site struct {
	*cluster
	dir    string
	secret secret.Secret
	name   string // of all hosts; "": each has its own
}

func newSite(t *testing.T) *site {
	dir := t.TempDir() // first, so that it is removed after the nodes have closed
	return &site{cluster: newCluster(t), dir: dir, secret: secret.New()}
}

func (s *site) invitedBy(host int) string {
	return invitation.Invitation{Cluster: "shop", Secret: s.secret, Addresses: []string{hostAddr(host).String() + ":7462"}}.Text()
}

func (s *site) founding() string {
	return invitation.Invitation{Cluster: "shop", Secret: s.secret}.Text()
}

func (s *site) open(host int, join string) (*lateral.Node, error) {
	name := fmt.Sprint(host)
	s.stop(host)
	s.procs[name] = s.net.Host(hostAddr(host)).Edge()
	n, err := lateral.Open(context.Background(), lateral.Config{Host: cmp.Or(s.name, "h"+name), Join: join, Regions: []lateral.RegionConfig{{Name: "R"}},
		StateDir: filepath.Join(s.dir, name), Network: noMulticast{s.procs[name]}, Logger: slog.New(slog.NewTextHandler(logTo{s.t, name}, nil))})
	if err == nil {
		s.nodes[name] = n
	}
	return n, err
}

func (s *site) start(host int, join string) *lateral.Node {
	s.t.Helper()
	n, err := s.open(host, join)
	if err != nil {
		s.t.Fatal(err)
	}
	return n
}

func (s *site) stop(hosts ...int) {
	for _, host := range hosts {
		if n := s.nodes[fmt.Sprint(host)]; n != nil {
			n.Close()
			delete(s.nodes, fmt.Sprint(host))
		}
	}
}

func (s *site) expectKeys(host int, want ...string) {
	s.t.Helper()
	n := s.nodes[fmt.Sprint(host)]
	if err := n.WaitReady(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	r, _ := lateral.In(n, "R", lateral.Text)
	if got := slices.Sorted(r.Keys()); !slices.Equal(got, want) {
		s.t.Errorf("host %d has %q, want %q", host, got, want)
	}
}

// noMulticast gives each node a group of its own.
type noMulticast struct{ lateral.Network }

func (n noMulticast) Multicast(c beacon.Config) (beacon.Conn, func(context.Context) error, error) {
	c.Group = netip.AddrPortFrom(c.Group.Addr(), uint16(groups.Add(1)))
	return n.Network.Multicast(c)
}

var groups atomic.Int32

func TestJoinKeepsOnlyTheFoundersData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		if st := s.start(1, "").Status().Endpoints[0]; !st.Standalone || st.Listen+st.Group != "" {
			t.Errorf("without a cluster: %+v", st)
		}
		s.put("1", "R", "session", "anna")
		time.Sleep(time.Second)
		r, _ := lateral.In(s.start(2, ""), "R", lateral.Text)
		if err := r.Clear(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.put("2", "R", "trial", "x")

		s.start(1, s.founding())
		s.start(2, s.invitedBy(1))
		s.wait(2)
		s.expectKeys(1, "session")
		s.expectKeys(2, "session")
		if aside, _ := filepath.Glob(filepath.Join(s.dir, "*", "lateral.data.before-join-*")); len(aside) != 1 || !strings.Contains(aside[0], "/2/") {
			t.Errorf("set aside: %q", aside)
		}

		s.stop(1, 2) // only the first start sets data aside
		s.start(2, s.invitedBy(1))
		s.expectKeys(2, "session")
	})
}

func TestMemberDoesNotServeStandalone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.start(1, s.founding())
		s.start(2, s.invitedBy(1))
		s.wait(2)
		s.put("1", "R", "session", "anna")
		if _, err := s.open(1, ""); err == nil || !strings.Contains(err.Error(), "belongs to cluster shop") || !strings.Contains(err.Error(), "h2/lateral") {
			t.Fatalf("standalone: %v", err)
		}
		if err := os.Remove(filepath.Join(s.dir, "1", "lateral.data", "cluster.json")); err != nil { // as the error says
			t.Fatal(err)
		}
		s.start(1, "")
		s.expectKeys(1, "session")
	})
}

func TestInvitedNodeMissesItsClusterUntilTheFirstLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.net.Host(hostAddr(1))
		for range 2 {
			n := s.start(2, s.invitedBy(1))
			time.Sleep(5 * time.Minute)
			if st := n.Mesh(); st.Complete || !strings.Contains(fmt.Sprint(st.Missing), "10.0.0.1:7462") {
				t.Errorf("alone: %+v", st)
			}
		}
		s.start(1, s.founding())
		s.wait(2)
	})
}

func TestInvitedNodeWaitsForRestartOfInviter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.start(1, s.invitedBy(1)) // its own invitation does not hold it back
		s.put("1", "R", "session", "anna")
		s.stop(1)
		n := s.start(2, s.invitedBy(1))
		time.Sleep(20 * time.Second)
		if err := n.Ready(); err == nil || !strings.Contains(err.Error(), "10.0.0.1:7462") {
			t.Errorf("without the cluster's data: %v", err)
		}
		s.start(1, s.founding())
		s.wait(2)
		s.expectKeys(2, "session")
	})
}

func TestClusterOutlivesTheInvitingHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.start(1, s.founding())
		s.start(2, s.invitedBy(1))
		s.start(3, s.invitedBy(1))
		s.wait(3)
		s.put("1", "R", "session", "anna")
		time.Sleep(2 * time.Second)
		s.stop(1, 2, 3)
		s.start(2, s.invitedBy(1))
		time.Sleep(10 * time.Minute)
		s.start(3, s.invitedBy(1))
		s.wait(2) // complete, so the silent address counts no more
		s.expectKeys(3, "session")
	})
}

func TestHostsWithOneNameWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.name = "ubuntu"
		s.start(1, s.founding())
		s.start(2, s.invitedBy(1))
		s.wait(2)
		s.put("1", "R", "a", "1")
		s.stop(1)
		s.put("2", "R", "b", "2")
		s.stop(2)

		n := s.start(1, s.founding())
		time.Sleep(10 * time.Second)
		if err := n.Ready(); err == nil || !strings.Contains(err.Error(), "ubuntu@10.0.0.2/lateral") {
			t.Errorf("without the newer files: %v", err)
		}
		began := time.Now()
		s.start(2, s.invitedBy(1))
		s.expectKeys(1, "a", "b")
		s.expectKeys(2, "a", "b")
		time.Sleep(time.Second)
		for name, n := range s.nodes {
			if missing := n.Status().Persistence.Missing; len(missing) > 0 || time.Since(began) > 10*time.Second {
				t.Errorf("host %s misses %q after %v", name, missing, time.Since(began))
			}
		}
	})
}

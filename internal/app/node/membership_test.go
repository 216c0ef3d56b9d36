// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/cluster/invitation"
	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/cluster"
)

// A site is a group of hosts with state directories, configured through lateral.Config, on a network
// without multicast.
type site struct {
	*services
	dir    string
	secret secret.Secret
	name   string // a host name shared by all hosts, or "" for distinct names
}

func newSite(t *testing.T) *site {
	return &site{services: newServices(t), dir: t.TempDir(), secret: secret.New()}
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
	config := lateral.Config{Host: cmp.Or(s.name, "h"+name), Join: join, Regions: []lateral.RegionConfig{{Name: "R"}}, StateDir: filepath.Join(s.dir, name)}
	n, err := s.Open(cluster.Machine{Addr: hostAddr(host), NoMulticast: true}, config)
	if err != nil {
		return nil, err
	}
	s.nodes[name] = n.Node
	return n.Node, nil
}

func (s *site) start(host int, join string) *lateral.Node {
	s.T.Helper()
	n, err := s.open(host, join)
	if err != nil {
		s.T.Fatal(err)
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
	s.T.Helper()
	n := s.nodes[fmt.Sprint(host)]
	ctx, cancel := context.WithTimeout(s.T.Context(), 5*time.Minute)
	defer cancel()
	if err := n.WaitReady(ctx); err != nil {
		s.T.Fatal(err)
	}
	r, _ := lateral.In(n, "R", lateral.Text)
	if got := slices.Sorted(r.Keys()); !slices.Equal(got, want) {
		s.T.Errorf("host %d has %q, want %q", host, got, want)
	}
}

func TestJoinKeepsOnlyTheFoundersData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		if st := s.start(1, "").Status().Endpoints[0]; !st.Standalone || st.Listen+st.Group != "" {
			t.Errorf("endpoint without an invitation = %+v, want standalone", st)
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
			t.Errorf("backup directories = %q, want one, on host 2", aside)
		}

		s.stop(1, 2) // only the first start after a join moves data to a backup directory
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
		if _, err := s.open(1, ""); err == nil || !strings.Contains(err.Error(), "belongs to cluster shop") || !strings.Contains(err.Error(), "apart from h2:") {
			t.Fatalf("standalone: %v", err)
		}
		s.start(1, s.founding()) // rejoin the cluster, as the error advises
		s.expectKeys(1, "session")
	})
}

func TestInvitedNodeMissesItsClusterUntilTheFirstLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.Net.Host(hostAddr(1))
		for range 2 {
			n := s.start(2, s.invitedBy(1))
			time.Sleep(5 * time.Minute)
			if st := n.Mesh(); st.Complete || !strings.Contains(fmt.Sprint(st.Missing), "10.0.0.1:7462") {
				t.Errorf("mesh before the first link = %+v, want the inviter missing", st)
			}
		}
		s.start(1, s.founding())
		s.wait(2)
	})
}

func TestInvitedNodeWaitsForRestartOfInviter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.start(1, s.invitedBy(1)) // a host does not wait for itself as the inviter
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
		s.wait(2) // the mesh is complete without the stopped inviter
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
		if err := n.Ready(); err == nil || !strings.Contains(err.Error(), "ubuntu at 10.0.0.2:") {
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

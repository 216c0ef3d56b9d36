// SPDX-License-Identifier: Apache-2.0

package lateral_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/memnet"
)

func openOn(t *testing.T, network *memnet.Net, address string, c lateral.Config) *lateral.Node {
	t.Helper()
	c.Host, c.Network, c.Logger = address, network.Host(netip.MustParseAddr(address)).Edge(), slog.New(slog.DiscardHandler)
	n, err := lateral.Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n
}

// Nodes that are configured only through Config fields form a cluster, apply their region settings,
// and do not link with a node that has another secret.
func TestClusterOfFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		c := lateral.Config{Cluster: "shop", Secret: secret.Text([]secret.Secret{secret.New()}, time.Now()), Peers: []string{"10.0.0.1"}, Listen: ":7500",
			Regions: []lateral.RegionConfig{{Name: "Sessions", MaxLife: time.Minute}, {Name: "Rows", Mode: ccf.ModeInvalidate, MaxObjects: 7}}}
		a, b := openOn(t, network, "10.0.0.1", c), openOn(t, network, "10.0.0.2", c)
		c.Secret = secret.New().Text()
		stranger := openOn(t, network, "10.0.0.3", c)
		time.Sleep(5 * time.Second)
		if !a.Mesh().Complete || a.Mesh().Nodes != 2 || len(stranger.Status().Endpoints[0].Links) > 0 {
			t.Fatalf("mesh = %+v, want 2 fully linked nodes and no link to the node with another secret", a.Mesh())
		}
		if e := b.Status().Endpoints[0]; e.Cluster != "shop" || e.Listen != "10.0.0.2:7500" || e.Group != "" {
			t.Errorf("endpoint is in cluster %s at %s with group %q, want shop at 10.0.0.2:7500 without a group", e.Cluster, e.Listen, e.Group)
		}
		here, _ := lateral.In(a, "Sessions", lateral.Text)
		there, _ := lateral.In(b, "Sessions", lateral.Text)
		if err := here.Put(t.Context(), "1", "anna"); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"anna", ""} {
			if got, _, err := there.Get(t.Context(), "1"); got != want || err != nil {
				t.Errorf("Get on the other node = %q, %v; want %q", got, err, want)
			}
			time.Sleep(61 * time.Second)
		}
		rows, _ := lateral.In(b, "Rows", lateral.Text)
		if st := rows.Stats(); st.Mode != ccf.ModeInvalidate || st.MaxObjects != 7 {
			t.Errorf("stats of Rows = %+v, want mode invalidate and MaxObjects 7", st)
		}
	})
}

// Ordered and replicated regions, and those of an empty Config, have no limit on their keys. At the memory
// limit they refuse writes, and keep even the keys with a TTL.
func TestRegionsKeepEveryKeyByDefault(t *testing.T) {
	for name, regions := range map[string][]lateral.RegionConfig{
		"empty Config": nil,
		"ordered":      {{Name: "R", MaxLife: time.Hour}},
		"replicated":   {{Name: "R", MaxLife: time.Hour, Mode: ccf.ModeReplicate}},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, err := lateral.In(openOn(t, memnet.New(), "10.0.0.1", lateral.Config{Regions: regions, MaxMemory: 2 << 20}), "R", lateral.Text)
			stored := 0
			for ; err == nil && stored < 1000; stored++ {
				err = r.Put(t.Context(), fmt.Sprint(stored), strings.Repeat("v", 4000))
			}
			if limit := r.Stats().MaxObjects; limit != -1 || !errors.Is(err, cache.ErrMemory) || r.Len() != stored-1 {
				t.Errorf("%s: MaxObjects = %d, put number %d = %v, Len = %d; want no limit, ErrMemory, and all earlier keys", name, limit, stored, err, r.Len())
			}
		})
	}
}

func TestStandaloneNodeFoundsItsExactRegion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		regions := []lateral.RegionConfig{{Name: "Locks", Mode: ccf.ModeExact}}
		for cluster, founds := range map[string]bool{"": true, "shop": false} {
			n := openOn(t, memnet.New(), "10.0.0.1", lateral.Config{Regions: regions, Cluster: cluster})
			locks, _ := lateral.In(n, "Locks", lateral.Text)
			if err := locks.Put(t.Context(), "report", "mine"); (err == nil) != founds {
				t.Errorf("Put on the only node of cluster %q = %v, want success: %t", cluster, err, founds)
			}
		}
	})
}

func TestConfigFieldOverridesFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "cache.ccf")
		os.WriteFile(file, []byte("jcs.default.cacheattributes.Mode=replicate\njcs.auxiliary.LTCP.attributes.ClusterName=file\n"), 0o600)
		n := openOn(t, memnet.New(), "10.0.0.1", lateral.Config{Files: []string{file}, Cluster: "field"})
		other, _ := lateral.In(n, "Other", lateral.Text)
		if name, mode := n.Status().Endpoints[0].Cluster, other.Stats().Mode; name != "field" || mode != ccf.ModeReplicate {
			t.Errorf("cluster and mode = %s, %s; want field, replicate", name, mode)
		}
	})
}

func TestInvalidConfigFieldsAreRejected(t *testing.T) {
	regions := func(list ...lateral.RegionConfig) lateral.Config { return lateral.Config{Regions: list} }
	for want, c := range map[string]lateral.Config{
		"no Name":            regions(lateral.RegionConfig{}),
		"twice":              regions(lateral.RegionConfig{Name: "A"}, lateral.RegionConfig{Name: "A"}),
		"whole seconds":      regions(lateral.RegionConfig{Name: "A", MaxLife: 3600}),
		"negative":           regions(lateral.RegionConfig{Name: "A", MaxBytes: -1}),
		"ordred":             regions(lateral.RegionConfig{Name: "A", Mode: "ordred"}),
		"256 random bits":    {Secret: "hunter2"},
		"no invitation":      {Join: "10.0.0.1"},
		"leave Cluster":      {Join: "x", Cluster: "shop"},
		"Config.Listen":      {Listen: "7462"},
		"cannot be combined": {CCF: &ccf.Config{}, Cluster: "shop"},
	} {
		c.Network = memnet.New().Host(netip.MustParseAddr("10.0.0.1")).Edge()
		n, err := lateral.Open(t.Context(), c)
		if err == nil {
			n.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Open = %v, want an error that contains %q and not the secret", err, want)
		}
	}
}

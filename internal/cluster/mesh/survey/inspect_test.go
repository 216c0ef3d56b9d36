// SPDX-License-Identifier: Apache-2.0

package survey

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/meshtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type station struct {
	*meshtest.Station
	*Inspector
}

func register(s *meshtest.Station) *station {
	return &station{s, New(s.Mesh, Config{
		Probe: func(context.Context) cache.Surveyed { return cache.Surveyed{} },
		History: func(_ context.Context, _ cache.PeerRole, query []byte) ([]byte, error) {
			return fmt.Appendf(nil, "[%s,%d]", query, uint64(s.ID())), nil
		},
	})}
}

func two(t *testing.T, n *memnet.Net) (a, b *station) {
	a, b = register(meshtest.New(t, n, 1, 1)), register(meshtest.New(t, n, 2, 2))
	meshtest.Join(t, a, b)
	return a, b
}

func TestVerifyNamesTheKeyAndTheMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := two(t, memnet.New())
		a.Put(a.State, "shared", "v")
		if v := a.Verify(t.Context(), "State"); v.Verdict != cache.Equal {
			t.Errorf("Verify with a change on its way: %+v, want Equal", v)
		}
		b.Keep(b.State, "stray")
		v := a.Verify(t.Context(), "State")
		if v.Total != 1 || v.Differences[0].Raw != "stray" || !slices.Equal(v.Differences[0].Lacked, []string{a.Name()}) {
			t.Errorf("Verify with an element that no log has: %+v, want stray missing on the first node", v)
		}
		held := a.Explain(t.Context(), "State", "stray")
		if len(held) != 2 || held[0].State != cache.KnownAbsent || held[1].Writer != "h2/s2" {
			t.Errorf("Explain = %+v, want absent locally and written by h2/s2", held)
		}
	})
}

func TestSurveyIsRelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		n.Partition(meshtest.At(1), meshtest.At(3))
		a, b := two(t, n)
		c := register(meshtest.New(t, n, 3, 3))
		c.Knows(b)
		c.Start()
		time.Sleep(time.Second)
		members := a.Survey(t.Context()).Members
		if len(members) != 3 || members[2].Asked != b.Name() || !slices.Equal(members[2].Linked, []string{b.ID().String()}) {
			t.Errorf("members = %+v, want 3, with the third surveyed through the second", members)
		}
	})
}

func TestHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, _ := two(t, n)
		if got, err := a.History(t.Context(), a.Member(2).Link(), []byte("5")); string(got) != "[5,2]" {
			t.Errorf("History = %s, %v, want [5,2]", got, err)
		}
	})
}

func FuzzFrames(f *testing.F) {
	look := func(text string) []byte { return meshtest.Frame(frameLook, uint64(1), []byte(text)) }
	meshtest.Fuzz(f, func(s *meshtest.Station) { register(s) },
		meshtest.Frame(frameLook), look(""), look("null"), look("{}"), look(`{"kind":"settle"}`), look(`{"kind":"survey"}`), look(`{"kind":"survey","of":"00000000000000ff"}`), look(`{"kind":"keys","region":"State","keys":["YQ==","",null]}`), look(`{"kind":"keys","region":"User","keys":["YQ=="]}`),
		look(`{"kind":"sum","region":"State","to":4096,"level":6}`), look(`{"kind":"sum","region":"State","to":4097}`), look(`{"kind":"sum","region":"State","from":-1}`), look(`{"kind":"sum","region":"State","to":9,"level":-1}`),
		look(`{"kind":"sum","region":"State","to":9,"level":15}`), look(`{"kind":"find","region":"State","to":4096,"words":"AAAAAAAAAAA="}`), look(`{"kind":"find","region":"State","to":4096,"words":"AAA="}`), look(`{"kind":"find","region":"User"}`),
		look(`{"kind":"x","region":"none"}`), look(`{"kind":"x","region":"State"}`), meshtest.Frame(frameSaw), meshtest.Frame(frameSaw, meshtest.Most), meshtest.Frame(frameSaw, meshtest.Most, []byte(`{"known":[{"stamp":"x"}]}`)),
	)
}

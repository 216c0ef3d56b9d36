// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
)

// A holder is a fake node with one region. It reports 100 bytes and one sampled read for each of its keys.
type holder struct {
	fake
	region string
	keys   int
	order  *cache.OrderStatus
}

func (h *holder) Regions() []Region            { return []Region{h} }
func (h *holder) Name() string                 { return h.region }
func (h *holder) Mode() coherence.Mode         { return coherence.Ordered }
func (h *holder) Status() cache.Status         { return cache.Status{Order: h.order} }
func (h *holder) Counters() cache.RegionStatus { return cache.RegionStatus{Elements: h.keys} }

func (h *holder) Footprints(yield func(Footprint) bool) {
	for i := 0; i < h.keys && yield(Footprint{"k", "string", 100, i%4 > 0}); i++ {
	}
}

func (h *holder) SampleReads() func() ([]string, int) {
	return func() ([]string, int) { return slices.Repeat([]string{"k"}, h.keys), 1 }
}

func (h *holder) SampleWrites() func() ([]string, int) {
	return func() ([]string, int) { return nil, 1 }
}

func (h *holder) link(name string, ask func(context.Context, []byte) ([]byte, error)) {
	h.links = append(h.links, Link{Peer: name, Node: cache.NodeID(len(h.links) + 2), Ask: ask})
}

// linkWith adds a peer that has one client, and that answers as if this node had the given role.
func (h *holder) linkWith(name string, peer *holder, as cache.PeerRole) {
	m := New(name, "1", peer)
	m.ShareClients(func(int) any { return name })
	h.link(name, func(ctx context.Context, request []byte) ([]byte, error) { return m.AnswerPeer(ctx, as, request) })
}

func TestMissingSharesAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &holder{region: "R", keys: 1, order: &cache.OrderStatus{Hosts: []cache.HostStatus{{Name: "a/s"}, {Name: "off/s"}, {Name: "witness/s", Witness: true}}}}
		h.linkWith("b/s", &holder{region: "R", keys: 2}, cache.FullPeer)
		h.linkWith("strict/s", &holder{region: "R", keys: 4}, cache.WitnessPeer)
		h.link("mute/s", func(context.Context, []byte) ([]byte, error) { return []byte(`{"pulse":{"delay":1}}`), nil }) // a reply without a result
		a, err := New("a/s", "1", h).Activity(t.Context(), "")
		want := []string{"No data from strict/s: " + errWitness.Error(), "No data from mute/s: " + errNoResult.Error(), "No data from off/s: it is not connected"}
		if err != nil || a.Hosts != 2 || a.Reads.Keys[0].Rate != 3 || !slices.Equal(a.Notes, want) {
			t.Errorf("Activity = %+v, %v; want 3 reads from 2 hosts and the notes %q", a, err, want)
		}
	})
}

func TestOtherServicesKeepTheirKeysAndClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &holder{region: "R"}
		h.linkWith("b/s", &holder{region: "R", keys: 1}, cache.FullPeer)
		h.linkWith("b/other", &holder{region: "Secrets", keys: 1, order: new(cache.OrderStatus)}, cache.FullPeer)
		m := New("a/s", "1", h)
		check := func(keys, clients int) {
			t.Helper()
			a, _ := m.Activity(t.Context(), "")
			hosts, _, _ := m.Clients(t.Context())
			if len(a.Reads.Keys) != keys || len(hosts) != 1+clients {
				t.Errorf("reads = %+v, hosts = %q; want %d keys and %d peers", a.Reads, hosts, keys, clients)
			}
		}
		check(1, 1)
		h.order = new(cache.OrderStatus) // this node now replicates the same databases as b/other
		check(2, 2)
	})
}

func TestUsageComesFromAHostWithAllKeys(t *testing.T) {
	hosts := []cache.HostStatus{{Name: "b/s", State: cache.HostCurrent, Primary: true}, {Name: "c/s", State: cache.HostCurrent}, {Name: "d/s", State: cache.HostBehind}}
	h, copied := &holder{region: "R", keys: 1, order: &cache.OrderStatus{Hosts: hosts}}, &holder{region: "R", keys: 3}
	h.linkWith("b/s", &holder{region: "R", keys: 2}, cache.FullPeer)
	h.linkWith("c/s", copied, cache.FullPeer)
	h.linkWith("d/s", &holder{region: "R", keys: 4}, cache.FullPeer)
	m := New("a/s", "1", h)
	check := func(want string) {
		t.Helper()
		u, err := m.Usage(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%s %d keys, %d notes", u.Host, u.Total.Keys, len(u.Notes)); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	check("a/s 1 keys, 0 notes")
	h.order.Relays = true
	check("c/s 3 keys, 0 notes")
	copied.order = &cache.OrderStatus{Relays: true}
	check("b/s 2 keys, 0 notes")
	h.links = nil
	check("a/s 1 keys, 1 notes")
}

func TestUsageIsExtrapolated(t *testing.T) {
	const keys = 4 * maxScanned
	u, err := New("a/s", "1", &holder{region: "R", keys: keys}).Usage(t.Context(), "")
	want := Amount{keys, 100 * keys, keys / 4, 100 * keys / 4}
	if err != nil || u.Scanned != maxScanned || u.Total != want || u.Types[0].Amount != want || u.Prefixes[0].Amount != want {
		t.Errorf("Usage = %+v, %v; want %+v", u, err, want)
	}
}

func TestClientsFitAFrame(t *testing.T) {
	m := New("a/s", "1", &holder{})
	m.ShareClients(func(most int) any { return make([]byte, most*maxClientBytes/100) })
	if size := len(m.clientsFor(&inquiry{Service: "s", Most: 1 << 30})); size == 0 || size > maxClientBytes {
		t.Errorf("client list has %d bytes, want 1 to maxClientBytes", size)
	}
}

// fuzzInquiries uses data both as a peer's request and as a peer's response.
func fuzzInquiries(t *testing.T, data []byte) {
	h := &holder{region: "R", keys: 1, order: &cache.OrderStatus{Relays: true, Hosts: []cache.HostStatus{{Name: "b/s", Primary: true}}}}
	h.link("b/s", func(context.Context, []byte) ([]byte, error) { return data, nil })
	m := New("a/s", "1", h)
	began := time.Now()
	m.AnswerPeer(t.Context(), cache.FullPeer, data) // an error is acceptable; only the duration is checked
	if took := time.Since(began); took > sampleTime {
		t.Errorf("the answer takes %v", took)
	}
	a, activityErr := m.Activity(t.Context(), "")
	u, usageErr := m.Usage(t.Context(), "")
	if _, err := json.Marshal([]any{a, u}); err != nil || activityErr != nil || usageErr != nil {
		t.Errorf("errors from Marshal, Activity and Usage = %v, %v, %v; want none", err, activityErr, usageErr)
	}
}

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
	"lateral/internal/ops/health"
)

const epoch = 1_800_000_000 // a multiple of every ring buffer's sampling interval

// A fake is a node with one replicated region.
type fake struct {
	Region
	links    []Link
	sum      string
	verified int
}

func (f *fake) Now() time.Time    { return time.Unix(epoch, 0) }
func (f *fake) Regions() []Region { return []Region{f} }
func (f *fake) Name() string      { return "R" }
func (f *fake) Checksum() string  { return f.sum }

func (f *fake) Endpoints() []Endpoint {
	return []Endpoint{{Heartbeat: time.Second, Links: f.links}}
}

func (f *fake) Verify(context.Context, string, bool) (cache.Verification, error) {
	f.verified++
	return cache.Verification{Verdict: cache.Different, Regions: []cache.RegionVerdict{{Total: 2}}}, nil
}

func linkedWith(answer func([]byte) ([]byte, error)) *fake {
	return &fake{sum: "a", links: []Link{{Peer: "b", Node: 2, Ask: func(_ context.Context, q []byte) ([]byte, error) { return answer(q) }}}}
}

// After the ring buffers have wrapped, every time span still has the right mean, and shows only the one-second spikes
// that lie within it.
func TestStoreDay(t *testing.T) {
	for _, s := range []*seriesStore{newStore(1, 10), newStore(0, 10)} {
		const end = epoch + day + 7200
		rate, spike, old := seriesKey{metricGets, "R"}, seriesKey{metricDelay, "b"}, seriesKey{metricDelay, "c"}
		for at := int64(epoch); at < end; at++ {
			values := map[seriesKey]float32{rate: 7}
			switch at {
			case epoch:
				values[old], values[spike] = 9, 9
			case end - 1100: // the finest ring buffer reuses this sample's index for end-180
				values[spike] = 2
			case end - 100:
				values[spike] = 3
			}
			s.add(at, 1, values)
		}
		for _, span := range []int64{300, 900, 3600, 21600, day} {
			got := s.read(newQuery(Selection{Span: span}, end+settleSeconds, 1))
			if slices.Min(got[rate]) != 7 || slices.Max(got[rate]) != 7 || slices.Max(got[spike]) != 3 || slices.Contains(got[spike], 2) != (span > 1100) {
				t.Errorf("span %d: series = %v, want a rate of 7 and the spikes within the span", span, got)
			}
		}
		if s.series[old] != nil {
			t.Error("a series that was zero for a day is kept")
		}
	}
}

func TestStoreBounded(t *testing.T) {
	s, values := New("a", "1", &fake{}).store, map[seriesKey]float32{}
	for i := range 4096 {
		for _, m := range []metric{metricGets, metricHits, metricWrites, metricLost, metricSize, metricDelay, metricDown} {
			values[seriesKey{m, fmt.Sprint(i)}] = 1
		}
	}
	s.add(epoch, 1, values)
	bytes := 0
	for _, rings := range s.series {
		for _, r := range rings {
			bytes += 4 * len(r.values)
		}
	}
	if total := s.read(&query{From: epoch, Step: 1, Points: 1}).total(metricGets, 1)[0]; bytes > 5<<20 || total != 4096 {
		t.Errorf("%d bytes, %v gets; want at most 5 MiB and 4096", bytes, total)
	}
}

func TestJournalKeepsRareEvents(t *testing.T) {
	m := New("a", "1", &fake{})
	for i := range int64(2 * maxEvents) {
		m.journal.observe(time.Unix(epoch+10*i, 0), Finding{Kind: health.Slow})
	}
	if len(m.journal) != maxEvents || m.journal[0].Saw != "a started, version 1" {
		t.Errorf("%d events, the first %+v; want maxEvents, beginning with the start", len(m.journal), m.journal[0])
	}
}

func TestPercentiles(t *testing.T) {
	p := plotter{seriesTable{bucketKey(metricLatency, 4): {98, 0}, bucketKey(metricLatency, 11): {2, 0}}, []float32{1, 1}, make([]bool, 2)}
	lines := p.percentiles(metricLatency)
	if got := Seconds.Format(float64(lines[0].Values[0])) + ", " + Seconds.Format(float64(lines[2].Values[0])); got != "12 µs, 1.5 ms" || lines[0].Values[1] != NoData {
		t.Errorf("p50, p99 = %s from %v, want 12 µs, 1.5 ms and then no data", got, lines)
	}
}

// A full comparison of two replicas runs only if their checksums differ and have stopped changing, and then runs
// once. The reported difference stays until the checksums match again.
func TestReplicasDiffer(t *testing.T) {
	b := &fake{}
	peer := New("b", "1", b)
	a := linkedWith(func(data []byte) ([]byte, error) { return peer.AnswerPeer(t.Context(), cache.WitnessPeer, data) })
	m := New("a", "1", a)
	for i, step := range []struct {
		sum              string
		verified, differ int
	}{{"a", 0, 0}, {"b", 0, 0}, {"c", 0, 0}, {"c", 1, 1}, {"c", 1, 1}, {"d", 1, 1}, {"a", 1, 0}} {
		b.sum, m.lastHealthCall = step.sum, time.Now()
		m.compareReplicas(t.Context())
		if got := m.sampledProblems(); a.verified != step.verified || len(got) != step.differ {
			t.Errorf("round %d: verified %d times, %+v; want %d times and %d findings", i, a.verified, got, step.verified, step.differ)
		}
	}
}

// FuzzExchange passes arbitrary bytes to the history monitor, both as a request from a peer and as a peer's response.
func FuzzExchange(f *testing.F) {
	f.Add([]byte(`{"query":{"from":1799999990,"step":1,"points":10}}`))
	f.Add([]byte(`{"query":{"from":-1,"step":0,"points":1000000000}}`))
	seed, _ := json.Marshal(response{Reports: []historyReport{newHistoryReport("b", seriesTable{{metric: metricUp}: slices.Repeat([]float32{1}, MinSpan)}, []Finding{{Kind: health.Down, Level: 9}})}})
	f.Add(seed)
	f.Add([]byte(`{"inquiry":{"topic":"clients","most":-1}}`))
	f.Add([]byte(`{"inquiry":{"topic":"usage","regions":["none"]}}`))
	f.Add([]byte(`{"insight":{"activity":{"reads":{"rate":1e308,"keys":[{"key":"YQ==","rate":1e308},{"key":"YQ==","rate":1e308}]}}}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		m := New("a", "1", linkedWith(func([]byte) ([]byte, error) { return data, nil }))
		m.store.add(epoch-5, 1, map[seriesKey]float32{{metric: metricUp}: 1})
		if out, err := m.AnswerPeer(t.Context(), cache.WitnessPeer, data); err == nil && !json.Valid(out) {
			t.Errorf("answer %q is not valid JSON", out)
		}
		m.backUp(t.Context())
		tl, err := m.Timeline(t.Context(), Selection{})
		if _, bad := json.Marshal(tl); err != nil || bad != nil {
			t.Errorf("errors from Timeline and Marshal = %v, %v; want none", err, bad)
		}
		synctest.Test(t, func(t *testing.T) { fuzzInquiries(t, data) })
	})
}

// A clockSource is a node without regions whose clock a test sets.
type clockSource struct {
	fake
	unix int64
}

func (c *clockSource) Now() time.Time    { return time.Unix(c.unix, 0) }
func (c *clockSource) Regions() []Region { return nil }

func TestProblemEndsAfterTheClockIsSetBack(t *testing.T) {
	source, redis := new(clockSource), cache.RespStatus{MaxClients: 1}
	m := New("a", "1", source)
	m.WatchRedis(func() *cache.RespStatus { return &redis })
	for _, step := range []struct {
		at       int64
		refused  uint64
		problems int
	}{{0, 0, 0}, {3600, 1, 1}, {1, 1, 1}, {10, 1, 0}, {3600, 1, 0}} {
		source.unix, redis.Refused = epoch+step.at, step.refused
		m.record()
		if got := m.sampledProblems(); len(got) != step.problems {
			t.Errorf("at %d: problems = %v, want %d", step.at, got, step.problems)
		}
	}
}

func TestDepartures(t *testing.T) {
	up, down := []Link{{Peer: "b/lateral"}}, []Link{{Peer: "b/lateral", Down: "refused"}}
	stillLinked := cache.Status{Endpoints: []cache.EndpointStatus{{Links: []cache.LinkStatus{{To: cache.Party{Host: "b", Service: "lateral"}}}}}}
	for want, c := range map[string]struct {
		samples [][]Link
		status  cache.Status
	}{
		"b stopped":                      {samples: [][]Link{up, down, down, down, up, down, nil}},
		"b was removed from the cluster": {[][]Link{up, nil}, stillLinked},
		"b disconnected":                 {samples: [][]Link{{{Peer: "b/lateral", LightPeer: true}}, nil}},
		"b was unreachable, and is no longer a known peer": {samples: [][]Link{up, down, down, down, nil}},
		"": {samples: [][]Link{down, nil}}, // the peer was never linked
	} {
		r, got := newRecorder(), ""
		for _, links := range c.samples {
			r.recordDepartures([]Endpoint{{Heartbeat: time.Second, Links: links}}, &c.status)
		}
		for _, f := range r.findings {
			got += f.Saw
		}
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// recentLatency computes percentiles over the requests of the last minute, and ignores older samples.
func TestRecentLatency(t *testing.T) {
	fast, slow := bucketKey(metricLatency, 4), bucketKey(metricLatency, 11)
	p := plotter{seriesTable{fast: {0, 98, 0}, slow: {1000, 0, 2}}, []float32{1, 1, 1}, make([]bool, 3)}
	if l := p.recentLatency(30); l == nil || l.P50 > 16e-6 || l.P99 < 1e-3 {
		t.Errorf("latency = %+v, want p50 up to 16 µs and p99 of at least 1 ms", l)
	}
	p.seriesTable = seriesTable{slow: {1000, 0, 0}}
	if l := p.recentLatency(30); l != nil {
		t.Errorf("without recent requests: %+v, want nil", l)
	}
}

func TestStartIsNoFailureOfTheOtherHosts(t *testing.T) {
	started := time.Unix(epoch, 0)
	order := &cache.OrderStatus{Hosts: []cache.HostStatus{{ID: "1", Name: "b/lateral", State: cache.HostMissing}}}
	for uptime, want := range map[time.Duration]bool{time.Second: false, linkingTime: true} {
		found := statusFindings(&cache.Status{Started: started, Now: started.Add(uptime), Order: order})
		if slices.ContainsFunc(found, func(f Finding) bool { return f.Kind == health.HostMissing }) != want {
			t.Errorf("after %v: findings = %+v, want host-missing = %v", uptime, found, want)
		}
	}
}

// The last seconds of a member that has exited are a gap in the plots, and not a drop to zero. What the other
// members have measured in that time stays.
func TestLostSecondsOfAMemberAreAGap(t *testing.T) {
	for name, c := range map[string]struct{ recorded, writes, want []float32 }{
		"the primary exits":       {[]float32{1, 1, 0, 0, 0}, []float32{9, 9, 0, 0, 5}, []float32{9, 9, NoData, NoData, 5}},
		"the witness exits":       {[]float32{1, 1, 0, 0, 0}, []float32{9, 9, 8, 7, 5}, []float32{9, 9, 8, 7, 5}},
		"the clients pause":       {[]float32{1, 1, 1, 1, 1}, []float32{9, 9, 0, 0, 5}, []float32{9, 9, 0, 0, 5}},
		"a member starts":         {[]float32{0, 0, 0, 1, 1}, []float32{0, 0, 0, 0, 5}, []float32{0, 0, 0, 0, 5}},
		"a member has stayed off": {[]float32{1, 0, 0, 0, 0}, []float32{9, 0, 0, 0, 0}, []float32{9, NoData, NoData, 0, 0}},
	} {
		p := plotter{seriesTable{{metric: metricWrites}: c.writes}, []float32{1, 1, 1, 1, 1}, make([]bool, 5)}
		markLostPoints(p.lost, c.recorded, 2)
		if got := p.line("writes", p.sum(metricWrites)).Values; !slices.Equal(got, c.want) {
			t.Errorf("%s: writes = %v, want %v", name, got, c.want)
		}
	}
}

// The verdict may list only the cause of a replica's lag, such as its disk. The tile must still show the lag.
func TestReplicationTileShowsAReplicaThatIsBehind(t *testing.T) {
	for state, want := range map[string]string{cache.HostCurrent: "In sync", cache.HostBehind: "Not in sync", cache.HostMissing: "Replica down"} {
		st := cache.Status{Order: &cache.OrderStatus{Hosts: []cache.HostStatus{{Name: "a", Primary: true, State: cache.HostCurrent}, {Name: "b", State: state}}}}
		if got := quietTiles(liveStatus{}, &st, 2, replicaComparison{})[1]; got.Headline != want {
			t.Errorf("with a replica that is %s, the tile = %+v, want %q", state, got, want)
		}
	}
}

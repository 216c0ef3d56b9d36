// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/ops/health"
)

// An inquiry is a request whose answer reveals keys or clients. Access to one service must not
// expose the keys of another, so the inquiry lists what the asking node serves itself, and the
// answer is limited to that.
type inquiry struct {
	Topic inquiryTopic `json:"topic"`

	Service string `json:"service"` // the asking node's service
	// Ordered is set if the asking node has databases. All hosts of a cluster share the databases,
	// so that node may see all of them, even those not listed in Regions.
	Ordered bool     `json:"ordered,omitempty"`
	Regions []string `json:"regions,omitempty"` // the asking node's regions
	Region  string   `json:"region,omitempty"`  // restricts the answer to one region; "" means all

	Most int `json:"most,omitempty"` // the maximum number of clients, and of slow commands
}

type inquiryTopic string

const (
	topicActivity inquiryTopic = "activity"
	topicUsage    inquiryTopic = "usage"
	topicClients  inquiryTopic = "clients"
)

// An inquiryResult is the answer to an inquiry. The field for the inquiry's topic is set, unless
// the peer has nothing to report.
type inquiryResult struct {
	Activity *trafficSample  `json:"activity,omitempty"`
	Usage    *Usage          `json:"usage,omitempty"`
	Clients  json.RawMessage `json:"clients,omitempty"`
}

const (
	// inquiryTimeout limits the time to answer an inquiry. It is long enough for a scan of the
	// keys, or for sampling key accesses after waiting for an earlier sampling to end.
	inquiryTimeout = 5 * time.Second
	// maxKey is the length in bytes to which keys are truncated, so that an answer fits in one
	// frame.
	maxKey = 2 << 10
)

var (
	errNoResult = errors.New("it cannot report this")
	errWitness  = errors.New("a witness or a removed host may not list keys or clients")
)

func serviceOf(member string) string {
	_, service, _ := strings.Cut(member, "/")
	return service
}

func (m *Monitor) newInquiry(t inquiryTopic, st *cache.Status, region string) *inquiry {
	q := &inquiry{Topic: t, Service: serviceOf(m.name), Ordered: st.Order != nil, Region: region}
	for _, r := range m.source.Regions() {
		q.Regions = append(q.Regions, r.Name())
	}
	return q
}

// regionsFor returns the regions of this node that the answer to q covers. They are the regions
// that the asking node serves too, narrowed to q.Region if that is set.
func (m *Monitor) regionsFor(q *inquiry) (covered []Region) {
	for _, r := range m.source.Regions() {
		if q.Region != "" && q.Region != r.Name() {
			continue
		}
		if slices.Contains(q.Regions, r.Name()) || (q.Ordered && r.Mode() == coherence.Ordered) {
			covered = append(covered, r)
		}
	}
	return covered
}

// answerInquiry computes this node's result for q, which may come from a peer or from this node
// itself.
func (m *Monitor) answerInquiry(ctx context.Context, q *inquiry) (in inquiryResult, err error) {
	switch q.Topic {
	case topicActivity:
		in.Activity, err = m.sampleTraffic(ctx, m.regionsFor(q))
	case topicUsage:
		if st := m.nodeStatus(); !lacksKeys(&st) {
			in.Usage, err = m.scan(ctx, m.regionsFor(q))
		}
	case topicClients:
		in.Clients = m.clientsFor(q)
	default:
		err = errNoResult
	}
	return in, err
}

// requireResults sets errNoResult on the answers that have neither an error nor the result of the
// inquiry, and returns answers.
func requireResults(answers []peerAnswer) []peerAnswer {
	for i := range answers {
		a := &answers[i]
		if a.err == nil && a.Insight == nil {
			a.err = errNoResult
		}
	}
	return answers
}

// A hostResult is one host's result of an inquiry.
type hostResult struct {
	*inquiryResult
	host string // display name
}

// gather runs q on this node and on all peers except witnesses, concurrently. This node's result
// comes first. notes describes the hosts whose results are missing.
func (m *Monitor) gather(ctx context.Context, st *cache.Status, q *inquiry) (parts []hostResult, notes []string, err error) {
	release, err := acquire(ctx, m.inquiring)
	if err != nil {
		return nil, nil, err
	}
	defer release()
	peers := slices.DeleteFunc(m.peers(), func(p peer) bool { return memberListEntry(st, p.Peer).Witness })
	var answers []peerAnswer
	var asking sync.WaitGroup
	asking.Go(func() { peers, answers = m.askCluster(ctx, peers, request{Inquiry: q}) })
	own, err := m.answerInquiry(ctx, q)
	asking.Wait()
	nouns, absent := health.NounsOf(*st), m.unlinked(st, peers)
	parts = []hostResult{{&own, nouns.Name(m.name)}}
	for i, a := range requireResults(answers) {
		absent.add(peers[i].Peer, a.err)
		if a.err == nil {
			parts = append(parts, hostResult{a.Insight, nouns.Name(peers[i].Peer)})
		}
	}
	return parts, absent.notes(), err
}

// unlinked returns the known members that could not be queried because there is no link to them.
// queried lists the peers that were queried. Witnesses are left out, because they have no clients.
func (m *Monitor) unlinked(st *cache.Status, queried []peer) absences {
	var names []string
	for _, l := range links(m.source.Endpoints()) {
		names = append(names, l.Peer)
	}
	if st.Order != nil {
		for _, h := range st.Order.Hosts {
			names = append(names, h.Name)
		}
	}
	absent := absences{}
	for _, name := range names {
		isAsked := slices.ContainsFunc(queried, func(p peer) bool { return p.Peer == name })
		if name != m.name && !isAsked && !memberListEntry(st, name).Witness {
			absent.add(name, errNoLink)
		}
	}
	return absent
}

// memberListEntry returns member's entry in the member list, or the zero value if it is not listed.
func memberListEntry(st *cache.Status, member string) cache.HostStatus {
	if st.Order != nil {
		for _, h := range st.Order.Hosts {
			if h.Name == member {
				return h
			}
		}
	}
	return cache.HostStatus{}
}

// A Key identifies a key in the answer to an inquiry. The name is a byte slice, because a JSON
// string must be valid UTF-8.
type Key struct {
	Region string `json:"region"`
	Bytes  []byte `json:"key"`
	Cut    bool   `json:"cut,omitempty"` // Bytes was truncated to maxKey
}

func keyIn(region, key string) Key {
	return Key{region, []byte(key[:min(len(key), maxKey)]), len(key) > maxKey}
}

// firstN returns the first n items of list, or all of them if there are fewer.
func firstN[T any](list []T, n int) []T { return list[:min(len(list), n)] }

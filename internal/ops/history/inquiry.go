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

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/ops/health"
)

// An inquiry is a request whose answer names keys or clients. Access to one service must give none to the keys
// of another, so an inquiry says what the asking node serves itself, and the answer covers no more.
type inquiry struct {
	Topic inquiryTopic `json:"topic"`

	Service string   `json:"service"`           // of the asking node
	Ordered bool     `json:"ordered,omitempty"` // it has ordered regions, which are those of all its hosts
	Regions []string `json:"regions,omitempty"` // its regions
	Region  string   `json:"region,omitempty"`  // the only one that is wanted; "" is all

	Most int `json:"most,omitempty"` // rows of clients, and of slow commands
}

type inquiryTopic string

const (
	topicActivity inquiryTopic = "activity"
	topicUsage    inquiryTopic = "usage"
	topicClients  inquiryTopic = "clients"
)

// An inquiryResult answers an inquiry. It has the field of the topic, unless the peer has nothing to add.
type inquiryResult struct {
	Activity *trafficSample  `json:"activity,omitempty"`
	Usage    *Usage          `json:"usage,omitempty"`
	Clients  json.RawMessage `json:"clients,omitempty"`
}

const (
	// inquiryTimeout leaves time for a sample that waits for another one, or for a scan.
	inquiryTimeout = 5 * time.Second
	// maxKey is the length to which keys are cut, so that an answer fits a frame.
	maxKey = 2 << 10
)

var (
	errNoInquirySupport = errors.New("its release is too old to report this, so its share is missing")
	errWitness          = errors.New("a witness or a removed host gets no keys and no clients")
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

// regionsFor returns those of this node that an inquiry covers.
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

// answerInquiry is also how a node gets its own part.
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
		err = errNoInquirySupport
	}
	return in, err
}

// request adds the pulse, which is all that a release without inquiries answers.
func (q *inquiry) request() request { return request{LiveStatus: true, Inquiry: q} }

// flagOldReleases gives the answers of such releases an error.
func flagOldReleases(answers []peerAnswer) []peerAnswer {
	for i := range answers {
		a := &answers[i]
		if errors.Is(a.err, errNoHistorySupport) || (a.err == nil && a.Insight == nil) {
			a.err = errNoInquirySupport
		}
	}
	return answers
}

// A hostResult is the insight of one host.
type hostResult struct {
	*inquiryResult
	host string // as its users know it
}

// gather returns the parts of this node and of all peers that serve clients, and a note for those that are missing.
func (m *Monitor) gather(ctx context.Context, st *cache.Status, q *inquiry) (parts []hostResult, notes []string, err error) {
	release, err := acquire(ctx, m.inquiring)
	if err != nil {
		return nil, nil, err
	}
	defer release()
	peers := slices.DeleteFunc(m.peers(), func(p peer) bool { return memberListEntry(st, p.Peer).Witness })
	var answers []peerAnswer
	var asking sync.WaitGroup
	asking.Go(func() { peers, answers = m.askCluster(ctx, peers, q.request()) })
	own, err := m.answerInquiry(ctx, q)
	asking.Wait()
	nouns, absent := health.NounsOf(*st), m.unlinked(st, peers)
	parts = []hostResult{{&own, nouns.Name(m.name)}}
	for i, a := range flagOldReleases(answers) {
		absent.add(peers[i].Peer, a.err)
		if a.err == nil {
			parts = append(parts, hostResult{a.Insight, nouns.Name(peers[i].Peer)})
		}
	}
	return parts, absent.notes(), err
}

// unlinked returns the members with clients that cannot be asked.
func (m *Monitor) unlinked(st *cache.Status, asked []peer) absences {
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
		isAsked := slices.ContainsFunc(asked, func(p peer) bool { return p.Peer == name })
		if name != m.name && !isAsked && !memberListEntry(st, name).Witness {
			absent.add(name, errNoLink)
		}
	}
	return absent
}

// memberListEntry returns a member's entry in the list of hosts, which is zero if it has none.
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

// A Key names a key in an answer. It has bytes, because a string of JSON must be UTF-8.
type Key struct {
	Region string `json:"region"`
	Bytes  []byte `json:"key"`
	Cut    bool   `json:"cut,omitempty"` // the key is longer
}

func keyIn(region, key string) Key {
	return Key{region, []byte(key[:min(len(key), maxKey)]), len(key) > maxKey}
}

// firstN returns at most n items.
func firstN[T any](list []T, n int) []T { return list[:min(len(list), n)] }

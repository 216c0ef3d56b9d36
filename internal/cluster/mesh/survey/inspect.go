// SPDX-License-Identifier: Apache-2.0

package survey

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// The frames, in the notation of package mesh:
//
//	40 look      uint64 number of the request; JSON: kind (sum, find, keys, settle), region, and the parameters
//	41 saw       uint64 number; JSON: error; or sum, elements, sketch (sum), keys (find), known (keys), nothing (settle)
const (
	frameLook mesh.FrameType = 40 // inspection request (JSON)
	frameSaw  mesh.FrameType = 41 // inspection response (JSON)
)

// Config holds the callbacks that a node uses to answer inspection requests. If Probe or History is
// nil, the corresponding requests are refused.
type Config struct {
	// Probe runs a short network test, in which it sends, listens and dials. It returns which
	// members this endpoint hears and can reach; see Inspector.Survey.
	Probe func(ctx context.Context) cache.Surveyed
	// History answers a peer's Inspector.History call. asker is the peer's role. The request and
	// the response are JSON.
	History func(ctx context.Context, asker cache.PeerRole, request []byte) ([]byte, error)
	// Hosts returns the cluster's host list if the region is a database that has one, and otherwise
	// nil. The field may be nil.
	Hosts func(region string) []Host
	// Committed waits until the changes of databases, which bypass the mesh's log, have reached all
	// replicas. It may be nil.
	Committed func(ctx context.Context) error
}

// A Host is an entry in a list of hosts.
type Host struct {
	Name    string
	Process cache.NodeID
	Witness bool
}

// An Inspector sends inspection requests to the members of a mesh, and answers their requests.
type Inspector struct {
	mesh       *mesh.Mesh
	c          *mesh.Config
	memberList *mesh.MemberList
	frontier   *converge.Frontier
	dialer     *mesh.Dialer

	own      Config
	requests *mesh.Requests[*response]
	// pending returns the number of requests from a link's peer that are being processed.
	pending func(*mesh.Link) *atomic.Int64
}

// New registers inspection with a mesh that is not running yet.
func New(m *mesh.Mesh, c Config) *Inspector {
	in := &Inspector{mesh: m, c: m.Config(), memberList: m.MemberList(), frontier: m.Frontier(), dialer: m.Dialer(), own: c}
	in.requests = mesh.NewRequests[*response](m)
	in.pending = mesh.PerLink(m, func(*mesh.Link) *atomic.Int64 { return new(atomic.Int64) })
	m.Handle(
		mesh.Frame{Type: frameLook, Name: "look", Needs: cache.WitnessPeer, Limit: mesh.MaxSketchFrame, Receive: in.receiveRequest, Refuse: refuseRequest},
		mesh.Frame{Type: frameSaw, Name: "saw", Needs: cache.WitnessPeer, Limit: mesh.MaxSketchFrame, Receive: in.receiveResponse},
	)
	return in
}

// A word is a 64-bit value encoded as a JSON string, because a JSON number cannot hold 64 bits.
type word = mesh.Word

const (
	// maxPending is how many requests from one link are processed at once. Each request may scan a
	// whole region.
	maxPending = 4
	// maxRequestKeys bounds the keys of one request: the answer has about 600 bytes of JSON for
	// each.
	maxRequestKeys = 512
	// maxRequestBytes bounds the keys of one frame in either direction; base64 adds a third.
	maxRequestBytes = 2 << 20
	// settleTimeout bounds how long a settle request waits for replication.
	settleTimeout = 5 * time.Second
	// maxRequestLevel is the largest sketch size that a request may ask for, as a converge level.
	// Such a sketch takes 384 KiB.
	maxRequestLevel = 14
)

// Kinds of inspection requests.
const (
	// returns the hash of a range of keys, and a sketch of them if it differs from the requester's
	kindSum    = "sum"
	kindFind   = "find"   // returns the keys for hashes that were decoded from a sketch
	kindKeys   = "keys"   // returns what the peer knows about the given keys
	kindSettle = "settle" // answered once everything written on the peer is replicated
	// kindSurvey asks which members the peer hears and can dial. If request.Of is set, the peer
	// forwards the request to that member.
	kindSurvey  = "survey"
	kindHistory = "history" // answered by Config.History
)

// request asks a peer what it holds.
type request struct {
	Kind   string   `json:"kind"`
	Region string   `json:"region,omitempty"`
	From   int      `json:"from,omitempty"` // From and To select a range of digest buckets
	To     int      `json:"to,omitempty"`
	Sum    [2]word  `json:"sum,omitzero"` // the sum of the requester's digest over that range
	Level  int      `json:"level,omitempty"`
	Salt   word     `json:"salt,omitzero"`
	Words  []byte   `json:"words,omitempty"`
	Keys   [][]byte `json:"keys,omitempty"`
	// Committed asks for the state of Keys without the writes of a running transaction or script.
	Committed bool `json:"committed,omitempty"`
	Of        word `json:"of,omitzero"`

	History json.RawMessage `json:"history,omitempty"`
}

type response struct {
	Error    string        `json:"error,omitempty"`
	Sum      [2]word       `json:"sum,omitzero"`
	Elements int           `json:"elements,omitempty"`
	Sketch   []byte        `json:"sketch,omitempty"`
	Keys     [][]byte      `json:"keys,omitempty"`
	More     bool          `json:"more,omitempty"` // there are more keys than a frame holds
	Known    []cache.Known `json:"known,omitempty"`

	Survey  *cache.Surveyed `json:"survey,omitempty"`
	History json.RawMessage `json:"history,omitempty"`
}

// A KeyInspector is a Region that can report what it knows about a key.
type KeyInspector interface {
	Known(now int64, key string) cache.Known
	Size() int // number of elements in any state, including tombstones
}

// A TransactionalRegion is a KeyInspector whose transactions change keys in place, and send their
// writes to the replicas only if they commit.
type TransactionalRegion interface {
	// KnownCommitted is Known without the writes of a running transaction. It fails if such a
	// transaction outlasts ctx.
	KnownCommitted(ctx context.Context, now func() time.Time, key string) (cache.Known, error)
}

var (
	errGone   = errors.New("its link closed during the request")
	errSilent = errors.New("it did not answer in time")
)

// inspect sends a request to one peer and waits for the response.
func (in *Inspector) inspect(ctx context.Context, l *mesh.Link, q request) (*response, error) {
	// The request itself may reveal keys, so the peer's role must permit it.
	if !l.Permits(frameLook) || l.Forbids(in.mesh.ExistingRegion(q.Region)) {
		return nil, fmt.Errorf("it is %v", l.Role())
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout+time.Second)
	defer cancel()
	answers := make(chan mesh.Response[*response], 1)
	g := in.requests
	number := g.Open(answers)
	defer g.Close(number)
	if !g.Expect(l, number) {
		return nil, errGone
	}
	l.Out.Queue(numberedJSONFrame(frameLook, number, q))
	select {
	case a := <-answers:
		switch {
		case a.Value == nil:
			return nil, errGone
		case a.Value.Error != "":
			return nil, errors.New(mesh.Clean(a.Value.Error, mesh.MaxReason))
		}
		return a.Value, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", errSilent, ctx.Err())
	}
}

// numberedJSONFrame returns a frame whose payload is a request number followed by v as JSON.
func numberedJSONFrame(t mesh.FrameType, number uint64, v any) []byte {
	p, err := json.Marshal(v)
	if err != nil { // our own types always marshal
		panic(err)
	}
	return mesh.AppendFrame(nil, t, append(binary.BigEndian.AppendUint64(nil, number), p...))
}

func (in *Inspector) receiveResponse(l *mesh.Link, s *mesh.Payload) error {
	number := s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	a := new(response)
	if err := s.JSON(a); err != nil {
		a = &response{Error: err.Error()} // the user can ask again; the link stays up
	}
	in.requests.Deliver(l, number, a)
	return nil
}

// History calls Config.History at a peer.
func (in *Inspector) History(ctx context.Context, l *mesh.Link, query []byte) ([]byte, error) {
	a, err := in.inspect(ctx, l, request{Kind: kindHistory, History: query})
	if err != nil {
		return nil, err
	}
	return a.History, nil
}

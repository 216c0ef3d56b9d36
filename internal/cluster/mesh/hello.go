// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"
	"unicode"

	"lateral/cache"
	"lateral/internal/base/coherence"
)

// appendShares appends a frame with the regions that the peer has not been sent yet.
func (w *Writer) appendShares(buf []byte) []byte {
	l := w.l
	if w.announced == nil {
		w.announced = map[string]bool{}
		for _, r := range l.ownHello.Regions {
			w.announced[r.Name] = true
		}
	}
	more := w.newlyInForce()
	room := maxHello / 2
	for _, r := range l.m.c.Regions() {
		// JSON needs at most six bytes for one byte of a name.
		if room -= maxInfoSize(r); room > 0 && !w.announced[r.Name()] && len(w.announced) < MaxNames {
			more = append(more, infoOf(r))
			w.announced[r.Name()] = true
		}
	}
	if len(more) == 0 {
		return buf
	}
	return appendJSON(buf, frameShares, more)
}

// handleShares records regions that the peer has created.
func (l *Link) handleShares(s *Payload) error {
	var more []regionInfo
	if err := s.JSON(&more); err != nil {
		return err
	}
	l.peer.mu.Lock()
	l.peer.learnSharesLocked(more)
	l.peer.mu.Unlock()
	l.m.On.SharesChanged.emit()
	l.m.supervisor.wake()
	l.m.ackNotifier.Wake()
	return nil
}

func (p *Member) learnSharesLocked(regions []regionInfo) {
	for _, r := range regions {
		if r.Mode.Consensus() {
			p.learnInForceLocked(r.Name)
			continue
		}
		if r.Ordered {
			r.Mode = coherence.Ordered
		}
		if len(p.shares) < MaxNames && len(r.Name) <= cache.MaxRegion && len(r.Mode) <= MaxName {
			p.shares[r.Name] = r.Mode
		}
	}
}

// sharedRegions returns the peer's regions and their modes.
func (p *Member) sharedRegions() map[string]coherence.Mode {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.shares)
}

// Version of the protocol. A node can talk to all versions from OldestVersion on; unknown fields of a
// hello are ignored.
const Version = 9

// OldestVersion is that of the first release.
const OldestVersion = 5

// collectionVersion is the first version that is sent collections, lifetimes apart from values
// (cache.Attributes.LifeFrom) and Attributes.Written; see compat.go.
const collectionVersion = 7

// id is a NodeID in JSON: a JSON number cannot hold 64 bits.
type id cache.NodeID

func (i id) MarshalText() ([]byte, error) { return []byte(cache.NodeID(i).String()), nil }

func (i *id) UnmarshalText(b []byte) error {
	n, err := strconv.ParseUint(string(b), 16, 64)
	*i = id(n)
	return err
}

// A Word is any 64 bits in the JSON of a frame. It is written as an id is.
type Word = id

// identity is what a member tells all others about itself.
type identity struct {
	ID         id     `json:"id"`
	Node       id     `json:"node"`
	Host       string `json:"host"`
	Service    string `json:"service"`
	Endpoint   string `json:"endpoint"`
	PID        int    `json:"pid"`
	Port       int    `json:"port,omitempty"`      // of its listener; 0 if it has none
	Advertise  string `json:"advertise,omitempty"` // host to dial instead of the observed one
	ListenerID string `json:"seat,omitempty"`      // of its listener, see Seated
	// Local is the member's own address of the connection on which this hello is sent. Behind
	// a load balancer or a floating address it differs from the dialled one.
	Local     string `json:"local,omitempty"`
	LightPeer bool   `json:"spoke,omitempty"` // see spoke.go
}

// hello is the first frame of both sides.
type hello struct {
	Version int    `json:"version"`
	Cluster string `json:"cluster"`
	Group   string `json:"group,omitempty"` // discovery group; "" with a static list
	identity
	Receive  bool         `json:"receive"`            // wants changes
	Messages bool         `json:"messages,omitempty"` // supports message frames
	Persists bool         `json:"persists,omitempty"` // keeps regions in files
	Rotates  bool         `json:"rotates,omitempty"`  // takes part in rotations of the secret
	Dial     uint64       `json:"dial"`               // number of this dial among all of the dialler's
	Now      int64        `json:"now"`                // its wall clock, ms
	Synced   bool         `json:"synced,omitempty"`   // see SharedClock
	Age      int64        `json:"age,omitempty"`      // ms since its process began; 0 if unknown
	Regions  []regionInfo `json:"regions"`
	Exact    []string     `json:"exact,omitempty"`    // its exact regions, which are among Regions only while their mode is changed
	InForce  []string     `json:"in_force,omitempty"` // those of them whose groups are in force (modes.go)
	// The other endpoints of its process that are found by discovery.
	Siblings []cache.Sibling `json:"siblings,omitempty"`
	Settings *Settings       `json:"settings,omitempty"` // nil before version 8
	Layer    json.RawMessage `json:"order,omitempty"`    // nil if it has no ordered regions
	Silent   map[id]int64    `json:"silent,omitempty"`   // since when (ms) members have had no link with it

	trip     time.Duration // for how long the dialler has waited for it
	oldLayer bool          // Layer.CheckHello has found its sender too old
}

type regionInfo struct {
	Name string         `json:"name"`
	Mode coherence.Mode `json:"mode"`
	// Ordered stands beside the mode "replicate", which is all that earlier versions understand.
	Ordered bool `json:"ordered,omitempty"`
	// Forgot is the version time of the newest removal, or overwritten value, of which it may
	// have no trace left; 0 if none. A node with elements from an earlier process compares
	// them with this.
	Forgot uint64 `json:"forgot,omitempty"`
	// Unseen is the same for the newest one that it dropped for lack of space before every
	// member had it. A node that has more on disk than in memory compares that with it.
	Unseen uint64 `json:"unseen,omitempty"`
}

// forgetful is a Region that knows what it has purged.
type forgetful interface {
	Forgot() uint64
	Unseen() uint64
}

func infoOf(r Region) regionInfo {
	info := regionInfo{Name: r.Name(), Mode: r.Mode()}
	if isOrderedRegion(r) {
		info.Mode, info.Ordered = coherence.Replicate, true
	}
	if f, ok := r.(forgetful); ok {
		info.Forgot, info.Unseen = f.Forgot(), f.Unseen()
	}
	return info
}

// maxInfoSize returns the largest size of a regionInfo in JSON.
func maxInfoSize(r Region) int { return 6*len(r.Name()) + 128 }

// Forgotten says which changes a peer has no trace of any more, as version times.
type Forgotten struct {
	Removed uint64 // removals and overwritten values up to here
	Unseen  uint64 // those dropped before every member had them, up to here
}

// forgot returns what the peer has purged, by region.
func (h *hello) forgot() map[string]Forgotten {
	out := map[string]Forgotten{}
	for _, r := range h.Regions {
		f := out[r.Name]
		out[r.Name] = Forgotten{max(f.Removed, r.Forgot), max(f.Unseen, r.Unseen)}
	}
	return out
}

// Refusals that callers distinguish.
var (
	errSelf         = errors.New("this is myself")
	errSelfViaProxy = fmt.Errorf("%w, by an address that is none of this host's", errSelf)
	errDuplicate    = errors.New("another link to the same peer is kept")
)

func (m *Mesh) hello(conn net.Conn, dial uint64) *hello {
	synced := m.c.Shared != nil && m.c.Shared.Synced() // before the clock is read
	h := &hello{Version: Version, Cluster: m.c.Cluster, Group: m.c.Group, identity: m.identityOn(conn), Receive: m.c.Receive, Messages: m.c.Message != nil,
		Dial: dial, Now: m.c.Now().UnixMilli(), Age: max(1, m.Age().Milliseconds()), Siblings: m.c.Siblings, Exact: m.c.Exact, Settings: m.c.Settings}
	h.InForce, h.Persists, h.Synced = m.inForce(), m.c.Persists, synced
	h.Rotates = m.c.Rotates
	h.Silent = m.reconcileSilences()
	h.Layer = m.layer.Hello()
	room := maxHello / 2
	for _, r := range m.c.Regions() {
		// JSON needs at most six bytes for one byte of a name. A region that does not fit is
		// only missing in the displayed list of shared regions.
		if room -= maxInfoSize(r); room > 0 && len(h.Regions) < MaxNames {
			h.Regions = append(h.Regions, infoOf(r))
		}
	}
	return h
}

// identityOn returns this node's identity as sent on a connection.
func (m *Mesh) identityOn(conn net.Conn) identity {
	i := m.self
	i.ID = id(m.ID())
	if a, ok := conn.LocalAddr().(*net.TCPAddr); ok && i.Port != 0 && i.Advertise == "" && a.IP.IsGlobalUnicast() {
		i.Local = a.IP.String()
	}
	return i
}

// isForeignAddr reports whether the address at which a member was dialled is not one of its
// own.
func (i *identity) isForeignAddr(dialled netip.Addr) bool {
	own, err := netip.ParseAddr(cmp.Or(i.Local, i.Advertise))
	return err == nil && dialled.IsValid() && own.Unmap().WithZone("") != dialled && !dialled.IsLoopback()
}

// dialable returns the addresses at which others may reach a member: the one where it was
// reached, and its own address on that connection.
func (i *identity) dialable(at string) (addrs []string) {
	if at != "" {
		addrs = append(addrs, at)
	}
	if own := net.JoinHostPort(i.Local, strconv.Itoa(i.Port)); i.Local != "" && i.Port != 0 && own != at {
		addrs = append(addrs, own)
	}
	return addrs
}

// check refuses overlong and unprintable names, as names appear in logs, tables and every
// member's row.
func (i *identity) check() error {
	for _, f := range [...]struct{ what, name string }{{"host", i.Host}, {"service", i.Service}, {"endpoint", i.Endpoint}, {"advertised host", i.Advertise}, {"listener", i.ListenerID}, {"address", i.Local}} {
		if len(f.name) > MaxName || Clean(f.name, MaxName) != f.name {
			return fmt.Errorf("%w: a name of its %s with %d bytes, at most %d printable ones are allowed: %.64q",
				ErrProtocol, f.what, len(f.name), MaxName, f.name)
		}
	}
	return nil
}

// Clean makes text from a peer safe to display: printable and short.
func Clean(s string, most int) string {
	s = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, s[:min(len(s), most)])
	return s[:min(len(s), most)]
}

// checkHello returns whether this node may be linked with the sender of a hello.
func (m *Mesh) checkHello(h *hello) error {
	switch {
	case h.ID == id(m.ID()):
		return errSelf
	case h.ID == 0:
		return fmt.Errorf("%w: a hello without an id", ErrProtocol)
	case h.Version < OldestVersion:
		return fmt.Errorf("%w: version %d; this host speaks %d", ErrProtocol, h.Version, Version)
	case h.identity.check() != nil:
		return h.identity.check()
	case h.Cluster != m.c.Cluster:
		return fmt.Errorf("it belongs to cluster %.64q, this host to %q: check ClusterName on both", h.Cluster, m.c.Cluster)
	case h.Group != "" && m.c.Group != "" && h.Group != m.c.Group:
		return fmt.Errorf("it belongs to discovery group %.64q, this host to %s: check the listener ports and TcpServers on both", h.Group, m.c.Group)
	}
	return m.checkClock(h)
}

func appendJSON(b []byte, t FrameType, v any) []byte {
	p, err := json.Marshal(v)
	if err != nil { // none of our types can fail
		panic(err)
	}
	return AppendFrame(b, t, p)
}

func decodeJSON(frame string, p []byte, v any) error {
	if err := json.Unmarshal(p, v); err != nil {
		return fmt.Errorf("%w: a %s frame with invalid JSON: %.200v", ErrProtocol, frame, err)
	}
	return nil
}

// rowFrame is the difference in a node's row since the last frame on the same link.
type rowFrame struct {
	Whole bool              `json:"whole,omitempty"` // the first on a link: replaces everything received before
	Up    []memberInfo      `json:"up,omitempty"`    // links that are up, or whose peer is now dialled elsewhere
	IDs   []byte            `json:"ids,omitempty"`   // likewise, 8 bytes each; the receiver asks about unknown ones
	Who   []byte            `json:"who,omitempty"`   // ids unknown to the sender: requests their entries in up
	Gone  []id              `json:"gone,omitempty"`  // links that have ended
	Down  map[string]string `json:"down,omitempty"`  // id or address → reason why there is no link; "": no longer so
}

// memberInfo describes a linked peer and where others may dial it.
type memberInfo struct {
	identity
	Addr string `json:"addr,omitempty"`
}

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

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// appendShares appends a shares frame that announces the regions that the peer has not been told
// about yet.
func (w *Writer) appendShares(buf []byte) []byte {
	l := w.l
	if w.announced == nil {
		w.announced = map[string]bool{}
		for _, r := range l.ownHello.Regions {
			w.announced[r.Name] = true
		}
	}
	var more []regionInfo
	room := maxHello / 2
	for _, r := range l.m.c.Regions() {
		// Fill at most half of the frame's limit, assuming the worst-case JSON size.
		if room -= maxInfoSize(r); room > 0 && !w.announced[r.Name()] && len(w.announced) < MaxNames {
			more = append(more, infoOf(r))
			w.announced[r.Name()] = true
		}
	}
	if len(more) == 0 {
		return buf
	}
	return AppendJSON(buf, frameShares, more)
}

// handleShares records regions that the peer has created since its hello.
func (l *Link) handleShares(s *Payload) error {
	var more []regionInfo
	if err := s.JSON(&more); err != nil {
		return err
	}
	l.peer.mu.Lock()
	l.peer.learnSharesLocked(more)
	l.peer.mu.Unlock()
	l.m.On.SharesChanged.emit()
	l.m.ackNotifier.Wake()
	return nil
}

func (p *Member) learnSharesLocked(regions []regionInfo) {
	for _, r := range regions {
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

// Version is the protocol version. A node refuses a peer with a lower version (checkRelease), and
// ignores unknown fields in a hello.
const Version = 9

const (
	// release numbers the releases that speak Version. Each release raises it by one. Release e2c1e59c
	// and its predecessors send no number, and count as 0.
	release = 1
	// oldestPeerRelease is the oldest release that a node links with: a cluster is upgraded host by
	// host only from the previous release.
	oldestPeerRelease = release - 1
)

// id is a NodeID that is encoded in JSON as a hexadecimal string, because a JSON number cannot hold
// 64 bits.
type id cache.NodeID

func (i id) MarshalText() ([]byte, error) { return []byte(cache.NodeID(i).String()), nil }

func (i *id) UnmarshalText(b []byte) error {
	n, err := strconv.ParseUint(string(b), 16, 64)
	*i = id(n)
	return err
}

// A Word is a 64-bit value that is encoded as a hexadecimal string in the JSON of a frame.
type Word = id

// identity holds the names and addresses by which other members know an endpoint.
type identity struct {
	ID         id     `json:"id"`
	Node       id     `json:"node"`
	Host       string `json:"host"`
	Service    string `json:"service"`
	Endpoint   string `json:"endpoint"`
	PID        int    `json:"pid"`
	Port       int    `json:"port,omitempty"`      // port of the listener; 0 if there is no listener
	Advertise  string `json:"advertise,omitempty"` // host to dial instead of the observed one
	ListenerID string `json:"seat,omitempty"`      // see IdentifiedListener
	// Local is the member's own IP address on the connection that carries this hello. Behind a load
	// balancer or a floating address, it differs from the address that was dialled.
	Local     string `json:"local,omitempty"`
	LightPeer bool   `json:"spoke,omitempty"` // a light host with only databases; see member_light_peer.go
}

// A hello is the first frame that each side sends. It identifies the sender, and lists its
// capabilities and regions.
type hello struct {
	Version int    `json:"version"`
	Release int    `json:"release"`
	Cluster string `json:"cluster"`
	Group   string `json:"group,omitempty"` // discovery group; "" with a static list
	identity
	Receive     bool        `json:"receive"`            // the sender wants to receive changes
	Messages    bool        `json:"messages,omitempty"` // always set; release e2c1e59c sends no message frames otherwise
	Persists    bool        `json:"persists,omitempty"` // keeps regions in files
	Rotates     bool        `json:"rotates,omitempty"`  // takes part in rotations of the cluster secret
	SecretStore SecretStore `json:"secret_store,omitempty"`
	// Dial is the sequence number of this dial at the dialler; 0 from a listener, or if the dial
	// only identifies the member.
	Dial    uint64       `json:"dial"`
	Now     int64        `json:"now"`              // the sender's wall clock, in Unix ms
	Synced  bool         `json:"synced,omitempty"` // Now is the primary's time; see SharedClock
	Age     int64        `json:"age,omitempty"`    // ms since the sender's process started; 0 if unknown
	Regions []regionInfo `json:"regions"`
	// RaftRegions lists the exact regions of a release that replicates them with Raft; see checkRelease.
	RaftRegions []string `json:"exact,omitempty"`
	// Siblings lists the other endpoints of the sender's process that use discovery.
	Siblings []cache.Sibling         `json:"siblings,omitempty"`
	Settings *cache.EndpointSettings `json:"settings,omitempty"`
	Layer    json.RawMessage         `json:"order,omitempty"` // the Layer's part of the hello; nil if the sender has no databases
	// Silent maps each unlinked member to the Unix time, in ms, since which the sender has had no
	// link with it.
	Silent map[id]int64 `json:"silent,omitempty"`
	// Predecessors lists the IDs of earlier processes that had the sender's state directory.
	Predecessors []id `json:"follows,omitempty"`
	// Repeats means that the dialler sends its hello a second time if the listener replies with
	// Again. Such a reply has no other content; see readTimedHello.
	Repeats bool `json:"repeats,omitempty"`
	Again   bool `json:"again,omitempty"`

	asked time.Time // when the receiver requested this hello
}

// regionInfo describes a region in a hello or a shares frame.
type regionInfo struct {
	Name string         `json:"name"`
	Mode coherence.Mode `json:"mode"`
	// Ordered marks a database. Mode is then "replicate".
	Ordered bool `json:"ordered,omitempty"`
	// Forgot is the version time of the newest removal or overwrite that the sender may no longer
	// have any record of, or 0. A node that has restored older elements from an earlier process
	// cannot rely on the sender to tell it that they are obsolete.
	Forgot uint64 `json:"forgot,omitempty"`
	// Unseen is the version time of the newest removal or overwrite whose record the sender
	// dropped, for lack of space, before every member had received it. A receiver with a disk tier
	// compares the versions on its disk with Unseen, because older elements may have missed that
	// change.
	Unseen uint64 `json:"unseen,omitempty"`
}

// forgetful is implemented by a Region that tracks which removals it has purged.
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

// maxInfoSize returns an upper bound for the JSON size of a region's regionInfo. JSON needs at most
// six bytes for each byte of the name.
func maxInfoSize(r Region) int { return 6*len(r.Name()) + 128 }

// Forgotten holds the version times up to which a peer may have no record of past changes.
type Forgotten struct {
	Removed uint64 // newest purged removal or overwritten value
	Unseen  uint64 // newest such change that was purged before every member had received it
}

// forgot returns, for each region, how recent the removals are that the peer no longer has a record
// of.
func (h *hello) forgot() map[string]Forgotten {
	out := map[string]Forgotten{}
	for _, r := range h.Regions {
		f := out[r.Name]
		out[r.Name] = Forgotten{max(f.Removed, r.Forgot), max(f.Unseen, r.Unseen)}
	}
	return out
}

// These errors refuse a link for reasons that callers handle specially.
var (
	errSelf         = errors.New("this is myself")
	errSelfViaProxy = fmt.Errorf("%w, by an address that is none of this host's", errSelf)
	errDuplicate    = errors.New("another link to the same peer is kept")
)

func (m *Mesh) hello(conn net.Conn, dial uint64) *hello {
	// Check this before reading the clock, so that an unsynchronized time is not labelled as
	// synchronized.
	synced := m.c.Shared != nil && m.c.Shared.Synced()
	h := &hello{Version: Version, Release: release, Cluster: m.c.Cluster, Group: m.c.Group, identity: m.identityOn(conn), Receive: m.c.Receive, Messages: true,
		Dial: dial, Now: m.c.Now().UnixMilli(), Age: max(1, m.Age().Milliseconds()), Siblings: m.c.Siblings, Settings: m.c.Settings}
	h.Persists, h.Synced = m.c.Persists, synced
	h.Rotates, h.Predecessors = m.c.Rotates, m.dialer.former.Predecessors
	h.SecretStore = m.c.SecretStore
	h.Silent = m.reconcileSilences()
	h.Layer = m.layer.Hello()
	room := maxHello / 2
	for _, r := range m.c.Regions() {
		// Fill at most half of the hello's limit, assuming the worst-case JSON size. A region that
		// does not fit is left out of the list of shared regions.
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

// isForeignAddr reports whether the member was dialled at an address that is not its own, such as
// the address of a load balancer.
func (i *identity) isForeignAddr(dialled netip.Addr) bool {
	own, err := netip.ParseAddr(cmp.Or(i.Local, i.Advertise))
	return err == nil && dialled.IsValid() && own.Unmap().WithZone("") != dialled && !dialled.IsLoopback()
}

// dialable returns the addresses at which other members may reach this member. These are
// observedAddr, at which it was reached, and the member's own local address on that connection.
func (i *identity) dialable(observedAddr string) (addrs []string) {
	if observedAddr != "" {
		addrs = append(addrs, observedAddr)
	}
	if own := net.JoinHostPort(i.Local, strconv.Itoa(i.Port)); i.Local != "" && i.Port != 0 && own != observedAddr {
		addrs = append(addrs, own)
	}
	return addrs
}

// check returns an error if a name is too long or unprintable. Names are restricted because they
// appear in logs, tables and every member's row.
func (i *identity) check() error {
	for _, f := range [...]struct{ what, name string }{{"host", i.Host}, {"service", i.Service}, {"endpoint", i.Endpoint}, {"advertised host", i.Advertise}, {"listener", i.ListenerID}, {"address", i.Local}} {
		if len(f.name) > MaxName || Clean(f.name, MaxName) != f.name {
			return fmt.Errorf("%w: a name of its %s with %d bytes, at most %d printable ones are allowed: %.64q",
				ErrProtocol, f.what, len(f.name), MaxName, f.name)
		}
	}
	return nil
}

// Clean makes text from a peer safe to display. It truncates s to maxBytes, and replaces
// unprintable characters.
func Clean(s string, maxBytes int) string {
	s = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, s[:min(len(s), maxBytes)])
	return s[:min(len(s), maxBytes)]
}

// checkHello returns an error if this node must not link with the sender of the hello.
func (m *Mesh) checkHello(h *hello) error {
	switch {
	case h.ID == id(m.ID()):
		return errSelf
	case h.ID == 0:
		return fmt.Errorf("%w: a hello without an id", ErrProtocol)
	case h.identity.check() != nil:
		return h.identity.check()
	case h.Cluster != m.c.Cluster:
		return fmt.Errorf("it belongs to cluster %.64q, this host to %q: check ClusterName on both", h.Cluster, m.c.Cluster)
	case h.Group != "" && m.c.Group != "" && h.Group != m.c.Group:
		return fmt.Errorf("it belongs to discovery group %.64q, this host to %s: check the listener ports and TcpServers on both", h.Group, m.c.Group)
	}
	if err := m.checkRelease(h); err != nil {
		return err
	}
	return m.checkClock(h)
}

// AppendJSON appends a frame whose payload is v in JSON.
func AppendJSON(b []byte, t FrameType, v any) []byte {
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

// A rowFrame reports which of the sender's links have come up or gone down since the previous row
// frame on the same link.
type rowFrame struct {
	Whole bool         `json:"whole,omitempty"` // replaces everything received before; set in the first frame on a link
	Up    []memberInfo `json:"up,omitempty"`    // details of linked members, including where to dial them
	// IDs holds the IDs of linked members, 8 bytes each; the receiver asks about unknown IDs.
	IDs []byte `json:"ids,omitempty"`
	// IDs that the sender does not know; the receiver replies with their details in Up
	Who  []byte            `json:"who,omitempty"`
	Gone []id              `json:"gone,omitempty"` // links that have ended
	Down map[string]string `json:"down,omitempty"` // ID or address → reason why there is no link; "" clears the entry
	// Forget is a name that an operator has passed to lateral forget on the sender.
	Forget string `json:"forget,omitempty"`
}

// memberInfo describes a linked peer, and where other members may dial it.
type memberInfo struct {
	identity
	Addr string `json:"addr,omitempty"`
}

// Nodes negotiate no features. A node refuses a peer whose release is too old with one message, which
// both sides log and show in their status.

var (
	errTooOld   = errors.New(health.TooOld)
	errOldExact = errors.New(health.OldExact)
)

// A tooOldRefusal records that a peer was refused with errTooOld or errOldExact.
type tooOldRefusal struct {
	message string
	at      time.Time
}

// checkRelease returns an error if the sender of a hello is too old, or if the Layer rejects its part.
func (m *Mesh) checkRelease(h *hello) error {
	err := errTooOld
	if h.Version >= Version && h.Release >= oldestPeerRelease && !h.lacksProfile() {
		err = m.layer.CheckHello(h.Layer)
	}
	// Such a peer keeps its exact regions in Raft groups, so each would exist twice.
	if len(h.RaftRegions) > 0 {
		err = errOldExact
	}
	if errors.Is(err, errTooOld) || errors.Is(err, errOldExact) {
		err = fmt.Errorf("%s %w", textfmt.Host(h.name()), err)
		m.lastTooOld.Store(&tooOldRefusal{message: err.Error(), at: time.Now()})
	}
	return err
}

// lacksProfile identifies a sender that is too old although it has the current Version, even if it has
// no databases. BoundedSettings leaves the profile out only together with the regions.
func (h *hello) lacksProfile() bool {
	return h.Settings != nil && h.Settings.Regions != nil && h.Settings.Profile == nil
}

// TooOldPeer returns the message with which a peer that is too old was just refused, or "". Such a
// peer may be serving clients. It is dialled repeatedly, so the message stays until the peer stops.
func (m *Mesh) TooOldPeer() string {
	if r := m.lastTooOld.Load(); r != nil && time.Since(r.at) < 2*maxBackoff {
		return r.message
	}
	return ""
}

const (
	maxSettings    = maxHello / 4 // bytes of JSON; a quarter of the limit of the hello that carries them
	maxDifferences = 256          // differences listed for one peer
)

// BoundedSettings returns s if it fits into a hello. Otherwise it leaves out the region settings, and
// peers then compare only the region modes. The profile is left out next.
// It returns nil if the rest is still too large.
func BoundedSettings(s *cache.EndpointSettings) *cache.EndpointSettings {
	withoutRegions, least := *s, *s
	withoutRegions.Regions = nil
	least.Regions, least.Profile = nil, nil
	for _, part := range []*cache.EndpointSettings{s, &withoutRegions, &least} {
		text, _ := json.Marshal(part) // strings and maps of them cannot fail
		if len(text) <= maxSettings {
			return part
		}
	}
	return nil
}

// linkEnd describes the sender of a hello, which has regions with the given modes.
func (h *hello) linkEnd(modes map[string]coherence.Mode) *health.LinkEnd {
	end := &health.LinkEnd{Service: h.Service, Receives: h.Receive, Modes: map[string]coherence.Mode{}}
	if h.Settings != nil {
		end.EndpointSettings = *h.Settings
	}
	maps.Copy(end.Modes, modes)
	// The mesh knows an exact region as an ordered one, so only the settings show the difference.
	for name, r := range end.Regions {
		if r.Mode.Value == coherence.ExactName {
			end.Modes[name] = coherence.Exact
		}
	}
	return end
}

// differences lists the settings that differ between this node and a link's peer.
func (m *Mesh) differences(l *Link) []cache.SettingDifference {
	modes := map[string]coherence.Mode{}
	for _, r := range m.c.Regions() {
		modes[r.Name()] = r.Mode()
	}
	list := health.CompareLinkEnds(l.ownHello.linkEnd(modes), l.peerHello.linkEnd(l.peer.sharedRegions()))
	list = list[:min(len(list), maxDifferences)]
	for i := range list {
		d := &list[i]
		d.Key, d.There.Value, d.There.Where = Clean(d.Key, MaxName), Clean(d.There.Value, MaxName), Clean(d.There.Where, MaxName)
	}
	return list
}

// Profile returns the peer's profile, or nil if the peer has sent none.
func (l *Link) Profile() *cache.Profile {
	if l.peerHello.Settings == nil {
		return nil
	}
	return l.peerHello.Settings.Profile
}

// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// Known describes what one node knows about one key of a region, without the value itself. `lateral
// why` shows it, and `lateral verify` compares it between nodes.
type Known struct {
	State KnownState `json:"state"`
	// Stamp is the version that this node shares with peers. If there is none, it is zero ("-" in
	// JSON).
	Stamp Stamp `json:"stamp"`

	Bytes int `json:"bytes,omitempty"`
	// Checksum covers the members of a collection, which can differ between nodes even if the
	// stamps are equal.
	Checksum uint64        `json:"checksum,omitempty,string"`
	Accessed int64         `json:"accessed_ms,omitempty"` // last access known here; ms since 1970
	Eternal  bool          `json:"eternal,omitempty"`
	MaxLife  time.Duration `json:"max_life_ns,omitempty"`
	MaxIdle  time.Duration `json:"max_idle_ns,omitempty"`
	// Left is the remaining TTL if the key is not accessed. It is 0 if the key never expires or has
	// no value.
	Left time.Duration `json:"left_ns,omitempty"`

	// Hidden is the stamp of a value that exists only on this node, such as a loaded value in a
	// replicated region. It is zero if there is none. Callers on this node see that value, while
	// peers see the version in Stamp.
	Hidden Stamp `json:"hidden,omitzero"`

	Floor   string `json:"floor,omitempty"` // describes the newest range tombstone that covers the key
	FloorAt Stamp  `json:"floor_at,omitzero"`

	Refused *Refused `json:"refused,omitempty"` // the last change of the key that was refused

	// Stable is the time (as in Stamp.Time) up to which all members have all changes. Older
	// tombstones may be purged.
	Stable    uint64 `json:"stable,omitempty"`
	Retention int64  `json:"retention_ms"`        // how long a tombstone is kept at most
	Clock     int64  `json:"clock_ms"`            // the node's time; ms since 1970
	Room      bool   `json:"room"`                // the region is below MaxObjects and MaxBytes
	Mode      string `json:"mode"`                // the region's mode, such as "replicate"
	Strict    bool   `json:"strict,omitempty"`    // the region is served from memory only while it holds leases
	Outage    string `json:"link_down,omitempty"` // the WhenLinkDown setting of an invalidated region
	Bypassed  bool   `json:"bypassed,omitempty"`  // reads bypass memory, because a link is down or a lease is missing
	// Held is set while the key may not be cached, because its data source is being updated.
	Held  bool  `json:"held,omitempty"`
	Lease int64 `json:"lease_ms,omitempty"` // how much longer a strict region may be served
	// Invalid is the time of the key's last invalidation, in ms since 1970, or 0. Several keys
	// share one record, so it may be the time of another key's invalidation.
	Invalid int64 `json:"invalid_ms,omitempty"`
}

// Refused is a change that a region did not accept.
type Refused struct {
	Stamp Stamp     `json:"stamp"`
	At    time.Time `json:"at"`
	Why   string    `json:"why"`
}

// A KnownState says what a node has under a key.
type KnownState string

// The known states.
const (
	KnownLive      KnownState = "live"
	KnownExpired   KnownState = "expired"   // a value that has expired and is not deleted yet
	KnownTombstone KnownState = "tombstone" // a removal of this key
	KnownForgotten KnownState = "forgotten" // dropped on this node only: a newer write restores it
	// KnownFloor means that the key is not an element's key, but that of a range tombstone (see
	// FloorKey).
	KnownFloor  KnownState = "floor"
	KnownAbsent KnownState = "absent" // the node has no record of the key
)

// Newest returns the newer of two stamps: the element's, and the stamp of the range tombstone that
// covers it.
func (k *Known) Newest() Stamp {
	if k.FloorAt.Compare(k.Stamp) > 0 {
		return k.FloorAt
	}
	return k.Stamp
}

// Removed reports whether the newest known version is a removal.
func (k *Known) Removed() bool {
	return k.State == KnownTombstone || k.State == KnownFloor || k.FloorAt.Compare(k.Stamp) > 0
}

// A KeyName is the JSON representation of a key. If Key or Group is not valid UTF-8, both are
// encoded in base64, and KeyEncoding is "base64".
type KeyName struct {
	Key         string `json:"key"`
	Group       string `json:"group,omitempty"`
	Removal     string `json:"removal,omitempty"` // for a range tombstone: everything, group, prefix, tag
	KeyEncoding string `json:"key_encoding,omitempty"`
}

// NameKey converts a stored key, or the key of a range tombstone, to a KeyName.
func NameKey(key string) KeyName {
	var k KeyName
	if op, name, ok := SplitFloor(key); ok {
		k = KeyName{Key: name, Removal: FloorName(op)}
	} else if g, name, ok := SplitGroup(key); ok {
		k = KeyName{Key: name, Group: g}
		if strings.HasPrefix(name, javaMark) {
			k.Key = KeyText(name)
		}
	} else {
		k = KeyName{Key: KeyText(key)}
	}
	if !utf8.ValidString(k.Key) || !utf8.ValidString(k.Group) {
		enc := base64.StdEncoding.EncodeToString
		k.Key, k.Group, k.KeyEncoding = enc([]byte(k.Key)), enc([]byte(k.Group)), "base64"
	}
	return k
}

// String returns the name in readable form.
func (k KeyName) String() string {
	switch {
	case k.Removal == "everything":
		return "(removal of everything)"
	case k.Removal != "":
		return fmt.Sprintf("(removal of %s %s)", k.Removal, k.Key)
	case k.Group != "":
		return k.Group + "/" + k.Key
	}
	return k.Key
}

// FloorName returns a word for what a range tombstone of op covers: "tag", "group", "prefix" or
// "everything".
func FloorName(op Op) string {
	switch op {
	case RemoveTag:
		return "tag"
	case RemoveGroup:
		return "group"
	case Remove:
		return "prefix"
	}
	return "everything"
}

const stampTime = "2006-01-02T15:04:05.000Z"

// MarshalText encodes the stamp in the form that String returns.
func (s Stamp) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText parses what String returns.
func (s *Stamp) UnmarshalText(b []byte) (err error) {
	*s, err = ParseStamp(string(b))
	return err
}

// ParseStamp parses the form that Stamp.String returns. Both "-" and "" yield the zero Stamp.
func ParseStamp(text string) (Stamp, error) {
	if text == "-" || text == "" {
		return Stamp{}, nil
	}
	rest, node, ok := strings.Cut(text, "@")
	date, counter, ok2 := strings.Cut(rest, "+")
	ms, err := time.Parse(stampTime, date)
	n, err2 := strconv.ParseUint(node, 16, 64)
	c, err3 := strconv.ParseUint(counter, 10, counterBits)
	if !ok || !ok2 || errors.Join(err, err2, err3) != nil || len(node) != 16 {
		return Stamp{}, fmt.Errorf("%.80q is not a stamp: time+counter@node is expected", text)
	}
	s := StampAt(ms.UnixMilli(), NodeID(n))
	s.Time |= c
	return s, nil
}

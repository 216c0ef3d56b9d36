// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// The layout of a sealed packet. The package comment has the table.
const (
	timeAt  = fingerprintSize
	nonceAt = timeAt + 8
	textAt  = nonceAt + nonceSize
	macSize = sha256.Size

	nonceSize = aes.BlockSize

	// Overhead is the number of bytes that sealing adds to a text.
	Overhead = textAt + macSize
)

// The limits of sealed packets.
const (
	// MaxSealed is the largest packet that Open accepts; announcements are smaller.
	MaxSealed = 1 << 10
	// MaxAge is the largest accepted difference, in either direction, between a packet's timestamp
	// and the local clock. It exceeds the usual clock skew within a network, but is too short to
	// make a recorded packet useful.
	MaxAge = 30 * time.Second
	// maxReplayEntries limits the packets that the replay cache records in one period of twice
	// MaxAge. Only authentic packets count. Even 300 members that each send ten packets a second,
	// which is more than they do, stay below the limit.
	maxReplayEntries = 1 << 18
)

// The errors with which Ring.Open rejects a packet. For a packet that is sealed with an unknown
// secret, it returns an *Other.
var (
	ErrForged   = errors.New("it forges packets: they claim this cluster's secret, and their seal is not made with it")
	ErrAge      = errors.New("its time is not ours")
	ErrReplayed = errors.New("it repeats packets that were heard before: a switch or bridge probably delivers each multicast datagram twice, or else someone replays them")
	ErrShort    = errors.New("the packet is truncated")
	ErrFull     = errors.New("the replay cache is full")
)

// Other is the error for a peer that uses a secret which this node does not have.
type Other struct{ Fingerprint string }

func (o *Other) Error() string { return "it uses another secret, fingerprint " + o.Fingerprint }

// A seal encrypts and authenticates packets with one secret.
type seal struct {
	fingerprint []byte
	mac         []byte
	names       cipher.Block
}

func newSeal(s Secret) seal {
	block, err := aes.NewCipher(s.derive(forNames, 32))
	if err != nil { // only for invalid key sizes
		panic(err)
	}
	return seal{s.derive(forFingerprint, fingerprintSize), s.derive(forMAC, 32), block}
}

func (s *seal) sum(b []byte) []byte {
	h := hmac.New(sha256.New, s.mac)
	h.Write(b)
	return h.Sum(nil)
}

// append appends the sealed text to buf.
func (s *seal) append(buf, text []byte, now time.Time) []byte {
	start := len(buf)
	buf = append(buf, s.fingerprint...)
	buf = binary.BigEndian.AppendUint64(buf, uint64(now.UnixMilli()))
	var nonce [nonceSize]byte
	rand.Read(nonce[:])
	buf = append(buf, nonce[:]...)
	at := len(buf)
	buf = append(buf, text...)
	// CTR with HMAC is used instead of an AEAD such as GCM. All nodes share one key, and an AEAD's
	// random 96-bit nonces are safe for only 2^32 packets, which a large cluster sends within
	// years.
	cipher.NewCTR(s.names, nonce[:]).XORKeyStream(buf[at:], buf[at:])
	return append(buf, s.sum(buf[start:])...)
}

// open authenticates a packet, and returns its text and time.
func (s *seal) open(b []byte) (text []byte, sent time.Time, err error) {
	end := len(b) - macSize
	if !hmac.Equal(s.sum(b[:end]), b[end:]) {
		return nil, sent, ErrForged
	}
	text = slices.Clone(b[textAt:end])
	cipher.NewCTR(s.names, b[nonceAt:textAt]).XORKeyStream(text, text)
	return text, time.UnixMilli(int64(binary.BigEndian.Uint64(b[timeAt:]))), nil
}

// Seal encrypts and authenticates text with the first secret, and appends the packet to buf.
func (r *Ring) Seal(buf, text []byte) []byte {
	return r.keys.Load().seals[0].append(buf, text, r.now())
}

// Open verifies and decrypts a sealed packet that was received on the network interface via. The
// error is an *Other, or matches ErrForged, ErrAge, ErrReplayed, ErrShort or ErrFull.
func (r *Ring) Open(b []byte, via string) ([]byte, error) {
	if len(b) < Overhead || len(b) > MaxSealed {
		return nil, ErrShort
	}
	for _, s := range r.keys.Load().seals {
		if !hmac.Equal(s.fingerprint, b[:fingerprintSize]) {
			continue
		}
		text, sent, err := s.open(b)
		if err != nil {
			return nil, err
		}
		// The timestamp is trustworthy now that the packet is authenticated. Checking it limits how
		// long the replay cache must remember the packet.
		now := r.now()
		switch d := sent.Sub(now); {
		case d > MaxAge:
			return nil, fmt.Errorf("%w: it is %v ahead, at most %v is accepted: check the clocks of both", ErrAge, d.Round(time.Second), MaxAge)
		case -d > MaxAge:
			return nil, fmt.Errorf("%w: it is %v old, at most %v is accepted: a recorded packet is sent again, or the clocks differ", ErrAge, (-d).Round(time.Second), MaxAge)
		}
		return text, r.replays.add([nonceSize]byte(b[nonceAt:textAt]), via, now)
	}
	return nil, &Other{hex.EncodeToString(b[:fingerprintSize])}
}

// OpenUndated verifies and decrypts a sealed packet without checking its age or whether it is a
// replay. The text comes from a member, but anyone may have recorded and resent it, so treat it
// only as a hint. OpenUndated returns nil if the packet is not authentic.
func (r *Ring) OpenUndated(b []byte) []byte {
	if len(b) < Overhead || len(b) > MaxSealed {
		return nil
	}
	for _, s := range r.keys.Load().seals {
		if text, _, err := s.open(b); err == nil {
			return text
		}
	}
	return nil
}

// A replayCache remembers the packets received recently, in two generations. A packet stays in the
// cache for at least twice MaxAge, which covers the time in which its timestamp is acceptable.
type replayCache struct {
	mu       sync.Mutex // guards the fields below
	new, old map[replayKey]struct{}
	turned   time.Time // when the current generation was started
}

type replayKey struct {
	nonce [nonceSize]byte
	// via is the name of the receiving interface. An attacker cannot choose it, and a host has few
	// interfaces, so a packet can be replayed at most once on each.
	via string
}

// add records a packet. It returns ErrReplayed if the packet was seen before, and ErrFull if the
// cache is full.
func (h *replayCache) add(nonce [nonceSize]byte, via string, now time.Time) error {
	p := replayKey{nonce, via}
	h.mu.Lock()
	defer h.mu.Unlock()
	// Start a new generation when the current one is old enough, or when the clock was set back.
	if age := now.Sub(h.turned); h.new == nil || age > 2*MaxAge || age < -2*MaxAge {
		h.old, h.new, h.turned = h.new, map[replayKey]struct{}{}, now
	}
	_, a := h.new[p]
	_, b := h.old[p]
	switch {
	case a || b:
		return ErrReplayed
	case len(h.new) >= maxReplayEntries:
		return ErrFull
	}
	h.new[p] = struct{}{}
	return nil
}

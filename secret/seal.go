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

// The layout of what Seal returns; doc.go has the table.
const (
	timeAt  = fingerprintSize
	nonceAt = timeAt + 8
	textAt  = nonceAt + nonceSize
	macSize = sha256.Size

	nonceSize = aes.BlockSize

	// Overhead is by how many bytes a sealed packet is longer than its text.
	Overhead = textAt + macSize
)

// The limits of sealed packets.
const (
	// MaxSealed is the largest packet that Open accepts; announcements are smaller.
	MaxSealed = 1 << 10
	// MaxAge is the largest difference between the time of a packet and ours, in both
	// directions: more than the clocks of one network differ, too little to make use of a
	// recorded packet.
	MaxAge = 30 * time.Second
	// maxReplayEntries limits the packets that are remembered against replay. Only authentic ones are;
	// 300 members that send ten a second each, more than they do, for twice MaxAge stay below
	// it.
	maxReplayEntries = 1 << 18
)

// Why a packet is refused. ErrOther comes as *Other.
var (
	ErrForged   = errors.New("it forges packets: they claim this cluster's secret, and their seal is not made with it")
	ErrAge      = errors.New("its time is not ours")
	ErrReplayed = errors.New("it repeats packets that were heard before")
	ErrShort    = errors.New("the packet is truncated")
	ErrFull     = errors.New("the replay cache is full")
)

// Other refuses a party that uses a secret which this node does not have.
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
	// CTR and HMAC rather than an AEAD: all nodes share one key, and random 96-bit nonces are safe
	// for only 2^32 packets, which a large cluster sends within years.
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

// Seal appends text, sealed with the first secret.
func (r *Ring) Seal(buf, text []byte) []byte {
	return r.keys.Load().seals[0].append(buf, text, r.now())
}

// Open returns the text of a sealed packet that was received on an interface. Its error is or
// wraps one of those above, or is an *Other.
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

// OpenUndated is Open without the checks of time and repetition. A member has sealed the text, but anyone may have
// recorded it, so it is no more than a hint. It returns nil for a packet that is not authentic.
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

// replayCache remembers packets in two generations: a packet is in one of them for at least twice
// MaxAge, which is as long as its time is acceptable.
type replayCache struct {
	mu       sync.Mutex // guards the fields below
	new, old map[replayKey]struct{}
	turned   time.Time // when the current generation was begun
}

type replayKey struct {
	nonce [nonceSize]byte
	via   string // there are few interfaces, and this host names them
}

func (h *replayCache) add(nonce [nonceSize]byte, via string, now time.Time) error {
	p := replayKey{nonce, via}
	h.mu.Lock()
	defer h.mu.Unlock()
	if age := now.Sub(h.turned); h.new == nil || age > 2*MaxAge || age < -2*MaxAge { // the clock was set back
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

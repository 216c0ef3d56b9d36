// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"
)

// at is a manual clock for tests.
type at struct{ t time.Time }

func (a *at) now() time.Time { return a.t }

// A sealed packet can be opened with the secret, and neither read nor changed without it.
func TestSeal(t *testing.T) {
	s := New()
	clock := &at{day}
	a, b := NewRing(clock.now, s), NewRing(clock.now, New(), s)
	text := []byte("groupware on oxgw01")
	p := a.Seal([]byte("before"), text)[len("before"):]
	if len(p) != Overhead+len(text) || bytes.Contains(p, []byte("oxgw01")) {
		t.Errorf("sealed packet = % x, want only Overhead extra bytes and no plaintext", p)
	}
	for i := range p {
		bad := bytes.Clone(p)
		bad[i] ^= 1
		if got, err := b.Open(bad, "eth0"); err == nil {
			t.Errorf("Open with byte %d changed = %q, want an error", i, got)
		} else if i >= fingerprintSize && !errors.Is(err, ErrForged) {
			t.Errorf("Open with byte %d changed = %v, want ErrForged", i, err)
		}
	}
	for n := range p {
		if got, err := b.Open(p[:n], "eth0"); err == nil {
			t.Errorf("Open of a packet truncated to %d bytes = %q, want an error", n, got)
		}
	}
	if got, err := b.Open(p, "eth0"); err != nil || !bytes.Equal(got, text) {
		t.Errorf("Open = %q, %v; want %q", got, err, text)
	}
	if q := a.Seal(nil, text); bytes.Equal(p[textAt:], q[textAt:]) {
		t.Error("sealing the same text twice gave the same ciphertext")
	}
	if _, err := b.Open(make([]byte, MaxSealed+1), "eth0"); !errors.Is(err, ErrShort) {
		t.Errorf("Open of an oversized packet = %v, want ErrShort", err)
	}
	other := (*Other)(nil)
	if _, err := NewRing(clock.now, New()).Open(p, "eth0"); !errors.As(err, &other) || other.Fingerprint != s.Fingerprint() {
		t.Errorf("Open with another secret = %v, want *Other with the sender's fingerprint", err)
	}
}

// A packet is accepted once per interface, and only within MaxAge of its timestamp. Later packets do
// not push it out of the replay cache early.
func TestReplay(t *testing.T) {
	s := New()
	clock := &at{day}
	a, b := NewRing(clock.now, s), NewRing(clock.now, s)
	p := a.Seal(nil, []byte("x"))
	open := func(via string) error { _, err := b.Open(p, via); return err }
	clock.t = day.Add(-MaxAge)
	if err := open("eth0"); err != nil {
		t.Errorf("Open of a packet that is MaxAge ahead = %v, want nil", err)
	}
	if err := open("eth0"); !errors.Is(err, ErrReplayed) {
		t.Errorf("second Open = %v, want ErrReplayed", err)
	}
	if err := open("eth1"); err != nil {
		t.Errorf("Open on another interface = %v, want nil", err)
	}
	for clock.t.Before(day.Add(MaxAge)) {
		clock.t = clock.t.Add(time.Second)
		if _, err := b.Open(a.Seal(nil, nil), "eth0"); err != nil {
			t.Fatal(err)
		}
		if err := open("eth0"); !errors.Is(err, ErrReplayed) {
			t.Fatalf("replay at %v = %v, want ErrReplayed", clock.t.Sub(day), err)
		}
	}
	clock.t = clock.t.Add(time.Millisecond)
	if err := open("eth0"); !errors.Is(err, ErrAge) || !strings.Contains(err.Error(), "30s old") {
		t.Errorf("Open of an old packet = %v, want ErrAge with '30s old'", err)
	}
	clock.t = day.Add(-MaxAge - time.Second)
	if err := open("eth2"); !errors.Is(err, ErrAge) || !strings.Contains(err.Error(), "31s ahead") {
		t.Errorf("Open of a future packet = %v, want ErrAge with '31s ahead'", err)
	}
	clock.t = day.Add(10 * MaxAge)
	for range 3 {
		clock.t = clock.t.Add(3 * MaxAge)
		b.Open(a.Seal(nil, nil), "eth0")
	}
	if n := len(b.replays.new) + len(b.replays.old); n != 2 {
		t.Errorf("the replay cache has %d packets, want 2", n)
	}
}

func FuzzOpen(f *testing.F) {
	var s Secret
	s.key[0] = 1
	clock := &at{day}
	r := NewRing(clock.now, s)
	f.Add(r.Seal(nil, []byte("seed")))
	f.Add([]byte(nil))
	f.Add(s.derive(forFingerprint, 4))
	f.Add(append(s.derive(forFingerprint, 4), bytes.Repeat([]byte{0xff}, MaxSealed-4)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		text, err := NewRing(clock.now, s).Open(b, "eth0")
		if err == nil && len(text) != len(b)-Overhead {
			t.Fatalf("Open returned %d bytes from a packet of %d, want Overhead fewer", len(text), len(b))
		}
	})
}

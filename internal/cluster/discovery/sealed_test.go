// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/cluster/beacon"
	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/memnet"
)

// refusals are the refused senders that nodes reported.
type refusals struct {
	mu   sync.Mutex // guards told
	told []string
}

func (r *refusals) note(addr netip.Addr, why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.told = append(r.told, addr.String()+" "+why.Error())
}

func (r *refusals) has(text string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.told, func(s string) bool { return strings.Contains(s, text) })
}

func with(ring *secret.Ring, told *refusals) func(*Config) {
	return func(c *Config) { c.Ring, c.Refuse = ring, told.note }
}

// tap joins the multicast group on host i. The returned function lists the datagrams received so far.
func tap(b *bubble, i int) (*memnet.Group, func() [][]byte) {
	g := b.join(i)
	var list [][]byte
	done := make(chan struct{})
	go func() {
		defer close(done)
		buf := make([]byte, maxDatagram)
		for {
			n, _, err := g.Read(buf)
			if err != nil {
				return
			}
			list = append(list, bytes.Clone(buf[:n]))
		}
	}()
	return g, func() [][]byte { advanceTime(0); return slices.Clone(list) }
}

// A node accepts encrypted announcements only if it has the sender's secret. The packets reveal neither the
// cluster name nor the host names.
func TestSealed(t *testing.T) {
	inBubble(t, func(b *bubble) {
		s := secret.New()
		g, heard := tap(b, 9)
		const cluster = "a-long-name" // a two-letter name like "ox" occurs in random bytes now and then
		var told refusals
		config := func(r *secret.Ring) func(*Config) {
			return func(c *Config) { with(r, &told)(c); c.Self.Cluster = cluster }
		}
		one, two := b.start(1, 1, config(secret.NewRing(nil, s))), b.start(2, 2, config(secret.NewRing(nil, secret.New(), s)))
		advanceTime(time.Second)
		one.knows("") // node 2 encrypts with a secret that node 1 lacks
		two.knows("1@10.0.0.1:7")
		if !told.has("10.0.0.2 it uses another secret, fingerprint ") || told.has("10.0.0.1") {
			t.Errorf("refusals = %q, want only 10.0.0.2, for using another secret", told.told)
		}
		end(one, two)
		g.Close()
		for _, p := range heard() {
			for _, name := range []string{cluster, "host1", "host2"} {
				if bytes.Contains(p, []byte(name)) {
					t.Fatalf("%s is in the clear: %q", name, p)
				}
			}
		}
		if len(heard()) == 0 {
			t.Error("nothing was heard")
		}
	})
}

// If only one of two nodes has a secret, each reports what is wrong, and neither accepts the
// other.
func TestSealedAndPlain(t *testing.T) {
	inBubble(t, func(b *bubble) {
		s := secret.New()
		var told, plainTold refusals
		one, two := b.start(1, 1, with(secret.NewRing(nil, s), &told)), b.start(2, 2, with(nil, &plainTold))
		advanceTime(time.Second)
		one.knows("")
		two.knows("")
		if !told.has("10.0.0.2 it announces itself without the cluster's secret") {
			t.Errorf("refusals = %q, want 10.0.0.2 for lacking the secret", told.told)
		}
		if want := fmt.Sprintf("10.0.0.1 it has a cluster secret, fingerprint %s, and this host has none", s.Fingerprint()); !plainTold.has(want) {
			t.Errorf("refusals = %q, want %q", plainTold.told, want)
		}
		if one.Heard().Unproven == 0 || two.Heard().Unproven == 0 {
			t.Error("Unproven is 0 on a node, want both to count the refused packets")
		}
		end(one, two)
	})
}

// Forged, changed and replayed packets have no effect: no member is added or dropped, and no
// address changes.
func TestForgedPacketsAreIgnored(t *testing.T) {
	inBubble(t, func(b *bubble) {
		s := secret.New()
		g, heard := tap(b, 9)
		defer g.Close()
		var told, ignored refusals
		one, two := b.start(1, 1, with(secret.NewRing(nil, s), &told)), b.start(2, 2, with(secret.NewRing(nil, s), &ignored))
		advanceTime(time.Second)
		one.knows("2@10.0.0.2:7")
		recorded := heard()
		send := func(p []byte) {
			t.Helper()
			before := one.Heard().Unproven
			if err := g.Send(p); err != nil {
				t.Fatal(err)
			}
			advanceTime(0)
			one.knows("2@10.0.0.2:7")
			if one.Heard().Unproven != before+1 {
				t.Errorf("packet not counted as Unproven: %x", p)
			}
		}
		// withdraw and announce in the name of another node, without the secret
		for _, p := range []Packet{{Kind: Withdraw, ID: 2, Node: 2, Seq: 1 << 20, Cluster: "ox", Port: 7}, {Kind: Announce, Receive: true, ID: 2, Node: 2, Seq: 1 << 20, Cluster: "ox", Port: 8}, {Kind: Announce, Receive: true, ID: 3, Node: 3, Seq: 1, Cluster: "ox", Port: 8}} {
			plain, err := p.Append(nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			send(plain)
			// Seal the packet with another secret, but give it this cluster's fingerprint.
			section, _ := p.section(nil)
			sealed := secret.NewRing(nil, secret.New()).Seal([]byte{version, flagSealed}, section)
			copy(sealed[sealedHead:], recorded[0][tagSize+sealedHead:][:4])
			send(footer(sealed, 0))
		}
		if !told.has("10.0.0.9 it announces itself without") || !told.has("10.0.0.9 it forges packets") {
			t.Errorf("refusals = %q, want unsealed and forged packets from 10.0.0.9", told.told)
		}
		// Replay recorded packets from another host, immediately and after MaxAge.
		for _, p := range recorded {
			send(p)
		}
		advanceTime(secret.MaxAge + time.Second)
		for _, p := range recorded {
			send(p)
		}
		if !told.has("10.0.0.9 it repeats packets") || !told.has("10.0.0.9 its time is not ours") {
			t.Errorf("refusals = %q, want replayed and outdated packets from 10.0.0.9", told.told)
		}
		// Replaying a node's withdrawal must not remove the process that has since restarted on that host.
		end(two)
		advanceTime(0)
		goodbye := heard()[len(heard())-1]
		again := b.start(2, 4, with(secret.NewRing(nil, s), &ignored))
		advanceTime(time.Second)
		one.knows("4@10.0.0.2:7")
		g.Send(goodbye)
		advanceTime(0)
		one.knows("4@10.0.0.2:7")
		end(one, again)
	})
}

func FuzzSealed(f *testing.F) {
	ring := secret.NewRing(func() time.Time { return time.Unix(0, 0) }, secret.Secret{})
	d := New(Config{Self: Self{ID: 1, Cluster: "ox"}, Ring: ring})
	good, err := d.encode(Packet{Kind: Announce, ID: 1}, []byte("JCS"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add(good[3:])
	f.Add([]byte{version, flagSealed, 0, 0, 0, 2, 'L', 'a', 't', 'D'})
	f.Add(footer(append([]byte{version, flagSealed}, make([]byte, maxSection)...), 0))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, d := range []*Discoverer{d, New(Config{Self: Self{ID: 1}})} {
			if p, err := d.decode(beacon.Source{Interface: "eth0"}, b); err == nil && p.ID == 0 {
				t.Fatalf("decoded a packet without an id: %+v", p)
			}
		}
	})
}

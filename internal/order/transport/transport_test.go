// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral/cache"
	"lateral/internal/changelog"
	"lateral/internal/coherence"
	"lateral/internal/mesh"
	"lateral/internal/order"
	"lateral/internal/order/compat/stream"
	"lateral/internal/testutil/memnet"
)

// Frames of the mesh.
const (
	frameHello   mesh.FrameType = 1
	frameNames   mesh.FrameType = 3
	frameChanges mesh.FrameType = 4
)

type emptyDirectory struct{ mesh.Directory }

func (emptyDirectory) Peers() []mesh.Peer                  { return nil }
func (emptyDirectory) Peer(cache.NodeID) (mesh.Peer, bool) { return mesh.Peer{}, false }
func (emptyDirectory) Changed() <-chan struct{}            { return nil }
func (emptyDirectory) Learn(mesh.Peer)                     {}
func (emptyDirectory) Linked(cache.NodeID, bool)           {}
func (emptyDirectory) Again() string                       { return "" }

// A keyRegion is an ordered region that records the keys of its changes.
type keyRegion struct {
	mesh.Region
	keys chan string
}

func (keyRegion) Mode() coherence.Mode          { return coherence.Ordered }
func (keyRegion) Warm([]string)                 {}
func (keyRegion) Attributes() *cache.Attributes { return nil }

func (r keyRegion) Apply(_ int64, c cache.Command) (cache.Reply, error) {
	r.keys <- c.Key
	return cache.Reply{}, nil
}

// An endpoint is a mesh with an order. The test plays its peers.
type endpoint struct {
	t      *testing.T
	host   *memnet.Host
	mesh   *mesh.Mesh
	order  *order.Order
	region keyRegion
}

func withEndpoint(t *testing.T, f func(e *endpoint)) {
	synctest.Test(t, func(t *testing.T) {
		e := &endpoint{t: t, host: memnet.New().Host(netip.MustParseAddr("10.0.0.1")), region: keyRegion{keys: make(chan string, 8)}}
		listener, err := e.host.Listen(7462)
		if err != nil {
			t.Fatal(err)
		}
		e.mesh = mesh.New(mesh.Config{ID: 1, Node: 1, Receive: true, Listener: listener, Log: changelog.New(1, 0), Clock: new(cache.Clock),
			Directory: emptyDirectory{}, Regions: func() []mesh.Region { return nil },
			Region: func(string) (mesh.Region, bool) { return e.region, true }})
		e.order = Attach(e.mesh, Config{})
		var running sync.WaitGroup
		running.Go(func() { e.mesh.Run(t.Context()) })
		t.Cleanup(running.Wait)
		f(e)
	})
}

type remote struct{ net.Conn }

// dial links as a member with the given state in its hello.
func (e *endpoint) dial(id cache.NodeID, state string) remote {
	conn, err := e.host.Dial(e.t.Context(), "10.0.0.1:7462")
	if err != nil {
		e.t.Fatal(err)
	}
	e.t.Cleanup(func() { conn.Close() })
	io.WriteString(conn, mesh.Magic)
	const hello = `{"version":8,"id":"%s","node":"%[1]s","host":"h%d","service":"s","endpoint":"e","now":%d,"order":%s}`
	r := remote{conn}
	r.send(frameHello, fmt.Appendf(nil, hello, id, uint64(id), time.Now().UnixMilli(), state))
	return r
}

func (r remote) send(t mesh.FrameType, payload []byte) {
	r.Write(mesh.AppendFrame(nil, t, payload))
	synctest.Wait()
}

// received returns what arrives within a moment.
func (r remote) received() string {
	r.SetReadDeadline(time.Now().Add(time.Millisecond))
	all, _ := io.ReadAll(r)
	return string(all)
}

const actingPrimary = `{"fitness":3,"epoch":1,"claim":1,"served":true,"acting":true}`

func TestStatesReachOnlyPeersWithAnOrder(t *testing.T) {
	withEndpoint(t, func(e *endpoint) {
		primary, other := e.dial(2, actingPrimary), e.dial(3, "null")
		const message = "\x01" + `{"epoch":1,"follows":`
		if got := primary.received(); !strings.Contains(got, `"order":{}`) || !strings.Contains(got, message) {
			e.t.Errorf("the primary gets %q", got)
		}
		if got := other.received(); !e.mesh.Roster().HasLink(3) || strings.Contains(got, message) {
			e.t.Errorf("a peer without an order gets %q", got)
		}
		before := e.order.Status().Primary
		primary.Close()
		synctest.Wait()
		if after := e.order.Status().Primary; before != "h2/s.e" || after != "" {
			e.t.Errorf("the primary is %q with a link, and %q without", before, after)
		}
	})
}

func TestMalformedInputEndsTheLink(t *testing.T) {
	withEndpoint(t, func(e *endpoint) {
		e.dial(2, `{"epoch":"one"}`)
		if e.mesh.Roster().HasLink(2) {
			e.t.Error("a hello with a malformed state is accepted")
		}
		for _, frame := range []mesh.FrameType{frameOrder, frameStable, frameRelay} {
			id := cache.NodeID(frame)
			r := e.dial(id, "{}")
			linked := e.mesh.Roster().HasLink(id)
			r.send(frame, []byte{0xff})
			if !linked || e.mesh.Roster().HasLink(id) {
				e.t.Errorf("a malformed frame %d has ended no link", frame)
			}
		}
	})
}

// appendRecord appends a removal to the log of member 2, or without a key a mark.
func appendRecord(b []byte, key, mark string) []byte {
	c := cache.Change{Op: cache.Remove, Element: cache.Element{Key: key, Value: cache.Value{Bytes: mark}}}
	if key != "" {
		c.Element.Stamp = cache.StampAt(time.Now().UnixMilli(), 2)
	}
	return changelog.Append(b, &c, 0, 2)
}

func TestRelayCompletesTheGroupOfALostPrimary(t *testing.T) {
	withEndpoint(t, func(e *endpoint) {
		primary, survivor := e.dial(2, actingPrimary), e.dial(3, "{}")
		primary.send(frameNames, []byte("\x00\x01R"))
		begun := appendRecord(binary.BigEndian.AppendUint64(nil, 1), "", order.BeginMark)
		primary.send(frameChanges, appendRecord(begun, "a", ""))
		rest := appendRecord(appendRecord(nil, "b", ""), "", "\x02")
		relay := stream.Relay{Primary: 2, First: 3, Records: string(rest)}.Encode()
		survivor.send(frameRelay, relay)
		if n := len(e.region.keys); n != 0 {
			e.t.Fatalf("%d changes are applied while the primary has a link", n)
		}
		primary.Close()
		synctest.Wait()
		survivor.send(frameRelay, relay)
		survivor.send(frameRelay, relay)
		if n := len(e.region.keys); n != 2 {
			e.t.Fatalf("%d changes are applied, want 2", n)
		}
		if got := <-e.region.keys + <-e.region.keys; got != "ab" {
			e.t.Errorf("their order is %s", got)
		}
	})
}

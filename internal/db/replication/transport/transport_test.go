// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/replication"
	"lateral/internal/ops/health"
	"lateral/internal/storage/changelog"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/replicationtest"
)

const frameHello mesh.FrameType = 1

type emptyDirectory struct{ mesh.Directory }

func (emptyDirectory) Peers() []mesh.Peer                  { return nil }
func (emptyDirectory) Peer(cache.NodeID) (mesh.Peer, bool) { return mesh.Peer{}, false }
func (emptyDirectory) Changed() <-chan struct{}            { return nil }
func (emptyDirectory) Learn(mesh.Peer)                     {}
func (emptyDirectory) Linked(cache.NodeID, bool)           {}
func (emptyDirectory) NextRedial() string                  { return "" }

// An endpoint is a mesh with a Replicator attached. The test acts as its peers.
type endpoint struct {
	t     *testing.T
	host  *memnet.Host
	mesh  *mesh.Mesh
	order *replication.Replicator
}

func withEndpoint(t *testing.T, f func(e *endpoint)) {
	synctest.Test(t, func(t *testing.T) {
		e := &endpoint{t: t, host: memnet.New().Host(netip.MustParseAddr("10.0.0.1"))}
		listener, err := e.host.Listen(7462)
		if err != nil {
			t.Fatal(err)
		}
		e.mesh = mesh.New(mesh.Config{ID: 1, Node: 1, Receive: true, Listener: listener, Log: changelog.New(1, 0), Clock: new(cache.Clock),
			Directory: emptyDirectory{}, Regions: func() []mesh.Region { return nil },
			Region: func(string) (mesh.Region, bool) { return nil, false }})
		e.order = Attach(e.mesh, Config{})
		e.order.Open(replicationtest.Host())
		e.order.Start(replication.Restored{})
		var running sync.WaitGroup
		running.Go(func() { e.mesh.Run(t.Context()) })
		t.Cleanup(running.Wait)
		f(e)
	})
}

type remote struct{ net.Conn }

// dial links as a member of the previous release, with the given state in its hello.
func (e *endpoint) dial(id cache.NodeID, state string) remote {
	return e.dialAs(id, mesh.Version, 0, state)
}

func (e *endpoint) dialAs(id cache.NodeID, version, release int, state string) remote {
	conn, err := e.host.Dial(e.t.Context(), "10.0.0.1:7462")
	if err != nil {
		e.t.Fatal(err)
	}
	e.t.Cleanup(func() { conn.Close() })
	io.WriteString(conn, mesh.Magic)
	const hello = `{"version":%d,"id":"%s","node":"%[2]s","host":"h%d","service":"s","endpoint":"e","now":%d,"order":%s,"release":%d}`
	r := remote{conn}
	r.send(frameHello, fmt.Appendf(nil, hello, version, id, uint64(id), time.Now().UnixMilli(), state, release))
	return r
}

func (r remote) send(t mesh.FrameType, payload []byte) {
	r.Write(mesh.AppendFrame(nil, t, payload))
	synctest.Wait()
}

// received returns the bytes that arrive within one millisecond.
func (r remote) received() string {
	r.SetReadDeadline(time.Now().Add(time.Millisecond))
	all, _ := io.ReadAll(r)
	return string(all)
}

// currentState is the replication part of a hello.
const currentState = `{"functions":true,"knows_arbiter":true,"redis88":true,"rewinds":true,"host":2}`

// A hello has the release number, and the constants without which release e2c1e59c refuses it.
func TestHelloHasTheReleaseAndTheConstants(t *testing.T) {
	withEndpoint(t, func(e *endpoint) {
		got := e.dial(2, currentState).received()
		for _, want := range []string{`"release":1,`, `"messages":true`, `"functions":true,"knows_arbiter":true,"redis88":true,"rewinds":true`} {
			if !strings.Contains(got, want) {
				e.t.Errorf("hello = %q, want it to contain %s", got, want)
			}
		}
	})
}

// A peer of an older protocol or release gets no link, and both sides learn why.
func TestPeerThatIsTooOldIsRefused(t *testing.T) {
	for name, age := range map[string]struct{ version, release int }{
		"lower version": {mesh.Version - 1, 0},
		"lower release": {mesh.Version, -1},
	} {
		withEndpoint(t, func(e *endpoint) {
			const want = "h2/s.e " + health.TooOld
			got := e.dialAs(2, age.version, age.release, currentState).received()
			if e.mesh.MemberList().HasLink(2) || !strings.Contains(got, want) {
				e.t.Errorf("%s: the peer has a link, or received %q; want the refusal %q", name, got, want)
			}
			if got := e.mesh.TooOldPeer(); got != want {
				e.t.Errorf("%s: TooOldPeer = %q, want %q", name, got, want)
			}
			time.Sleep(time.Minute)
			if got := e.mesh.TooOldPeer(); got != "" {
				e.t.Errorf("%s: TooOldPeer after the peer has stopped = %q, want none", name, got)
			}
		})
	}
}

func TestStatesReachOnlyPeersWithThisOrder(t *testing.T) {
	withEndpoint(t, func(e *endpoint) {
		const message = "\x01" + `{"functions":true,"knows_arbiter":true,"redis88":true,"rewinds":true`
		current := e.dial(2, currentState)
		if got := current.received(); !strings.Contains(got, message) {
			e.t.Errorf("a replicating peer received %q, want a state message", got)
		}
		without := e.dial(3, "null")
		if got := without.received(); !e.mesh.MemberList().HasLink(3) || strings.Contains(got, message) {
			e.t.Errorf("a peer without replication received %q, want a link without state messages", got)
		}
	})
}

func TestMalformedInputEndsTheLink(t *testing.T) {
	withEndpoint(t, func(e *endpoint) {
		e.dial(2, `{"claim":"one"}`)
		if e.mesh.MemberList().HasLink(2) {
			e.t.Error("a hello with a malformed state is accepted")
		}
		r := e.dial(3, currentState)
		linked := e.mesh.MemberList().HasLink(3)
		r.send(frameReplication, []byte{0xff})
		if !linked || e.mesh.MemberList().HasLink(3) {
			e.t.Error("want a link that a malformed message closes")
		}
	})
}

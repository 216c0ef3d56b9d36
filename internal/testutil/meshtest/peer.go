// SPDX-License-Identifier: Apache-2.0

package meshtest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/mesh"
	"lateral/internal/storage/changelog"
	"lateral/internal/testutil/memnet"
)

// These are the mesh frame types that tests send or expect through a Peer.
const (
	frameHello  mesh.FrameType = 1
	frameResume mesh.FrameType = 2
	Changes     mesh.FrameType = 4
	Beat        mesh.FrameType = 6
	Reckon      mesh.FrameType = 37
	Replay      mesh.FrameType = 39
	fragment    mesh.FrameType = 43
)

// Most is the largest value of an integer field in a frame.
const Most = ^uint64(0)

// Frame encodes a frame of type t from its parts. A string is encoded with valuecodec.AppendText, a
// uint64 as 8 big-endian bytes, an int as a uvarint, and a []byte unchanged.
func Frame(t mesh.FrameType, parts ...any) []byte {
	var p []byte
	for _, x := range parts {
		switch x := x.(type) {
		case string:
			p = valuecodec.AppendText(p, x)
		case uint64:
			p = binary.BigEndian.AppendUint64(p, x)
		case int:
			p = binary.AppendUvarint(p, uint64(x))
		case []byte:
			p = append(p, x...)
		}
	}
	return mesh.AppendFrame(nil, t, p)
}

// Record returns an encoded change log record for a key, with the highest possible timestamp.
func Record(op cache.Op, key string) []byte {
	e := cache.Element{Key: key, Attr: &cache.DefaultAttributes, Stamp: cache.Stamp{Time: Most, Node: 7}}
	return changelog.Append(nil, &cache.Change{Op: op, Element: e}, 0, 0)
}

// Hello holds the fields of a Peer's hello frame that a test may change.
type Hello struct {
	Dial  int
	State coherence.Mode // the mode of the peer's region "State"; "" means no such region
}

// A Peer is a raw connection to a Station, on which the test reads and writes frames itself. The
// peer's ID is its host number plus 100.
type Peer struct {
	net.Conn
	to        *Station
	fragments bytes.Buffer // the frames of the ordered lane that have arrived in fragments
}

// Greet connects to a running station from the given host and performs the handshake: it exchanges
// hello frames and sends a resume frame.
func Greet(t *testing.T, n *memnet.Net, host int, to Endpoint, edit ...func(*Hello)) *Peer {
	t.Helper()
	conn, err := n.Host(At(host)).Process().Dial(t.Context(), to.station().addr)
	if err != nil {
		t.Fatal(err)
	}
	h := Hello{Dial: 1}
	for _, e := range edit {
		e(&h)
	}
	regions := ""
	if h.State != "" {
		regions = fmt.Sprintf(`{"name":"State","mode":%q}`, h.State)
	}
	hello := fmt.Appendf(nil, `{"version":%d,"cluster":"default","id":"%x","node":"%x","host":"h%d","service":"raw","endpoint":"LTCP",`+
		`"receive":true,"dial":%d,"regions":[%s]}`, mesh.Version, 100+host, host<<8, host, h.Dial, regions)
	p := &Peer{Conn: conn, to: to.station()}
	p.Write(append([]byte(mesh.Magic), Frame(frameHello, hello)...))
	p.Await(t, frameHello)
	p.Write(Frame(frameResume, []byte{0}, uint64(0)))
	return p
}

// Next reads the next frame, and reassembles frames that were sent in fragments. It returns an error if
// the station itself would reject a frame of that type or size.
func (p *Peer) Next() (mesh.FrameType, []byte, error) {
	for {
		if b := p.fragments.Bytes(); len(b) >= mesh.HeaderSize && len(b)-mesh.HeaderSize >= int(binary.BigEndian.Uint32(b[1:])) {
			return p.readFrame(&p.fragments)
		}
		t, payload, err := p.readFrame(p.Conn)
		if err != nil || t != fragment {
			return t, payload, err
		}
		p.fragments.Write(payload)
	}
}

func (p *Peer) readFrame(from io.Reader) (mesh.FrameType, []byte, error) {
	var head [mesh.HeaderSize]byte
	if _, err := io.ReadFull(from, head[:]); err != nil {
		return 0, nil, err
	}
	t, size := mesh.FrameType(head[0]), int(binary.BigEndian.Uint32(head[1:]))
	if f := p.to.Frame(t); f == nil || size > f.Limit {
		return 0, nil, fmt.Errorf("a frame of type %d with %d bytes", t, size)
	}
	payload := make([]byte, size)
	_, err := io.ReadFull(from, payload)
	return t, payload, err
}

// Await skips frames until one of type want arrives, and returns its payload.
func (p *Peer) Await(t *testing.T, want mesh.FrameType) []byte {
	t.Helper()
	for {
		got, payload, err := p.Next()
		if err != nil {
			t.Fatalf("no frame of type %d: %v", want, err)
		}
		if got == want {
			return payload
		}
	}
}

// Refuses checks that a station treats each of the byte streams as a protocol error. The station
// must close the link that sent the stream, keep its other link, and clear no region. The function
// register adds the protocol under test to a station.
func Refuses(t *testing.T, register func(*Station), streams ...[]byte) {
	for i, stream := range streams {
		synctest.Test(t, func(t *testing.T) {
			n := memnet.New()
			a, b := New(t, n, 1, 1), New(t, n, 2, 2)
			register(a)
			register(b)
			Join(t, a, b)
			p := Greet(t, n, 3, a)
			defer p.Close()
			p.Write(stream)
			io.Copy(io.Discard, p)
			synctest.Wait()
			if a.Counters()["protocol_errors"] != 1 || a.User.Gaps+b.User.Gaps != 0 {
				t.Errorf("number %d, % .40x: %v; regions emptied: %d", i, stream, a.Counters(), a.User.Gaps+b.User.Gaps)
			}
			Linked(t, 0, a, b)
		})
	}
}

// Fuzz sends arbitrary byte streams to a station, which must neither panic nor hang. In addition to
// the given seeds, the corpus has an empty frame and a frame of three maximal integers for each
// frame type.
func Fuzz(f *testing.F, register func(*Station), seeds ...[]byte) {
	for _, seed := range seeds {
		f.Add(seed)
	}
	for t := range mesh.FrameType(64) {
		f.Add(Frame(t))
		f.Add(Frame(t, Most, Most, Most))
	}
	f.Fuzz(func(t *testing.T, stream []byte) {
		synctest.Test(t, func(t *testing.T) {
			n := memnet.New()
			s := New(t, n, 1, 1000) // Use a larger ID than the peer's, so that the peer's frames win a tie.
			for _, key := range []string{"a", "b", "c"} {
				s.Keep(s.State, key)
			}
			register(s)
			s.Start()
			p := Greet(t, n, 2, s)
			go io.Copy(io.Discard, p)
			p.Write(stream)
			synctest.Wait()
			p.Close()
			Until(t, time.Minute, "unlinked", s.MemberList().HasNoLinks)
		})
	})
}

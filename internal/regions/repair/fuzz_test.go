// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"bytes"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/meshtest"
)

// extremes returns the fuzz seeds: valid, malformed and out-of-order sync frames.
func extremes() [][]byte {
	round := meshtest.Frame(frameRound, 1, uint64(1))
	root := meshtest.Frame(frameRoot, 1, "State", 0, converge.Buckets, []byte{6}, uint64(0), uint64(1), uint64(2))
	agreed := slices.Concat(round, root)
	put := meshtest.Record
	return [][]byte{
		meshtest.Frame(frameRound), meshtest.Frame(frameRound, 1), round, append(round, meshtest.Frame(frameEnd, 1)...), append(round, meshtest.Frame(frameEnd, 2)...), meshtest.Frame(frameEnd), meshtest.Frame(frameEnd, 1), meshtest.Frame(frameEnded), meshtest.Frame(frameEnded, 1),
		meshtest.Frame(frameRoot), root, agreed, append(round, meshtest.Frame(frameRoot, 1, "none", 0, 1, []byte{6}, meshtest.Most, meshtest.Most, meshtest.Most)...), append(round, meshtest.Frame(frameRoot, 1, "State", 1, 0, []byte{6}, meshtest.Most, meshtest.Most, meshtest.Most)...),
		append(round, meshtest.Frame(frameRoot, 1, "State", 7, converge.Buckets+1, []byte{6}, meshtest.Most, meshtest.Most, meshtest.Most)...), append(round, meshtest.Frame(frameRoot, 1, "State", 0, 9, []byte{converge.MaxLevel + 1}, meshtest.Most, meshtest.Most, meshtest.Most)...),
		append(round, meshtest.Frame(frameRoot, 1, "State", 0, 4096, []byte{14}, meshtest.Most, meshtest.Most, meshtest.Most)...), meshtest.Frame(frameSame, 1), meshtest.Frame(frameCells, 1), meshtest.Frame(frameCells, 1, []byte{6}, make([]byte, 8*converge.CellsOf(6))),
		meshtest.Frame(frameCells, 1, []byte{6}, bytes.Repeat([]byte{1, 2, 3, 4, 5, 6, 7, 8}, converge.CellsOf(6))), meshtest.Frame(frameCells, 1, []byte{7}, make([]byte, 8*converge.CellsOf(6))), meshtest.Frame(frameOn, 1), append(agreed, meshtest.Frame(frameOn, 1)...),
		meshtest.Frame(frameKeys, 1), meshtest.Frame(frameKeys, 1, "k", meshtest.Most, meshtest.Most), meshtest.Frame(frameKeys, 1, "k", meshtest.Most), append(agreed, meshtest.Frame(frameWhich, 1, meshtest.Most, uint64(0))...), append(agreed, meshtest.Frame(frameWhich, 1, []byte{1})...),
		meshtest.Frame(frameWant), append(agreed, meshtest.Frame(frameWant, 1, "a", "a", "none", "")...), append(agreed, meshtest.Frame(frameWant, 2, "a")...),
		meshtest.Frame(frameFill), meshtest.Frame(frameFill, 1, "State", 0, 1), append(round, meshtest.Frame(frameFill, 1, "State", 0, 4096)...), append(round, meshtest.Frame(frameFill, 1, "User", 0, 4096)...), append(round, meshtest.Frame(frameFill, 1, "State", 9, 4097)...),
		append(round, meshtest.Frame(frameFill, 1, "State", 2, 1)...), meshtest.Frame(frameShare, 1), meshtest.Frame(frameShare, 1, meshtest.Most), meshtest.Frame(frameLater, 1), meshtest.Frame(frameLater),
		meshtest.Frame(frameElements), meshtest.Frame(frameElements, "State", put(cache.Put, "k"), put(cache.RemoveAll, ""), put(cache.Remove, "p:")), meshtest.Frame(frameElements, "none", put(cache.Put, "k")),
		meshtest.Frame(frameElements, "State", []byte{0x80}), meshtest.Frame(frameNext, 1),
		meshtest.Frame(frameCoverage), meshtest.Frame(frameCoverage, "State", []byte{3}, meshtest.Most, `[{"name":"h/s","missing":true},{}]`, []byte{1}, meshtest.Most, meshtest.Most, meshtest.Most),
		meshtest.Frame(frameCoverage, "none", []byte{0}, uint64(0), `[{"name":"\u001b"}]`, []byte{0}, uint64(0)),
	}
}

func FuzzFrames(f *testing.F) {
	meshtest.Fuzz(f, func(s *meshtest.Station) { register(s) }, extremes()...)
}

// FuzzPayload fuzzes a single frame while both an incoming and an outgoing sync are in progress.
func FuzzPayload(f *testing.F) {
	for _, s := range extremes() {
		f.Add(s[0], s[mesh.HeaderSize:])
	}
	f.Fuzz(func(t *testing.T, ft byte, p []byte) {
		synctest.Test(t, func(t *testing.T) {
			n := memnet.New()
			a := newStation(t, n, 1, 1)
			for _, key := range []string{"a", "b", "c"} {
				a.Keep(a.State, key)
			}
			a.Start()
			go io.Copy(io.Discard, meshtest.Greet(t, n, 2, a))
			synctest.Wait()
			l := a.linkOf(a.Member(102).Link())
			s := &syncer{rp: a.Repairer, l: l, ctx: t.Context()}
			s.peerRound, s.incoming = &incomingRound{n: 1}, &incomingSync{syncRange: syncRange{a.State, converge.All}, n: 1}
			s.round, s.outgoing = &round{n: 1, refused: map[string]bool{}}, &outgoingSync{syncRange: syncRange{a.State, converge.All}, n: 1, level: 6}
			if len(p)%2 == 0 { // simulate a sync that has already worked out which keys differ
				s.outgoing.localOnly, s.outgoing.entriesAllowed = map[string]cache.Stamp{"a": {}}, 2
			}
			s.outgoing.filling = len(p)%3 == 0
			for _, frame := range a.frames() {
				payload := newScan(string(p))
				payload.Frame = &frame
				switch {
				case byte(frame.Type) != ft:
				case frame.Type == frameElements, frame.Type == frameCoverage:
					frame.Receive(l.Link, payload)
				default:
					s.handle(*payload)
				}
			}
		})
	})
}

func TestBadFramesEndTheLink(t *testing.T) {
	meshtest.Refuses(t, func(s *meshtest.Station) { register(s) },
		meshtest.Frame(frameWhich, 1, uint64(0)), meshtest.Frame(frameWant, 1), meshtest.Frame(frameRoot, 1, "State", 0, 1, []byte{6}, uint64(0), uint64(1), uint64(1)), meshtest.Frame(frameEnd, 1),
		meshtest.Frame(frameElements, "State", []byte{0xff}),
	)
}

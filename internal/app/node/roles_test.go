// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/meshtest"
)

// framesByRole lists each frame type under the least privileged peer role that may exchange it. Frames under cache.AnyPeer
// must not expose database keys, unless their handler checks the role for each message, as that of "order" does.
var framesByRole = map[cache.PeerRole]string{
	cache.AnyPeer: `hello resume names changes ack beat row gap goaway shares reckon front replay exact fragment priority priority-ack
		loaded health lifeline order stable relay stored bus-ack ask lease hold held release take vote get reply touches
		root same cells on keys want next which round end ended fill share later elements coverage`,
	cache.WitnessPeer: "message settings confirm in-force look saw secret sql-test sql-tested",
	cache.FullPeer:    "log part bus uses",
}

func TestAccessToEveryFrame(t *testing.T) {
	var table []mesh.Frame
	cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
		m := node.OfNode(c.Nodes[1].Node).OrderedMesh()
		for number := range 256 {
			if f := m.Frame(mesh.FrameType(number)); f != nil {
				table = append(table, *f)
			}
		}
	})
	for _, f := range table {
		if !slices.Contains(strings.Fields(framesByRole[f.Needs]), f.Name) {
			t.Errorf("framesByRole does not list the frame %s for %v", f.Name, f.Needs)
		}
	}
	for r := range framesByRole {
		synctest.Test(t, func(t *testing.T) { exchangeFrames(t, table, r) })
	}
}

// exchangeFrames connects two test nodes, of which the first assigns role r to the second. It sends frames from table
// in both directions, and checks that exactly those allowed for r arrive.
func exchangeFrames(t *testing.T, table []mesh.Frame, r cache.PeerRole) {
	n := memnet.New()
	stations := []*meshtest.Station{meshtest.New(t, n, 1, 1), meshtest.New(t, n, 2, 2)}
	table = slices.DeleteFunc(slices.Clone(table), func(f mesh.Frame) bool { return stations[0].Frame(f.Type) != nil })
	var mu sync.Mutex
	arrived := []map[string]bool{{}, {}}
	for i, s := range stations {
		for _, f := range table {
			s.Handle(mesh.Frame{Type: f.Type, Name: f.Name, Needs: f.Needs, Receive: func(*mesh.Link, *mesh.Payload) error {
				mu.Lock()
				defer mu.Unlock()
				arrived[i][f.Name] = true
				return nil
			}})
		}
	}
	meshtest.Join(t, stations...)
	stations[0].MemberList().Links()[0].SetRole(r)
	want := map[string]bool{}
	for _, f := range table {
		frame := mesh.AppendFrame(nil, f.Type, nil)
		for _, s := range stations {
			out := &s.MemberList().Links()[0].Out
			out.Queue(frame)
			out.Offer(frame, 1000)
			out.SendUrgent([][]byte{frame})
			out.SendOrdered([][]byte{frame})
			out.SendExpress(f.Type, nil, false)
			out.SendBulk(t.Context(), frame)
		}
		if r >= f.Needs {
			want[f.Name] = true
		}
	}
	time.Sleep(time.Second)
	mu.Lock()
	defer mu.Unlock()
	for i, direction := range []string{"from", "to"} {
		if !maps.Equal(arrived[i], want) {
			t.Errorf("%s %v: %v, want %v", direction, r, slices.Sorted(maps.Keys(arrived[i])), slices.Sorted(maps.Keys(want)))
		}
	}
}

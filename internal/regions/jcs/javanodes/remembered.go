// SPDX-License-Identifier: Apache-2.0

package javanodes

import (
	"context"
	"errors"
	"slices"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/remembered"
	"lateral/internal/regions/jcs/link"
)

// Discovered implements remembered.Java. It leaves out Lateral's observers, which change nothing.
func (j *Side) Discovered() (nodes []remembered.JavaNode) {
	for _, n := range j.Links.Discovered() {
		if !jcs.IsObserver(n.Requester) {
			nodes = append(nodes, remembered.JavaNode{Addr: n.Addr, Generation: n.Gen.Name, Regions: n.Regions,
				Local: n.Local, Err: n.Err, Heard: j.heardAt(n.Requester)})
		}
	}
	return nodes
}

// heardAt returns when the latest datagram of a node arrived, or the zero time.
func (j *Side) heardAt(requester int64) (at time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if n := j.seen[requester]; n != nil {
		at = n.Heard
	}
	return at
}

// Recall implements remembered.Java.
func (j *Side) Recall(ctx context.Context, n remembered.JavaNode) error {
	i := slices.IndexFunc(jcs.Generations, func(g *jcs.Generation) bool { return g.Name == n.Generation })
	if i < 0 || j.isOwnListener(n.Addr) {
		return mesh.ErrStranger
	}
	err := j.Links.Recall(ctx, n.Addr, jcs.Generations[i], n.Regions, n.Owed)
	if err == nil {
		j.addGeneration(jcs.Generations[i])
		sleep.Wake(j.heard)
	}
	if errors.Is(err, link.ErrNotJava) || errors.Is(err, link.ErrJavaNotEnabled) {
		return mesh.ErrStranger
	}
	return err
}

// Forget implements remembered.Java.
func (j *Side) Forget(addr string) { j.Links.Forget(addr) }

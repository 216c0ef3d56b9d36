// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// Ready returns nil once the node can accept work. See package lateral.
func (n *Node) Ready() error {
	st := n.readinessStatus()
	why := health.Unready(&st)
	if len(why) == 0 {
		n.regions.wasReady.Store(true)
		return nil
	}
	return fmt.Errorf("%w: %s", cache.ErrNotReady, strings.Join(why, "; "))
}

// readinessStatus returns the parts of the status that Ready depends on.
func (n *Node) readinessStatus() (st cache.Status) {
	if !health.BriefStatusSuffices() {
		st = n.Status()
		st.Stopping = false // the program that stops the node already knows about that
		st.Regions = slices.DeleteFunc(st.Regions, func(r cache.RegionStatus) bool { return !r.Ready && n.loadsInBackground(r.Region) })
		return st
	}
	if access := n.access.Load(); access != nil {
		st.Access = (*access)()
	}
	for _, why := range n.partitionReasons() {
		st.Endpoints = append(st.Endpoints, cache.EndpointStatus{Apart: why})
	}
	for _, r := range n.regions.all() {
		if n.loadsInBackground(r.Name()) {
			continue
		}
		if why := r.Unready(); why != "" {
			st.Regions = append(st.Regions, cache.RegionStatus{Region: r.Name(), Unready: why})
		}
	}
	return st
}

// loadsInBackground reports whether the node stays ready while the given region loads. That holds
// for on-demand regions once the node has been ready, so that a client's first SELECT does not take
// the node out of a load balancer.
func (n *Node) loadsInBackground(region string) bool {
	return n.regions.wasReady.Load() && n.onDemand(region)
}

// WaitReady returns when the node is ready, or when ctx ends. See package lateral.
func (n *Node) WaitReady(ctx context.Context) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := n.Ready()
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-n.local.Done:
			return cache.ErrClosed
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		}
	}
}

// partitionReasons returns one reason for each endpoint that keeps the node from being ready
// because it may be partitioned from its cluster.
func (n *Node) partitionReasons() (why []string) {
	for _, e := range n.endpoints {
		if w, served := e.Net.IsolationReason(); w != "" && !served {
			why = append(why, w)
		}
	}
	return why
}

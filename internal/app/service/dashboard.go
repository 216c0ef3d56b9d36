// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/inspect"
)

// newDashboard returns the dashboard of a service. Like lateral mesh and lateral stats, it combines
// the status of all services in the runtime directory.
func newDashboard(n *lateral.Node, service, dir string) *web.Dashboard {
	return &web.Dashboard{
		Look: func(ctx context.Context) web.View {
			others, err := web.Discover(dir)
			others = slices.DeleteFunc(others, func(c *web.Client) bool { return c.Service == service })
			own := inspect.Answer{Client: web.NewClient(service, ""), Status: n.Status()}
			v := newView(append([]inspect.Answer{own}, inspect.Ask(ctx, others)...))
			if err != nil {
				v.Complete = false
				v.Notes = append(v.Notes, "the other services of this host cannot be queried: "+err.Error())
			}
			return v
		},
		// Use the node's internal watcher. The public lateral.Node.WatchRegion would encode the
		// whole value of each collection that changes.
		Watch: func(region string, room int) (cache.Watcher, error) {
			return node.OfNode(n).WatchRegion(region, room)
		},
		Tree:    valueTree,
		History: n.History(),
		Diagnose: func(ctx context.Context) (string, error) {
			var text strings.Builder
			r := doctor.Cluster(node.OfNode(n).Survey(ctx))
			err := errors.Join(doctor.WriteTable(&text, r.Surveys), r.Write(&text, false))
			return text.String(), err
		},
		// Any process that can open the socket has full rights.
		Writes: func(*http.Request) bool { return true },
	}
}

// newView builds the content of the dashboard from the status answers of services. The first answer
// is from the dashboard's own service.
func newView(answers []inspect.Answer) web.View {
	host := inspect.HostOf(answers, 0)
	v := web.ViewOf(host, host.Mesh())
	v.Notes = inspect.Notes(host.Nodes)
	// Only cache regions depend on the time up to which all peers have all changes.
	if !v.Redis {
		for _, s := range inspect.ReplicatedOf(host.Nodes) {
			v.Stable = append(v.Stable, s.Name+": "+inspect.ProgressText(s.Stable))
		}
	}
	return v
}

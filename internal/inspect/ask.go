// SPDX-License-Identifier: Apache-2.0

// Package inspect asks the running services of this host for their status, and
// merges the answers into one report on the mesh. Commands print the report;
// the dashboard of a service shows it.
package inspect

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/console"
	"lateral/web"
)

// Timeout bounds a request to a service of this host.
const Timeout = 5 * time.Second

// MembersTimeout bounds a request for which a service asks all members.
const MembersTimeout = time.Minute

// A Locator finds the running services of this host by their sockets. Its tags
// are the flags of a command.
type Locator struct {
	RuntimeDir string `name:"runtime-dir" placeholder:"DIR" help:"Directory of the services' sockets; default $$LATERAL_RUNTIME_DIR, else /run/lateral for root, $$XDG_RUNTIME_DIR/lateral for others."`
}

// Dir returns the directory of the sockets.
func (p *Locator) Dir() string { return web.RuntimeDir(p.RuntimeDir) }

// Chosen reports whether a flag or the environment has set the directory.
func (p *Locator) Chosen() bool { return p.RuntimeDir != "" || os.Getenv("LATERAL_RUNTIME_DIR") != "" }

// Services returns clients of all running services, or of the one with the
// name.
func (p *Locator) Services(name string) ([]*web.Client, error) {
	all, err := web.Discover(p.Dir())
	if err != nil {
		return nil, err
	}
	if name == "" {
		if len(all) > 0 {
			return all, nil
		}
		return nil, p.NoService(web.SystemDir)
	}
	for _, c := range all {
		if c.Service == name {
			return []*web.Client{c}, nil
		}
	}
	do := StartAdvice(name) + ", or name its directory with --runtime-dir"
	if len(all) > 0 {
		do += "\nrunning: " + Names(all)
	}
	return nil, &console.Problem{Saw: fmt.Sprintf("service %s does not run: there is no live socket for it in %s", name, p.Dir()), Do: do, Err: ErrNoService}
}

// NoService returns the error for a host on which no service was found. A user who looked in
// their own directory is told about services of the system, whose sockets only root and the
// user of the services may open.
func (p *Locator) NoService(system string) error {
	out := &console.Problem{Saw: "no service runs: there is no live socket in " + p.Dir(), Err: ErrNoService,
		Why: "commands reach a service through its socket there, as the service's user or root",
		Do:  "start one with lateral run, or name its directory with --runtime-dir"}
	if p.Chosen() || p.Dir() == system {
		return out
	}
	if st, err := os.Stat(system); err == nil && st.IsDir() {
		out.Saw = "no service of this user runs: there is no live socket in " + p.Dir()
		out.Why = "system services have their sockets in " + system + ", which only root and the services' user may open"
		out.Do = "ask as root (sudo lateral …), or start a service of your own with lateral run"
	}
	return out
}

// ErrNoService is the error if the service, or any service, does not run.
var ErrNoService = errors.New("no such service runs")

// Names lists the names of services in a text.
func Names(cs []*web.Client) string {
	list := make([]string, len(cs))
	for i, c := range cs {
		list[i] = c.Service
	}
	return strings.Join(list, ", ")
}

// An Answer is the status of a service, or the error of the request.
type Answer struct {
	Client *web.Client
	Status cache.Status
	Err    error
}

// Ask requests the status of services concurrently.
func Ask(ctx context.Context, cs []*web.Client) []Answer {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	out := make([]Answer, len(cs))
	var wg sync.WaitGroup
	for i, c := range cs {
		wg.Go(func() {
			st, err := c.Status(ctx)
			out[i] = Answer{c, st, err}
		})
	}
	wg.Wait()
	return out
}

// A Selector finds the service of this host that has a region. Its tags are the
// flags of a command.
type Selector struct {
	Locator
	Service string `placeholder:"NAME" help:"The service to ask, where a region is in several."`
	JSON    bool   `name:"json" help:"Print JSON."`
}

// Pick returns the service that has the region: the one named by --service, or
// else the only one.
func (o *Selector) Pick(ctx context.Context, region string) (*web.Client, error) {
	cs, err := o.Services(o.Service)
	if err != nil {
		return nil, err
	}
	if o.Service != "" {
		return cs[0], nil // it may create the region from jcs.default
	}
	var has []*web.Client
	var regions []string
	for _, h := range Ask(ctx, cs) {
		if h.Err != nil {
			return nil, h.Err
		}
		for _, r := range h.Status.Regions {
			if r.Region == region {
				has = append(has, h.Client)
			}
			if !slices.Contains(regions, r.Region) {
				regions = append(regions, r.Region)
			}
		}
	}
	switch len(has) {
	case 1:
		return has[0], nil
	case 0:
		slices.Sort(regions)
		saw := "no service has a region " + region
		if near := ccf.Nearest(region, regions); near != "" {
			saw += "; did you mean " + near + "?"
		}
		return nil, &console.Problem{Saw: saw, Why: "there are: " + strings.Join(regions, ", "),
			Do: "check the spelling, or name the service that should create it from jcs.default with --service (" + Names(cs) + ")"}
	}
	return nil, &console.Problem{Saw: fmt.Sprintf("region %s is in several services: %s", region, Names(has)),
		Why: "each holds elements of its own", Do: "choose one with --service"}
}

// PickHost returns the service that --service names, or else the only one with ordered regions.
func (o *Selector) PickHost(ctx context.Context) (Answer, error) {
	running, err := o.Services(o.Service)
	if err != nil {
		return Answer{}, err
	}
	hosts := slices.DeleteFunc(Ask(ctx, running), func(a Answer) bool { return a.Err == nil && a.Status.Order == nil })
	switch len(hosts) {
	case 0:
		return Answer{}, &console.Problem{Saw: "there is no list of hosts in " + Names(running), Why: "only ordered regions have one",
			Do: "a node of other regions leaves by stopping, and lateral forget removes a dead one"}
	case 1:
		return hosts[0], hosts[0].Err
	}
	return Answer{}, &console.Problem{Saw: "several services run: " + Names(running), Do: "choose one with --service"}
}

// Do runs a command in the service that has its region.
func (o *Selector) Do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	client, err := o.Pick(ctx, c.Region)
	if err != nil {
		return cache.Reply{}, err
	}
	defer client.Close()
	// Long enough for a miss that peers are asked for, and for a large value.
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return client.Do(ctx, c)
}

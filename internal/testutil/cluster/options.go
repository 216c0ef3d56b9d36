// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"lateral"
	"lateral/ccf"
	"lateral/internal/app/service/databases"
	"lateral/internal/cluster/invitation"
	"lateral/internal/redis/resp"
)

// Options say how a cluster differs from that of invite and join.
type Options struct {
	Hosts    int  // that Run starts; 0 is 2
	Together bool // they start at once, as the founders of an exact region must

	// Uninvited hosts have no cluster name and no secret, and find each other by multicast alone.
	Uninvited bool
	// Named gives all hosts one invitation, which names the hosts up to this number, in a network without multicast.
	Named int

	// Light makes the hosts from this number on light ones; 0 is none.
	Light int
	// SimulatesTier has the hosts look for their tier on the cluster's network; see StartTier.
	SimulatesTier bool

	// Embedded is a host that runs within an application, and not as a service; 0 is none.
	Embedded int
	// Headroom has Dedicated.Headroom by host.
	Headroom map[int]int64
	// Free has Dedicated.Free by host.
	Free map[int]func() int64

	File func(host int) string // a cache.ccf, in place of the regions of lateral join
	Map  func(host int) string // --resp-map

	// Skipped is time that has passed on a host beyond the virtual time. It sets the clock of its node.
	Skipped func(host int) time.Duration

	ConfigureNode   func(host int, config *lateral.Config)
	ConfigureServer func(host int, config *resp.Config)
}

// Same gives all hosts one File or Map.
func Same(text string) func(host int) string { return func(int) string { return text } }

// memoryLimit stands for the limit that a service derives from the host's RAM.
const memoryLimit = 4 << 30

// firstInvitation is what lateral invite prints on host 1.
var firstInvitation = invitation.New("sim", []string{netip.AddrPortFrom(Addr(1), invitation.DefaultPort).String()})

// Settings returns those of a host. A test of package cli compares the default with what the
// commands and lateral run make.
func (o *Options) Settings(host int) (*ccf.Config, databases.Plan, error) {
	file, mapping := invitation.Regions, ""
	if o.File != nil {
		file = o.File(host)
	}
	if o.Map != nil {
		mapping = o.Map(host)
	}
	settings, err := ccf.Options{Overrides: o.clusterKeys(host)}.Parse(ccf.Source{Name: "test.ccf", Data: []byte(file)})
	if err != nil {
		return nil, databases.Plan{}, err
	}
	plan, err := databases.NewPlan(settings, mapping)
	return settings, plan, err
}

func (o *Options) clusterKeys(host int) map[string]string {
	if o.Uninvited {
		return nil
	}
	v := firstInvitation
	if host == 1 || o.Named > 0 {
		v.Addresses = nil
	}
	for _, named := range UpTo(o.Named) {
		v.Addresses = append(v.Addresses, netip.AddrPortFrom(Addr(named), invitation.DefaultPort).String())
	}
	keys := v.Overrides()
	if o.Light > 0 && host >= o.Light {
		keys[invitation.Endpoint+"Light"] = "true"
	}
	return keys
}

func hostName(host int) string { return fmt.Sprint("h", host) }

func (o *Options) nodeConfig(host int, settings *ccf.Config) lateral.Config {
	config := lateral.Config{Host: hostName(host), CCF: settings, StateDir: "/state", MaxMemory: memoryLimit}
	if o.Skipped != nil {
		config.Now = func() time.Time { return time.Now().Add(o.Skipped(host)) }
	}
	if o.ConfigureNode != nil {
		o.ConfigureNode(host, &config)
	}
	return config
}

func (c *Cluster) serve(host int, plan databases.Plan) {
	n := c.Nodes[host]
	config := n.ServerConfig(plan)
	config.SaveDir = filepath.Join(c.Dir(), hostName(host))
	public, err := n.Edge.Listen("", RedisPort)
	c.check(err)
	config.Listeners, config.Resumed = map[string]string{public.Addr().String(): "public"}, c.parked[host]
	delete(c.parked, host)
	if c.ConfigureServer != nil {
		c.ConfigureServer(host, &config)
	}
	trusted, err := n.Edge.Listen("", TrustedPort)
	c.check(err)
	n.Serve(config, public, resp.Trusted(trusted))
}

func (o *Options) suspensionOf(host int) func() time.Duration {
	if o.Skipped == nil {
		return nil
	}
	return func() time.Duration { return o.Skipped(host) }
}

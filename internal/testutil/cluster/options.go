// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"lateral"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/invitation"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/redis/resp"
)

// Options describe how a cluster differs from the default that "lateral invite" and "lateral join"
// set up.
type Options struct {
	Hosts int // the number of hosts that Run starts; 0 means 2
	// Together makes Run start all hosts at once, which the founding members of an exact region
	// need.
	Together bool

	// Uninvited starts the hosts without a cluster name or secret. They find each other only by
	// multicast.
	Uninvited bool
	// Named, if positive, disables multicast and gives every host the same invitation, which lists
	// the addresses of hosts 1 to Named.
	Named int

	// Light, if positive, is the number of the first light host. All hosts with a higher number are
	// light hosts too.
	Light int
	// SimulatesTier makes the hosts dial their tier on the in-memory network. See
	// Cluster.StartTier.
	SimulatesTier bool
	// OpenWitness, if set, returns what a host uses instead of the SQL drivers.
	OpenWitness func(host int) witnessadmin.Opener

	// Embedded is the number of a host that runs inside an application instead of as a standalone
	// service, or 0 for none.
	Embedded int
	// Headroom sets Dedicated.Headroom, by host number.
	Headroom map[int]int64
	// Free sets Dedicated.Free, by host number.
	Free map[int]func() int64

	// ClientFailover gives each host --sentinel-port 26379 and --cluster-client-port 7379.
	// ClusterEnabled adds --cluster-enabled yes.
	ClientFailover, ClusterEnabled bool

	// File, if set, returns a host's cache.ccf, which replaces the regions that "lateral join"
	// configures.
	File func(host int) string
	Map  func(host int) string // Map, if set, returns a host's value for the --resp-map flag.

	// Resolve, if set, replaces File, Map and the invitation. It returns the result of Settings for every host.
	Resolve func() (*ccf.Config, databases.Plan, error)

	Databases int // the number of databases on each host; 0 means 16

	// Skipped, if set, returns how far a host's clock is ahead of the virtual time. The node treats
	// the difference as time that passed while the machine was suspended.
	Skipped func(host int) time.Duration

	// ConfigureNode and ConfigureServer, if set, may change a host's configuration just before its
	// node or its Redis server is created.
	ConfigureNode   func(host int, config *lateral.Config)
	ConfigureServer func(host int, config *resp.Config)
}

// Same returns a function for Options.File or Options.Map that gives every host the same text.
func Same(text string) func(host int) string { return func(int) string { return text } }

// memoryLimit replaces the limit that a real service derives from the host's RAM.
const memoryLimit = 4 << 30

// firstInvitation is the invitation that "lateral invite" would print on host 1.
var firstInvitation = invitation.New("sim", []string{netip.AddrPortFrom(Addr(1), invitation.DefaultPort).String()})

// Settings returns a host's configuration and its database plan. A test in package cli checks that
// the defaults match what the real commands and "lateral run" produce.
func (o *Options) Settings(host int) (*ccf.Config, databases.Plan, error) {
	if o.Resolve != nil {
		return o.Resolve()
	}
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
	if o.Databases > 0 {
		settings.Directives = map[string]cache.Setting{"databases": {Value: fmt.Sprint(o.Databases)}}
	}
	plan, err := databases.NewPlan(settings, mapping)
	return settings, plan, err
}

// clusterKeys returns the configuration overrides that the host would get from its invitation.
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

// serve starts a host's Redis server on RedisPort and TrustedPort, and resumes any clients that
// StopForRestart has saved.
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
	if c.ClientFailover {
		c.serveWithDiscovery(n, config, public, resp.Trusted(trusted))
		return
	}
	n.Serve(config, public, resp.Trusted(trusted))
}

func (o *Options) suspensionOf(host int) func() time.Duration {
	if o.Skipped == nil {
		return nil
	}
	return func() time.Duration { return o.Skipped(host) }
}

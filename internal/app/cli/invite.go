// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/ops/sysinfo"
)

type inviteCmd struct {
	Address []string `placeholder:"HOST[:PORT]" help:"Address at which other hosts reach this host; by default its own addresses. A DNS name may resolve to all hosts."`
	Name    string   `placeholder:"NAME" help:"Name of a new cluster; random by default."`
	Print   bool     `help:"Only print an invitation to a new cluster of the hosts in --address, for lateral join, LATERAL_JOIN or lateral.Config.Join. No files are written."`
	memberFlags
}

func (*inviteCmd) Help() string {
	return `Prints a command that adds another host to this host's cluster. The first run
creates the cluster: it writes a name to cache.ccf and a secret to cluster.secret,
and restarts the local server, which keeps its data. Later runs, on any host of the
cluster, only print the command. The invitation lists all hosts except ephemeral
ones. It contains the secret, so keep it private.

The exit status is 1 if the first run is on a reinstalled host that its old cluster
is still waiting for. Run lateral join on such a host instead.

With the package, run the command with sudo, because the files are in /etc/lateral.
Otherwise it uses ./cache.ccf if that exists, or else ~/.config/lateral, which is
where lateral run looks.

Examples:

  lateral invite
  lateral invite --name shop --address 10.0.0.1
  lateral invite | ssh web2 lateral join -
  lateral invite --print --address 10.0.0.1,10.0.0.2,10.0.0.3
  lateral invite --print --address lateral-peers`
}

func (c *inviteCmd) Run(ctx context.Context, s *console.Streams) error {
	if c.Name != "" {
		if err := invitation.CheckName(c.Name); err != nil {
			return &console.Problem{Saw: "--name: " + err.Error(), Do: "choose a name such as shop", Err: err}
		}
	}
	if c.Print {
		return c.printNew(ctx, s)
	}
	m, err := c.openMember(ctx)
	if err != nil {
		return err
	}
	invited := m.useInvitedEndpoint()
	v, err := c.invitationOf(m)
	if err != nil {
		return err
	}
	// If the server is in a cluster that its files do not name, no files need to be written.
	if invited {
		printInvitation(s, m, v)
		return nil
	}
	// On the first invite this writes the cluster's name and secret and restarts the server. Later
	// invites find nothing to write.
	runs, err := m.apply(ctx, s, func() error {
		changed, err := m.addClusterSettings(v, nil)
		if changed {
			m.change.addMessage("Created the cluster %s: wrote %s and %s.", v.Cluster, m.path, m.secretPath())
		}
		c.noteIgnoredPort(m)
		return err
	})
	if err != nil {
		return err
	}
	// A reinstalled host must rejoin its old cluster, and not invite hosts to a new one.
	if runs && isReinstalled(ctx, s, m) {
		return console.No
	}
	printInvitation(s, m, v)
	return nil
}

// printNew implements --print: it prints an invitation to a new cluster, and writes no files.
func (c *inviteCmd) printNew(ctx context.Context, s *console.Streams) error {
	addresses, err := c.addresses(cmp.Or(c.MeshPort, invitation.DefaultPort), "")
	if err != nil {
		return err
	}
	// The local files are read only for a hint. An error is ignored, because any machine can create
	// an invitation.
	m, err := c.openMember(ctx)
	if err == nil && (m.clusterName() != "" || hasSecret(&m.status)) {
		s.Err.Printf("This invitation is for a new cluster. To add a host to this host's cluster, leave out --print.\n")
	}
	s.Out.Printf("%s\n", invitation.New(c.Name, addresses).Text())
	return nil
}

// useInvitedEndpoint reports whether the server gets its cluster from --join or LATERAL_JOIN, or is
// already linked with peers through a secret that its files do not name. If so, it replaces m.endpoint,
// which came from the files, with the server's endpoint.
func (m *localMember) useInvitedEndpoint() bool {
	if m.explicitConfig && m.node == nil {
		return false
	}
	server, found := preflight.Finder{Parse: RunOptions, Locator: m.Locator}.AtSocket(m.node)
	if !found || !server.Invited && (foundSecret(server.Config) == "" || len(peersOf(&m.status)) == 0) {
		return false
	}
	endpoints := ccffiles.Endpoints(server.Config)
	if len(endpoints) != 1 {
		return false
	}
	m.endpoint, m.clusterRemoved = endpoints[0], false
	return true
}

func printInvitation(s *console.Streams, m *localMember, v invitation.Invitation) {
	if m.customized {
		s.Err.Printf("If the other host has no cache.ccf yet, copy %s to it first: all hosts need the same settings.\n", m.path)
	}
	s.Err.Printf("Allow TCP port %d between the hosts. Then run this command on each other host. It contains the cluster's secret:\n\n", m.port())
	// sudo logs its arguments, so pass the secret on standard input.
	if m.packaged {
		s.Out.Printf("echo %s | sudo lateral join -\n", shellWord(v.Text()))
	} else {
		s.Out.Printf("lateral join %s\n", shellWord(v.Text()))
	}
}

// foundingTimeout is how long invite waits for a node to found its cluster.
const foundingTimeout = 10 * time.Second

// isReinstalled reports whether the node refuses to found a cluster because an existing cluster is
// missing a host at this address. If so, it prints the problem.
func isReinstalled(ctx context.Context, s *console.Streams, m *localMember) bool {
	st, _ := m.awaitStatus(ctx, foundingTimeout, func(st *cache.Status) bool { return st.Order == nil || st.Order.View > 0 || st.Order.Obstacle != "" })
	if obstacleOf(st) != cache.ObstacleReinstalled {
		return false
	}
	s.Err.Problem(&console.Problem{Saw: st.Order.Problem, Why: "this host refuses clients, because they would see different data than the clients of the other hosts",
		Do: "to rejoin, run lateral invite on that host, and run the command that it prints here; to start a new cluster anyway, run lateral takeover"})
	return true
}

// invitationOf returns the invitation to this host's cluster. It generates a name and a secret if
// the host has none yet.
func (c *inviteCmd) invitationOf(m *localMember) (v invitation.Invitation, err error) {
	own, err := c.ownAddresses(m)
	if err != nil {
		return v, err
	}
	secrets, err := m.secrets()
	if err != nil {
		return v, err
	}
	name := m.clusterName()
	if name != "" && c.Name != "" && name != c.Name {
		return v, &console.Problem{Saw: fmt.Sprintf("--name %s, but according to %s this host belongs to cluster %s", c.Name, m.path, name), Do: "leave out --name"}
	}
	v = invitation.New(cmp.Or(name, c.Name), m.withPermanentHosts(own))
	if len(secrets) > 0 {
		v.Secret = secrets[0]
	}
	return v, invitation.CheckName(v.Cluster)
}

func (c *inviteCmd) ownAddresses(m *localMember) ([]string, error) {
	l := m.endpoint.Lateral
	return c.addresses(m.port(), cmp.Or(l.AdvertiseHost, boundHost(l.TcpListenerHost)))
}

// withPermanentHosts returns this host's addresses, given as the argument, plus one address of
// every other host that is not ephemeral. The invitation then still works when this host is gone.
// If the node reports no list of hosts, the addresses from the invitation that this host joined
// with are added instead.
func (m *localMember) withPermanentHosts(own []string) []string {
	others := m.endpoint.Lateral.InvitedBy
	if o := m.status.Order; o != nil && len(o.Hosts) > 0 {
		others = nil
		for _, h := range o.Hosts {
			if !h.Self && !h.Ephemeral && h.State != cache.HostRefused && len(h.Addrs) > 0 {
				others = append(others, h.Addrs[0])
			}
		}
	}
	list := slices.Clone(own)
	for _, address := range others {
		// Skip addresses that an invitation cannot contain, such as link-local addresses.
		_, unfit := invitation.Addresses([]string{address}, 0)
		if unfit == nil && !slices.Contains(list, address) {
			list = append(list, address)
		}
	}
	return list[:min(len(list), invitation.MaxAddresses)]
}

// boundHost returns the listener's host, or "" if the listener binds all addresses.
func boundHost(listener string) string {
	if ip, err := netip.ParseAddr(listener); err == nil && ip.IsUnspecified() {
		return ""
	}
	return listener
}

// addresses returns the addresses to put in the invitation: from --address, otherwise the
// configured address, otherwise the addresses of the network interfaces.
func (c *inviteCmd) addresses(port int, configured string) ([]string, error) {
	named := c.Address
	if len(named) == 0 && configured != "" {
		named = []string{configured}
	}
	if len(named) > 0 {
		list, err := invitation.Addresses(named, port)
		if err != nil {
			return nil, &console.Problem{Saw: "--address: " + err.Error(), Do: "write an address or a name, such as 10.0.0.1 or web1:7462", Err: err}
		}
		return list, nil
	}
	// With --print the cluster may run on other machines, so this machine's addresses are not used.
	if c.Print {
		return nil, nil
	}
	interfaces, err := sysinfo.Interfaces()
	if err != nil {
		return nil, err
	}
	if own := invitation.OwnAddresses(interfaces, port); len(own) > 0 {
		return own, nil
	}
	return nil, &console.Problem{Saw: "this host has no address that other hosts can reach", Do: "bring its network up, or specify an address with --address"}
}

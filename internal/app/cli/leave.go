// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
)

type leaveCmd struct {
	Force   bool   `help:"Leave even if the other hosts have no quorum. You must then run lateral remove on another host."`
	Service string `placeholder:"NAME" help:"The service that leaves, if several run on this host."`
	confirmation
	inspect.Locator
}

func (*leaveCmd) Help() string {
	return `Retires this host. The running server hands its role over, and is removed from the
list of hosts. The command then removes the cluster's settings from cache.ccf,
deletes the password of a SQL witness, and stops the server. It keeps cluster.secret,
which other services may use. At a prompt, it asks first.

If the server starts again, it moves its old keys to a backup directory, and serves
no clients until you run lateral join, invite or takeover. The last host of a cluster
keeps its data and serves it.

A server without a cache.ccf, as in a container, keeps running but serves no clients.

Exit status: 0 left; 1 not confirmed; 2 refused.

Examples:

  lateral leave
  lateral leave --force`
}

func (c *leaveCmd) Run(ctx context.Context, s *console.Streams) error {
	selector := inspect.Selector{Locator: c.Locator, Service: c.Service}
	node, err := selector.PickHost(ctx)
	if errors.Is(err, inspect.ErrNoService) {
		return &console.Problem{Saw: "the server of this host is not running, or belongs to another user", Why: "it must notify the other hosts", Err: err,
			Do: "start it, or use sudo; or run lateral remove on another host"}
	}
	if err != nil {
		return err
	}
	defer node.Client.Close()
	if health.AllStandalone([]cache.Status{node.Status}) {
		return &console.Problem{Saw: "this host is in no cluster", Do: "lateral stop stops its server"}
	}
	// Refuse to leave if data would be lost. The last host is exempt, because it keeps its data.
	last := len(node.Status.Order.Hosts) == 1 && node.Status.Order.IsPrimary
	if !last && hasOnlyCopy(node.Status.Order) {
		return &console.Problem{Saw: "no other reachable host has the latest writes", Why: "the cluster would lose those writes; nothing was changed",
			Do: "start another host and wait until it is ready; or run lateral remove for all other hosts, so that this host keeps the data"}
	}
	// Prepare the new files in memory first, to know before leaving whether they can be changed.
	files, unfit := c.standaloneFiles(node)
	if last && unfit != nil {
		return &console.Problem{Saw: "this is the last host, and " + unfit.Error(), Do: "start it without the cluster's settings; it keeps the data"}
	}
	// With --force, the host leaves without the cluster's agreement, and only its changed files
	// keep it from rejoining. So ignore the flag if the files cannot be changed.
	c.Force = c.Force && unfit == nil
	if err := c.confirm(ctx, s, leaveEffects(node.Status.Order)...); err != nil {
		return err
	}
	if !last {
		if err := c.leave(ctx, s, node); err != nil {
			return err
		}
	}
	if last && node.Status.Order.SQLWitness != nil {
		c.removeSQLWitness(ctx, s)
	}
	if unfit != nil {
		s.Err.Printf("The server keeps running but serves no clients, because %v. Stop it; without the cluster's settings it starts empty.\n", unfit)
		printRejoin(s.Err, node.Status.Host)
		return nil
	}
	if err := removeClusterFilesAndStop(ctx, s, files, last); err != nil {
		return err
	}
	if last {
		printUndo(s.Err, "lateral invite")
	} else {
		s.Err.Printf("to undo this, run lateral invite on another host, and its output on this host\n")
	}
	return nil
}

// removeSQLWitness deletes the SQL password on the last host. Any other host deletes it when it is removed or reset.
func (c *leaveCmd) removeSQLWitness(ctx context.Context, s *console.Streams) {
	service := runningService{Locator: c.Locator, Service: c.Service}
	if _, err := service.sendConfig(ctx, "unset", witnessadmin.Name); err != nil {
		s.Err.Printf("warning: the password of the SQL witness could not be deleted, so change it: %v\n", err)
	}
}

// leaveEffects describes what is lost if this host leaves its cluster.
func leaveEffects(order *cache.OrderStatus) []string {
	hosts := slices.Concat(order.Hosts, order.LightHosts)
	self := slices.IndexFunc(hosts, func(h cache.HostStatus) bool { return h.Self })
	switch {
	case self < 0, order.Obstacle == cache.ObstacleRemoved:
		return nil
	case hosts[self].Light: // the cluster loses no replica
		order = &cache.OrderStatus{}
	}
	return departureEffects(order, hosts[self])
}

// hasOnlyCopy reports whether this host is the primary and has no in-sync replica.
func hasOnlyCopy(st *cache.OrderStatus) bool {
	return st.IsPrimary && !slices.ContainsFunc(st.Hosts, func(h cache.HostStatus) bool { return h.State == cache.HostCurrent && !h.Primary && !h.Witness })
}

// leave asks the cluster to remove this host. With --force, a refusal only prints a hint.
func (c *leaveCmd) leave(ctx context.Context, s *console.Streams, node inspect.Answer) error {
	ctx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
	defer cancel()
	err := node.Client.Leave(ctx)
	failure, refused := errors.AsType[*web.Failure](err)
	switch {
	case err == nil:
		s.Out.Printf("%s has left the cluster\n", console.Escape(node.Status.Host))
	case !refused:
		return err
	case c.Force:
		s.Err.Printf("The other hosts still list this host. On one of them, run: lateral remove %s\n", shellWord(node.Status.Host))
	default:
		return &console.Problem{Saw: failure.Saw, Do: "lateral status shows the hosts; to leave without their agreement, add --force", Err: err}
	}
	return nil
}

// standaloneFiles returns the node's files with the cluster settings removed in memory. The error
// explains why the files cannot be changed.
func (c *leaveCmd) standaloneFiles(node inspect.Answer) (*localMember, error) {
	if len(node.Status.Files) == 0 {
		return nil, errors.New("its cluster is set by a flag or a variable")
	}
	files, err := filesOf(node)
	if err != nil {
		return nil, err
	}
	flags := memberFlags{Config: files[0], Locator: c.Locator}
	// Open the file only to check that this user may write to it.
	f, err := os.OpenFile(flags.Config, os.O_WRONLY, 0)
	if err != nil {
		return nil, fmt.Errorf("its file cannot be changed: %w", err)
	}
	f.Close()
	m, err := flags.readMember(files)
	if err != nil {
		return nil, err
	}
	m.node, m.status = node.Client, node.Status
	if hasSecret(&m.status) && !m.endpoint.Lateral.Secured() && !m.serverFindsSecret() {
		return nil, errors.New("its cluster is set by a flag or a variable")
	}
	return m, m.makeStandalone()
}

// removeClusterFilesAndStop writes the standalone cache.ccf of a host that has left, deletes the
// files that only its server uses, and stops that server. Unless the host was the last one, its node is reset first, so that
// it does not serve the cluster's data again.
func removeClusterFilesAndStop(ctx context.Context, s *console.Streams, m *localMember, last bool) error {
	if !last {
		if err := m.node.Reset(ctx, false); err != nil {
			return err
		}
	}
	if err := writeConfig(m.path, m.sources[0].Data); err != nil {
		return err
	}
	private := []string{invitation.GrantFile(m.path), m.joinedPath()}
	// Any service or Go program can name the secret file, wherever its own files are, and even while it is stopped.
	s.Err.Printf("Kept %s, which other services may use. Delete it if none does.\n", m.secretPath())
	if r := rotationOf(&m.status); r != nil && r.File != "" {
		private = append(private, r.File)
	}
	for _, name := range private {
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	future := "If the server starts again, it serves no clients until you run lateral join, invite or takeover here."
	if last {
		future = "The server starts standalone from now on, with its keys."
	}
	s.Err.Printf("Removed the cluster's settings from %s. %s\n", m.path, future)
	if name := m.unitName(ctx); name != "" {
		unit, socket := name+".service", name+".socket"
		s.Err.Printf("Stopping %s and %s; they stay off after a reboot.\n", unit, socket)
		// Stop the socket unit first, or a connecting client would start the service again.
		return errors.Join(systemctl(ctx, socket, "disable", "stop"), systemctl(ctx, unit, "disable", "stop"))
	}
	return stop(ctx, s, inspect.Answer{Client: m.node, Status: m.status})
}

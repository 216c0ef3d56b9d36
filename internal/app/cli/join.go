// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/cluster/invitation"
	"lateral/internal/ops/inspect"
)

type joinCmd struct {
	Invitation string `arg:"" optional:"" help:"What lateral invite has printed; @FILE; or - for standard input. Default: $$LATERAL_JOIN, else standard input."`
	Witness    bool   `xor:"role" help:"Only vote, and hold no data. With it, two hosts never have two primaries."`
	Light      bool   `xor:"role" help:"Keep only the keys that this host's clients read, with no disk and no vote."`
	Ephemeral  bool   `xor:"role" help:"Hold all keys, but leave the cluster by stopping."`
	Force      bool   `help:"Set this host's keys aside even if the cluster has none. On a host of the cluster: take a changed secret."`
	Again      bool   `help:"Without an invitation: bring a removed host, or one with unrelated data, back into its cluster as a new one."`
	memberFlags
}

func (*joinCmd) Help() string {
	return `Makes this host a part of the cluster of an invitation, for good: it writes cache.ccf
and cluster.secret, where lateral invite does, and restarts the local server. That takes
the cluster's data, and sets aside what it has held. The hosts connect by the
invitation's addresses or by multicast, whichever works, and encrypt their links.

It can be repeated. On a host of that cluster it updates the addresses, and brings a
removed host back. lateral restore brings back what was set aside. To move a host
to another cluster, run lateral leave first.

The exit status is 1 if the files are written but the running server reaches no peer.
It is 0 on a host that the invitation names, which waits for the other named ones:
a new cluster begins when all of them, and at least two, have joined.
Other users of a host can see arguments, but not a file or standard input.

Examples:

  lateral join lateral://shop:SECRET@10.0.0.1:7462
  lateral join @invitation.txt
  lateral join - < invitation.txt
  lateral join --witness @invitation.txt
  lateral join --light @invitation.txt
  lateral join --again`
}

func (c *joinCmd) Run(ctx context.Context, s *console.Streams) error {
	if c.Again && c.Invitation == "" {
		return c.rejoin(ctx, s)
	}
	v, err := c.read(ctx, s)
	if err != nil {
		return &console.Problem{Saw: err.Error(), Do: "run lateral invite on a host of the cluster, and paste the line that it prints", Err: err}
	}
	m, err := c.openMember(ctx)
	if err != nil {
		return err
	}
	restart, answered, err := c.write(ctx, s, m, v)
	if err != nil {
		return err
	}
	runs, err := m.activate(ctx, s, restart)
	if err != nil || !runs {
		return err
	}
	named := len(m.toOthers(v).Addresses) < len(v.Addresses)
	return awaitPeers(ctx, s, m, answered, func(st *cache.Status) bool { return needsNoPeer(st, named) })
}

// needsNoPeer reports whether join has done its part although the node has no link. Some host of a new cluster
// must be the first, and a repeated join must not fail because the others are off.
func needsNoPeer(st *cache.Status, named bool) bool {
	if st.Order == nil {
		return named && st.Node != ""
	}
	serves := st.Order.IsPrimary && st.Order.Obstacle == ""
	return serves || st.Order.Obstacle == cache.ObstacleFounding
}

// write makes the files those of the invitation's cluster. answered says that a host of it is known to run.
func (c *joinCmd) write(ctx context.Context, s *console.Streams, m *member, v invitation.Invitation) (restart, answered bool, err error) {
	k, err := m.kinshipWith(v)
	switch {
	case err != nil:
	case k == inSameCluster:
		return c.update(ctx, s, m, v)
	case k == inNoCluster:
		answered, err = c.join(ctx, s, m, v)
	case c.mayMove(m):
		answered, err = c.move(ctx, s, m, v)
	case k == withOtherSecret && c.Force:
		if err := c.takeSecret(ctx, s, m, v); err != nil {
			return false, false, err
		}
		return c.update(ctx, s, m, v)
	default:
		err = m.refusal(v, k)
	}
	return true, answered, err
}

func (c *joinCmd) read(ctx context.Context, s *console.Streams) (invitation.Invitation, error) {
	argument := cmp.Or(c.Invitation, os.Getenv("LATERAL_JOIN"), "-")
	if argument != "-" {
		return invitation.Read(argument)
	}
	if !s.Interactive() {
		return invitation.From(s.In)
	}
	line, err := s.ReadSecret(ctx, "Paste the invitation (it is not shown)")
	if err != nil {
		return invitation.Invitation{}, err
	}
	return invitation.Parse(line)
}

// join writes the files. They keep all addresses, because any host may be gone when this one starts without its data.
func (c *joinCmd) join(ctx context.Context, s *console.Streams, m *member, v invitation.Invitation) (answered bool, err error) {
	m.meshPort = cmp.Or(m.meshPort, v.Port())
	answering, unreached := m.toOthers(v).Reach(ctx)
	if errors.Is(unreached, invitation.ErrRefused) {
		return false, &console.Problem{Saw: unreached.Error(), Why: "the invitation is mistyped or outdated, or the clocks differ; nothing was changed", Err: unreached,
			Do: "run lateral invite on that host again, and paste its line"}
	}
	if err := c.checkDirection(ctx, m, v, answering); err != nil {
		return false, err
	}
	settings := append(v.Peers(), invitation.Role{Witness: c.Witness, Light: c.Light, Ephemeral: c.Ephemeral}.Settings()...)
	if len(answering) == 0 {
		// The first invitation of a cluster names only its first host. Given to that host after
		// a reinstallation, it must not begin the cluster again while the others are off.
		settings = append(settings, invitation.Setting{Key: "FoundingHosts", Value: "2"})
	}
	if _, err := m.enter(v, settings); err != nil {
		return false, err
	}
	s.Err.Printf("Joined the cluster %s: wrote %s and %s.\n", v.Cluster, m.path, m.secretPath())
	if unreached != nil {
		s.Err.Printf("No server of it answers yet: %s\nThe hosts link as soon as one runs, and a firewall allows TCP port %d.\n",
			strings.ReplaceAll(unreached.Error(), "\n", "; "), v.Port())
	}
	if keys := m.keys(); keys > 0 {
		s.Err.Printf("The server sets aside what it has held (%s); lateral restore brings it back.\n", console.Count(keys, "key"))
	}
	return len(answering) > 0, nil
}

func (c *joinCmd) checkDirection(ctx context.Context, m *member, v invitation.Invitation, answering []string) error {
	if c.Force {
		return nil
	}
	return service.CheckJoin(ctx, v, answering, func() int { return m.storedKeys(ctx) }, "--force")
}

// update is join for a host whose files name the cluster already.
func (c *joinCmd) update(ctx context.Context, s *console.Streams, m *member, v invitation.Invitation) (restart, answered bool, err error) {
	l, resets := m.endpoint.Lateral, needsReset(&m.status)
	settings := invitation.Role{Witness: c.Witness && !l.Witness, Light: c.Light && !l.Light, Ephemeral: c.Ephemeral && !l.Ephemeral}.Settings()
	dropsKeys := ((c.Witness && !l.Witness) || (c.Light && !l.Light)) && m.storedKeys(ctx) > 0
	if len(settings) > 0 && (m.node != nil || dropsKeys) && !resets {
		return false, false, &console.Problem{Saw: "this host is a part of cluster " + v.Cluster + " in another role", Why: "nothing was changed",
			Do: "run lateral leave, and then this command again"}
	}
	var answering []string
	if len(peersOf(&m.status)) == 0 { // a node that has a link learns all addresses by it
		answering, _ = m.toOthers(v).Reach(ctx)
	}
	if slices.ContainsFunc(answering, func(address string) bool { return !slices.Contains(l.InvitedBy, address) }) {
		settings = append(settings, m.peerSettings(v)...)
	}
	s.Err.Printf("This host has the files of cluster %s already: %s.\n", v.Cluster, m.path)
	if len(settings) > 0 {
		if err := m.replace(settings); err != nil {
			return false, false, err
		}
		if err := writeConfig(m.path, m.sources[0].Data); err != nil {
			return false, false, err
		}
	}
	for _, setting := range settings {
		s.Err.Printf("Wrote %s=%s.\n", setting.Key, setting.Value)
	}
	if resets {
		return true, true, reset(ctx, s, m)
	}
	return len(settings) > 0, len(answering) > 0, nil
}

// peerSettings returns those of an invitation, with the names that the operator has added to DnsPeers.
func (m *member) peerSettings(v invitation.Invitation) []invitation.Setting {
	l, settings := m.endpoint.Lateral, v.Peers()
	for i, s := range settings {
		for _, name := range l.DnsPeers {
			if s.Key == "DnsPeers" && !slices.Contains(l.InvitedBy, name) && !slices.Contains(v.Addresses, name) {
				settings[i].Value += "," + name
			}
		}
	}
	return settings
}

// toOthers returns an invitation without the addresses that lateral invite would print for this host.
func (m *member) toOthers(v invitation.Invitation) invitation.Invitation {
	own, _ := new(inviteCmd).ownAddresses(m)
	v.Addresses = slices.DeleteFunc(slices.Clone(v.Addresses), func(address string) bool { return slices.Contains(own, address) })
	return v
}

// needsReset reports whether a node can be a part of its cluster again only as a new host.
func needsReset(st *cache.Status) bool {
	return obstacleOf(st) == cache.ObstacleRemoved || obstacleOf(st) == cache.ObstacleUnrelated
}

func reset(ctx context.Context, s *console.Streams, m *member) error {
	why := "This host was removed."
	if obstacleOf(&m.status) == cache.ObstacleUnrelated {
		why = "The data of this host is unrelated to the cluster's."
	}
	s.Err.Printf("%s It joins as a new host, and sets its data aside; lateral restore brings that back.\n", why)
	return m.node.Reset(ctx, true)
}

// rejoin needs no file, so it also serves a container.
func (c *joinCmd) rejoin(ctx context.Context, s *console.Streams) error {
	if c.Witness || c.Light || c.Ephemeral {
		return &console.Problem{Saw: "--again keeps the role of the host", Do: "for another role, give the invitation in its place"}
	}
	running, err := c.Services("")
	if err != nil {
		return err
	}
	removed := slices.DeleteFunc(inspect.Ask(ctx, running), func(a inspect.Answer) bool { return !needsReset(&a.Status) })
	if len(removed) == 0 {
		return &console.Problem{Saw: "this host has not been removed, and has no unrelated data, as far as it knows", Do: "lateral status shows its state"}
	}
	m := &member{Locator: c.Locator, node: removed[0].Client, status: removed[0].Status}
	if err := reset(ctx, s, m); err != nil {
		return err
	}
	if files := m.status.Files; len(files) > 0 {
		m.path, m.named, m.packaged = files[0], true, isPackaged(files[0])
	}
	runs, err := m.activate(ctx, s, true)
	if err != nil || !runs {
		return err
	}
	return awaitPeers(ctx, s, m, true, func(*cache.Status) bool { return false })
}

// linkPatience is how long join waits for the first link.
const linkPatience = 10 * time.Second

// awaitPeers fails unless the node gets a link, or needs none. If a host has answered, the link is
// waited for in both cases.
func awaitPeers(ctx context.Context, s *console.Streams, m *member, answered bool, needsNone func(*cache.Status) bool) error {
	st := new(cache.Status)
	m.await(ctx, linkPatience, func(now *cache.Status) bool {
		st = now
		return len(peersOf(st)) > 0 || (needsNone(st) && !answered)
	})
	switch {
	case len(peersOf(st)) > 0:
		s.Out.Printf("%s is linked with %s\n", st.Host, strings.Join(peersOf(st), ", "))
	case !needsNone(st):
		s.Err.Problem(&console.Problem{Saw: "the server has not reached its cluster", Why: "it keeps trying; lateral status says what it waits for",
			Do: "start the server on another host, and allow its TCP port (by default 7462) between the hosts; lateral doctor finds other causes"})
		return console.No
	case obstacleOf(st) == cache.ObstacleFounding:
		s.Out.Printf("%s serves nothing yet: %s\n", st.Host, console.Escape(st.Order.Problem))
	default:
		s.Out.Printf("%s runs, and is linked with no other host yet\n", st.Host)
	}
	return nil
}

func obstacleOf(st *cache.Status) string {
	if st.Order == nil {
		return ""
	}
	return st.Order.Obstacle
}

// peersOf returns the hosts that a node has links with.
func peersOf(st *cache.Status) (hosts []string) {
	for _, e := range st.Endpoints {
		for _, l := range e.Links {
			hosts = append(hosts, cmp.Or(l.To.Host, l.Remote))
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

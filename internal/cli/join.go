// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"

	"lateral/cache"
	"lateral/internal/console"
	"lateral/internal/health"
	"lateral/internal/inspect"
	"lateral/internal/invitation"
	"lateral/internal/service"
)

type joinCmd struct {
	Invitation string `arg:"" optional:"" help:"What lateral invite has printed; @FILE; or - for standard input. Default: $$LATERAL_JOIN, else standard input."`
	Witness    bool   `xor:"role" help:"Only vote, and hold no data. With it, two hosts never have two primaries."`
	Ephemeral  bool   `xor:"role" help:"Leave the cluster by stopping, as under autoscaling."`
	Force      bool   `help:"Set this host's keys aside even if the cluster has none."`
	Again      bool   `help:"Without an invitation: bring a removed host back into its cluster, as a new one."`
	memberFlags
}

func (*joinCmd) Help() string {
	return `Makes this host a part of the cluster of an invitation, for good: it writes cache.ccf
and cluster.secret, where lateral invite does, and restarts the local server. That takes
the cluster's data, and sets aside what it has held. The hosts connect by the
invitation's address or by multicast, whichever works, and encrypt their links.

On a host of that cluster it updates the address, and brings a removed host back.
lateral restore brings back what was set aside.

The exit status is 1 if the files are written but the running server reaches no peer.
Other users of a host can see arguments, but not a file or standard input.

Examples:

  lateral join lateral://shop:SECRET@10.0.0.1:7462
  lateral join @invitation.txt
  lateral join - < invitation.txt
  lateral join --witness @invitation.txt
  lateral join --again`
}

func (c *joinCmd) Run(ctx context.Context, s *console.Streams) error {
	if c.Again && c.Invitation == "" {
		return c.rejoin(ctx, s)
	}
	v, err := c.read(s)
	if err != nil {
		return &console.Problem{Saw: err.Error(), Do: "run lateral invite on a host of the cluster, and paste the line that it prints", Err: err}
	}
	m, err := c.openMember(ctx)
	if err != nil {
		return err
	}
	already, err := m.accepts(v)
	if err != nil {
		return err
	}
	restart := true
	if already {
		restart, err = c.update(ctx, s, m, v)
	} else {
		err = c.join(ctx, s, m, v)
	}
	if err != nil {
		return err
	}
	runs, err := m.activate(ctx, s, restart)
	if err != nil || !runs {
		return err
	}
	return awaitPeers(ctx, s, m)
}

func (c *joinCmd) read(s *console.Streams) (invitation.Invitation, error) {
	argument := cmp.Or(c.Invitation, os.Getenv("LATERAL_JOIN"), "-")
	if argument != "-" {
		return invitation.Read(argument)
	}
	if f, ok := s.In.(*os.File); !ok || !term.IsTerminal(int(f.Fd())) {
		return invitation.From(s.In)
	}
	s.Err.Printf("Paste the invitation: ")
	line, err := bufio.NewReader(s.In).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return invitation.Invitation{}, err
	}
	return invitation.Parse(line)
}

// join writes the files, with the one address that has answered if any has.
func (c *joinCmd) join(ctx context.Context, s *console.Streams, m *member, v invitation.Invitation) error {
	address, unreached := v.Reach(ctx)
	if errors.Is(unreached, invitation.ErrRefused) {
		return &console.Problem{Saw: unreached.Error(), Why: "the invitation is mistyped or outdated, or the clocks differ; nothing was changed", Err: unreached,
			Do: "run lateral invite on that host again, and paste its line"}
	}
	if address != "" {
		v.Addresses = []string{address}
	}
	if err := c.checkDirection(ctx, m, v, address); err != nil {
		return err
	}
	m.meshPort = cmp.Or(m.meshPort, v.Port())
	if _, err := m.enter(v, append(v.Peers(), invitation.HostSettings(c.Witness, c.Ephemeral, "")...)); err != nil {
		return err
	}
	s.Err.Printf("Joined the cluster %s: wrote %s and %s.\n", v.Cluster, m.path, m.secretPath())
	if unreached != nil {
		s.Err.Printf("No server of it answers yet: %s\nThe hosts link as soon as that one runs, and a firewall allows TCP port %d.\n",
			strings.ReplaceAll(unreached.Error(), "\n", "; "), v.Port())
	}
	if keys := m.keys(); keys > 0 {
		s.Err.Printf("The server sets aside what it has held (%s); lateral restore brings it back.\n", console.Count(keys, "key"))
	}
	return nil
}

func (c *joinCmd) checkDirection(ctx context.Context, m *member, v invitation.Invitation, address string) error {
	if c.Force {
		return nil
	}
	return service.CheckJoin(ctx, v, address, func() int { return m.storedKeys(ctx) }, "--force")
}

// update is join for a host whose files name the cluster already.
func (c *joinCmd) update(ctx context.Context, s *console.Streams, m *member, v invitation.Invitation) (restart bool, err error) {
	l, removed := m.endpoint.Lateral, isRemoved(&m.status)
	settings := invitation.HostSettings(c.Witness && !l.Witness, c.Ephemeral && !l.Ephemeral, "")
	dropsKeys := c.Witness && !l.Witness && m.storedKeys(ctx) > 0
	if len(settings) > 0 && (m.node != nil || dropsKeys) && !removed {
		return false, &console.Problem{Saw: "this host is a part of cluster " + v.Cluster + " in another role", Why: "nothing was changed",
			Do: "run lateral leave, and then this command again"}
	}
	// A node that has a link learns all addresses by it.
	if len(peersOf(&m.status)) == 0 {
		address, _ := v.Reach(ctx)
		if address != "" && !slices.Contains(l.InvitedBy, address) && !m.listensAt(address) {
			settings = append(settings, invitation.Setting{Key: "InvitedBy", Value: address})
		}
	}
	s.Err.Printf("This host has the files of cluster %s already: %s.\n", v.Cluster, m.path)
	if len(settings) > 0 {
		if err := m.replace(settings); err != nil {
			return false, err
		}
		if err := writeConfig(m.path, m.sources[0].Data); err != nil {
			return false, err
		}
	}
	for _, setting := range settings {
		s.Err.Printf("Wrote %s=%s.\n", setting.Key, setting.Value)
	}
	if removed {
		return true, reset(ctx, s, m)
	}
	return len(settings) > 0, nil
}

// listensAt reports whether an address is that of this host's own invitation.
func (m *member) listensAt(address string) bool {
	own, _ := new(inviteCmd).invitationOf(m)
	return slices.Contains(own.Addresses, address)
}

func isRemoved(st *cache.Status) bool {
	return st.Order != nil && st.Order.Obstacle == cache.ObstacleRemoved
}

func reset(ctx context.Context, s *console.Streams, m *member) error {
	s.Err.Printf("This host was removed. It joins as a new one, and sets its old data aside.\n")
	return m.node.Reset(ctx, true)
}

// rejoin needs no file, so it also serves a container.
func (c *joinCmd) rejoin(ctx context.Context, s *console.Streams) error {
	if c.Witness || c.Ephemeral {
		return &console.Problem{Saw: "--again keeps the role of the host", Do: "for another role, give the invitation in its place"}
	}
	running, err := c.Services("")
	if err != nil {
		return err
	}
	removed := slices.DeleteFunc(inspect.Ask(ctx, running), func(a inspect.Answer) bool { return !isRemoved(&a.Status) })
	if len(removed) == 0 {
		return &console.Problem{Saw: "this host has not been removed, as far as it knows", Do: "lateral status shows its state"}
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
	return awaitPeers(ctx, s, m)
}

// linkPatience is how long join waits for the first link.
const linkPatience = 10 * time.Second

func awaitPeers(ctx context.Context, s *console.Streams, m *member) error {
	st, linked := m.await(ctx, linkPatience, func(st *cache.Status) bool { return len(peersOf(st)) > 0 })
	if !linked {
		s.Err.Problem(&console.Problem{Saw: "the server has not reached its cluster", Why: "it keeps trying, and serves nothing meanwhile",
			Do: "start the server on the other host, and allow its TCP port (by default 7462) between the hosts; lateral doctor finds other causes"})
		return console.No
	}
	s.Use(health.VocabularyOf(*st))
	s.Out.Printf("%s is linked with %s\n", st.Host, strings.Join(peersOf(st), ", "))
	return nil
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

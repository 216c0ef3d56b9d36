// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"

	"lateral/cache"
	"lateral/internal/console"
	"lateral/internal/invitation"
)

type joinCmd struct {
	Invitation string `arg:"" optional:"" help:"What lateral invite has printed; @FILE; or - for standard input. Default: $$LATERAL_JOIN, else standard input."`
	memberFlags
}

func (*joinCmd) Help() string {
	return `Makes this host a part of the cluster of an invitation, for good: it writes cache.ccf
and cluster.secret, where lateral invite does, and restarts the local node. That takes
the cluster's data, and sets aside what it has held. The hosts connect by the
invitation's address or by multicast, whichever works, and encrypt their links.

The exit status is 1 if the files are written but the running node reaches no peer.
Other users of a host can see arguments, but not a file or standard input.

Examples:

  lateral join lateral://shop:SECRET@10.0.0.1:7462
  lateral join @invitation.txt
  lateral join - < invitation.txt`
}

func (c *joinCmd) Run(ctx context.Context, s *console.Streams) error {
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
	if already {
		s.Err.Printf("This host is a part of cluster %s already, by %s.\n", v.Cluster, m.path)
	} else if err := c.join(ctx, s, m, v); err != nil {
		return err
	}
	runs, err := m.activate(ctx, s, !already)
	if err != nil || !runs {
		return err
	}
	return awaitPeers(ctx, s, m, v)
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
	m.meshPort = cmp.Or(m.meshPort, v.Port())
	if _, err := m.enter(v, v.Peers()); err != nil {
		return err
	}
	s.Err.Printf("Joined the cluster %s: wrote %s and %s.\n", v.Cluster, m.path, m.secretPath())
	if unreached != nil {
		s.Err.Printf("No node of it answers yet: %s\nThe hosts link as soon as that one runs, and a firewall allows TCP port %d.\n",
			strings.ReplaceAll(unreached.Error(), "\n", "; "), v.Port())
	}
	if keys := m.keys(); keys > 0 {
		s.Err.Printf("The node sets aside what it has held (%s), beside its data directory.\n", console.Count(keys, "key"))
	}
	return nil
}

// linkPatience is how long join waits for the first link.
const linkPatience = 10 * time.Second

func awaitPeers(ctx context.Context, s *console.Streams, m *member, v invitation.Invitation) error {
	st, linked := m.await(ctx, linkPatience, func(st *cache.Status) bool { return len(peersOf(st)) > 0 })
	if !linked {
		s.Err.Problem(&console.Problem{Saw: "the node has not reached cluster " + v.Cluster, Why: "it keeps trying, and after 30 s serves alone meanwhile",
			Do: fmt.Sprintf("start the node on the other host, and allow TCP port %d between the hosts; lateral doctor finds other causes", v.Port())})
		return console.No
	}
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

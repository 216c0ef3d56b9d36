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

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/ops/inspect"
)

type joinCmd struct {
	Invitation string `arg:"" optional:"" help:"The invitation from lateral invite, @FILE, or - for standard input. Default: $$LATERAL_JOIN, else standard input."`
	Witness    bool   `xor:"role" help:"Only vote, and hold no data. With a witness, two hosts fail over when either machine dies."`
	Light      bool   `xor:"role" help:"Cache only the keys that this host's clients read. The host stores no keys on disk, and does not vote."`
	Ephemeral  bool   `xor:"role" help:"Hold all keys, but leave the cluster when the server stops."`
	Full       bool   `xor:"role" help:"Hold all keys, and vote. This is the default for a host that is new to the cluster."`
	Force      bool   `help:"Join even if this host has keys and the cluster has none; lateral restore can bring the keys back. On a host of the cluster: accept a changed secret."`
	Again      bool   `help:"Rejoin as a new host, without an invitation, after this host was removed, or if it has writes that the cluster lacks."`
	confirmation
	memberFlags

	confirmedAt time.Time // when the replacement of this host's keys was confirmed; zero if it has none
}

func (*joinCmd) Help() string {
	return `Joins the invitation's cluster permanently. The command writes cache.ccf and
cluster.secret to the same place as lateral invite, and restarts the local server.
The server loads the cluster's data, and moves its own data to a backup directory,
from which lateral restore can bring it back. The hosts find each other through the
invitation's addresses or by multicast, and encrypt their connections.

If this host has keys, the command shows how many keys each side has, and asks at a
prompt. Without --force, it refuses to replace keys with an empty cluster.

The hosts that start a cluster keep their settings and users. A host that joins later
uses the cluster's settings and users, but keeps its own password until the cluster
has a password. It also adopts the flags that must be equal on all hosts, such as
sentinel-port, and the command lists the other flags that differ.

If the cluster then has two hosts and no witness, the command offers at a prompt to
make your SQL server the witness.

You can repeat the command. The host keeps its role in the cluster unless a flag sets
another role. On a host without data, a corrected invitation or a new role replaces
the previous one completely. On other hosts of the same cluster, the command updates
the addresses and a rotated secret, and lets a removed host rejoin. To move such a
host to another cluster, run lateral leave first. If the server cannot start with the
new files, the host is left unchanged.

The exit status is 1 if you decline, or if the running server reaches no peer.
It is 0 on a host that is listed in the invitation and waits for the other listed
hosts: a new cluster starts when all of them, and at least two, have joined.

Pass the invitation in a file or on standard input, because sudo and the shell's
history would show it.

Examples:

  lateral join -
  lateral join @invitation.txt
  lateral join --witness -
  lateral join --light -
  lateral join --again`
}

func (c *joinCmd) Run(ctx context.Context, s *console.Streams) error {
	if c.Again && c.Invitation == "" {
		return c.rejoin(ctx, s)
	}
	v, err := c.readInvitation(ctx, s)
	if err != nil {
		return &console.Problem{Saw: err.Error(), Do: "run lateral invite on a host of the cluster, and run the command that it prints", Err: err}
	}
	m, err := c.openMember(ctx)
	if err != nil {
		return err
	}
	var answered bool
	runs, err := m.apply(ctx, s, func() (err error) {
		answered, err = c.writeClusterFiles(ctx, s, m, v)
		c.noteIgnoredPort(m)
		return err
	})
	if err != nil {
		return err
	}
	// A host that was down during its removal learns of that only once it has the new secret.
	if runs && m.rejoins && !m.change.reset && m.learnsOfRemoval(ctx) {
		return c.rejoinRunning(ctx, s)
	}
	defer c.printSavedKeys(ctx, s, m)
	if !runs {
		return nil
	}
	named := m.isListedIn(v)
	return c.awaitPeers(ctx, s, m, answered, func(st *cache.Status) bool { return needsNoPeer(st, named) })
}

// learnsOfRemoval waits until the node knows whether it still belongs to its cluster, and reports whether it was removed.
func (m *localMember) learnsOfRemoval(ctx context.Context) bool {
	st, isKnown := m.awaitStatus(ctx, linkTimeout, func(st *cache.Status) bool {
		return needsReset(st) || isConfirmedMember(st)
	})
	return isKnown && obstacleOf(st) == cache.ObstacleRemoved
}

// isConfirmedMember reports whether the node is linked, and its cluster has accepted it since. A link alone does not
// show that, because the news of a removal arrives only after the link is up. A node that serves has heard from the primary.
func isConfirmedMember(st *cache.Status) bool {
	return len(peersOf(st)) > 0 && (st.Order == nil || st.Order.Relays || len(st.Reasons()) == 0)
}

// needsNoPeer reports whether join can succeed although the node has no link to a peer. One host of
// a new cluster has to be the first, and a repeated join must not fail because the other hosts are
// down. isListed says whether the invitation lists this host.
func needsNoPeer(st *cache.Status, isListed bool) bool {
	if st.Order == nil {
		return isListed && st.Node != ""
	}
	serves := st.Order.IsPrimary && st.Order.Obstacle == ""
	return serves || st.Order.Obstacle == cache.ObstacleFounding
}

// writeClusterFiles updates the host's files so that it belongs to the invitation's cluster.
// answered reports whether another host of that cluster is known to be running.
func (c *joinCmd) writeClusterFiles(ctx context.Context, s *console.Streams, m *localMember, v invitation.Invitation) (answered bool, err error) {
	k, err := m.relationTo(v)
	if err != nil {
		return false, err
	}
	if k == inSameCluster || k == withOtherSecret {
		c.keepRole(m)
	}
	m.rejoins = k == withOtherSecret && c.Force
	switch {
	// A host without a cluster joins, a host with nothing to lose starts over, and a host of this
	// cluster updates its files. A host of another cluster is refused.
	case k == inNoCluster:
		return c.join(ctx, s, m, v, v.Peers())
	case c.mayMove(ctx, m, v, k):
		return c.move(ctx, s, m, v)
	case k == inSameCluster:
		if err := m.renewSecretFile(v); err != nil {
			m.change.addMessage("The rotated secret is only in the state directory: %v", err)
		}
		return c.update(ctx, s, m, v)
	case k == withOtherSecret && c.Force:
		if err := c.adoptSecret(ctx, m, v); err != nil {
			return false, err
		}
		return c.update(ctx, s, m, v)
	}
	return false, m.otherClusterProblem(v, k)
}

// readInvitation reads the invitation from the argument, from LATERAL_JOIN or from standard input,
// in that order of preference.
func (c *joinCmd) readInvitation(ctx context.Context, s *console.Streams) (invitation.Invitation, error) {
	argument := cmp.Or(c.Invitation, os.Getenv("LATERAL_JOIN"), "-")
	if argument != "-" {
		return invitation.Read(argument)
	}
	if !s.Interactive() {
		c.inputIsData = true
		return invitation.From(s.In)
	}
	line, err := s.ReadSecret(ctx, "Paste the invitation (it is not shown)")
	if err != nil {
		return invitation.Invitation{}, err
	}
	return invitation.Parse(line)
}

// join writes the files for a host that is new to the cluster. The files list all addresses of the
// invitation, because any one host may be gone when this host later starts without its data.
func (c *joinCmd) join(ctx context.Context, s *console.Streams, m *localMember, v invitation.Invitation, peers []invitation.Setting) (answered bool, err error) {
	m.meshPort = cmp.Or(m.meshPort, v.Port())
	answering, unreached := m.withoutOwnAddresses(v).Reach(ctx)
	// If a host rejects the secret, the invitation is normally wrong. The exception is when this
	// invitation corrects an earlier wrong one: some host has to get it first, while the others
	// still use the old one.
	isCorrection := m.clusterRemoved && !c.Light && (m.isListedIn(v) || isUnfounded(&m.status))
	if errors.Is(unreached, invitation.ErrRefused) && !isCorrection {
		return false, &console.Problem{Saw: unreached.Error(), Why: "the invitation is mistyped or outdated, or the clocks differ; nothing was changed", Err: unreached,
			Do: "run lateral invite on that host again, and use the new invitation; if this invitation should replace that host's, run lateral join on that host first"}
	}
	if err := c.checkDirection(ctx, s, m, v, answering); err != nil {
		return false, err
	}
	settings := append(peers, c.role().Settings()...)
	if len(answering) == 0 {
		// No host answered, so do not let this host found the cluster alone. It may be the
		// cluster's first host, reinstalled, and given the original invitation that lists no other
		// host. It must not found the cluster again while the others are down.
		settings = append(settings, invitation.Setting{Key: "FoundingHosts", Value: "2"})
	}
	// Read the stored settings before the files change, to tell the user which settings a light
	// host loses.
	before, _ := m.server()
	if _, err := m.addClusterSettings(v, settings); err != nil {
		return false, err
	}
	m.change.addMessage("Joined the cluster %s: wrote %s and %s.", v.Cluster, m.path, m.secretPath())
	if unreached != nil {
		m.change.addMessage("No host of the cluster responds yet: %s\nThe hosts connect as soon as one is running and the firewall allows TCP port %d.",
			strings.ReplaceAll(unreached.Error(), "\n", "; "), v.Port())
	}
	if keys := m.keyCount(); keys > 0 {
		m.change.addMessage("The server moves its previous data (%s) to a backup directory, which lateral restore lists.", console.Count(keys, "key"))
	}
	if c.Light && len(before.StoredNames) > 0 {
		m.change.addMessage("A light host stores no settings, so only the cluster's settings apply. These local settings are discarded: %s.", console.Escape(strings.Join(before.StoredNames, ", ")))
	}
	return len(answering) > 0, nil
}

func (c *joinCmd) role() invitation.Role {
	return invitation.Role{Witness: c.Witness, Light: c.Light, Ephemeral: c.Ephemeral}
}

func (c *joinCmd) hasRoleFlag() bool { return c.Witness || c.Light || c.Ephemeral || c.Full }

// keepRole sets the role flags to the host's current role if none was given. The line that lateral
// invite prints has no role flag, and is pasted on hosts of every role.
func (c *joinCmd) keepRole(m *localMember) {
	if c.hasRoleFlag() {
		return
	}
	l := m.endpoint.Lateral
	c.Witness, c.Light, c.Ephemeral = l.Witness, l.Light, l.Ephemeral
	for _, s := range c.role().Settings() {
		m.change.addMessage("This host keeps the role --%s. To make it an ordinary host, run lateral leave, and then this command with --full.", strings.ToLower(s.Key))
	}
}

// roleChange compares the requested role with the files, and returns the settings to add and the
// keys to remove. A role that the operator wrote by hand is removed only with --full.
func (c *joinCmd) roleChange(m *localMember) (added []invitation.Setting, removed []string) {
	l, wanted := m.endpoint.Lateral, c.role().Settings()
	present := invitation.Role{Witness: l.Witness, Light: l.Light, Ephemeral: l.Ephemeral}.Settings()
	for _, s := range present {
		if !slices.Contains(wanted, s) && (m.writtenByJoin(s.Key) || c.Full) {
			removed = append(removed, s.Key)
		}
	}
	return slices.DeleteFunc(wanted, func(s invitation.Setting) bool { return slices.Contains(present, s) }), removed
}

// update handles a join on a host whose files already belong to the cluster. It updates the peer
// addresses and the role, and makes a removed host rejoin.
func (c *joinCmd) update(ctx context.Context, s *console.Streams, m *localMember, v invitation.Invitation) (answered bool, err error) {
	settings, removed := c.roleChange(m)
	dropsKeys := len(settings) > 0 && !c.Ephemeral && m.storedKeyCount(ctx) > 0
	// Configuration management repeats a join on all hosts. It must not choose between two sides that both serve.
	resets := needsReset(&m.status) && (obstacleOf(&m.status) != "" || c.Again)
	// Check whether the role may change. A host that rejoins as a new host can take any role.
	// Otherwise a role such as --witness can only be added, and only while the server is stopped
	// and no keys would be lost.
	switch {
	case resets:
	case len(removed) > 0:
		flag := "--" + strings.ToLower(removed[0])
		return false, &console.Problem{Saw: "this host belongs to cluster " + v.Cluster + " in another role: it joined with " + flag, Why: "nothing was changed",
			Do: "to keep that role, use " + flag + "; to change it, run lateral leave, and then this command again"}
	case len(settings) > 0 && (m.node != nil || dropsKeys):
		return false, &console.Problem{Saw: "this host belongs to cluster " + v.Cluster + " in another role", Why: "nothing was changed",
			Do: "run lateral leave, and then this command again"}
	}
	m.change.addsOnlyAddresses = !resets && len(settings)+len(removed) == 0
	var answering []string
	// A node that has a link learns all addresses over it, so probe the invitation's addresses only
	// if there is no link.
	if len(peersOf(&m.status)) == 0 {
		answering, _ = m.withoutOwnAddresses(v).Reach(ctx)
	}
	if slices.ContainsFunc(answering, func(address string) bool { return !slices.Contains(m.endpoint.Lateral.InvitedBy, address) }) {
		settings = append(settings, m.peerSettings(v)...)
	}
	m.change.addMessage("This host already has the files of cluster %s: %s.", v.Cluster, m.path)
	if len(settings)+len(removed) > 0 {
		if err := m.replaceSettings(settings, removed); err != nil {
			return false, err
		}
		if err := m.writeConfig(); err != nil {
			return false, err
		}
	}
	for _, setting := range settings {
		m.change.addMessage("Wrote %s=%s.", setting.Key, setting.Value)
	}
	m.reportRemovedRoles(removed)
	if resets {
		err = c.rejoinAsNew(ctx, s, m)
	}
	return m.change.reset || len(answering) > 0, err
}

func (m *localMember) reportRemovedRoles(keys []string) {
	for _, key := range keys {
		m.change.addMessage("This host no longer has the role --%s.", strings.ToLower(key))
	}
}

// peerSettings returns the invitation's peer settings, plus the names that the operator has added
// to DnsPeers.
func (m *localMember) peerSettings(v invitation.Invitation) []invitation.Setting {
	l, settings := m.endpoint.Lateral, v.Peers()
	for _, name := range l.DnsPeers {
		switch last := len(settings) - 1; {
		case slices.Contains(l.InvitedBy, name), slices.Contains(v.Addresses, name):
		case last >= 0 && settings[last].Key == "DnsPeers":
			settings[last].Value += "," + name
		default:
			settings = append(settings, invitation.Setting{Key: "DnsPeers", Value: name})
		}
	}
	return settings
}

// isListedIn reports whether the invitation contains an address of this host.
func (m *localMember) isListedIn(v invitation.Invitation) bool {
	return len(m.withoutOwnAddresses(v).Addresses) < len(v.Addresses)
}

// withoutOwnAddresses returns a copy of the invitation without the addresses that lateral invite
// would print for this host.
func (m *localMember) withoutOwnAddresses(v invitation.Invitation) invitation.Invitation {
	own, _ := new(inviteCmd).ownAddresses(m)
	v.Addresses = slices.DeleteFunc(slices.Clone(v.Addresses), func(address string) bool { return slices.Contains(own, address) })
	return v
}

// needsReset reports whether the node can return to its cluster only as a new host.
func needsReset(st *cache.Status) bool { return whyReset(st) != "" }

// whyReset returns a sentence that says why the node can return to its cluster only as a new host, or "".
func whyReset(st *cache.Status) string {
	switch obstacle := obstacleOf(st); {
	case obstacle == cache.ObstacleRemoved:
		return "This host was removed."
	case obstacle == cache.ObstacleUnrelated:
		return "The data of this host is unrelated to the cluster's."
	case obstacle == cache.ObstacleDiverged, st.Order != nil && len(st.Order.RivalHosts) > 0:
		return "This host has writes that the cluster lacks."
	}
	return ""
}

// rejoinAsNew makes the host start again without its data. The keys of a removed host are only an
// outdated replica, so that case needs no confirmation.
func (c *joinCmd) rejoinAsNew(ctx context.Context, s *console.Streams, m *localMember) error {
	why := whyReset(&m.status)
	if obstacleOf(&m.status) != cache.ObstacleRemoved {
		keys := m.keyCount()
		if err := c.confirmReplacement(ctx, s, keys, "this host has "+console.Count(keys, "key")+" from a different history"); err != nil {
			return err
		}
	}
	m.change.addMessage("%s It joins as a new host, and moves its data to a backup directory, which lateral restore lists.", why)
	m.change.reset, m.change.rejoin = true, true
	return nil
}

// rejoin implements --again: it resets the running node so that it joins its cluster as a new host.
// It needs no configuration file, so it also works in a container.
func (c *joinCmd) rejoin(ctx context.Context, s *console.Streams) error {
	if c.hasRoleFlag() {
		return &console.Problem{Saw: "--again keeps the role of the host", Do: "to change the role, give the invitation instead of --again"}
	}
	return c.rejoinRunning(ctx, s)
}

// rejoinRunning resets the running node that can return to its cluster only as a new host.
func (c *joinCmd) rejoinRunning(ctx context.Context, s *console.Streams) error {
	running, err := c.Services("")
	if err != nil {
		return err
	}
	removed := slices.DeleteFunc(inspect.Ask(ctx, running), func(a inspect.Answer) bool { return !needsReset(&a.Status) })
	if len(removed) == 0 {
		return &console.Problem{Saw: "as far as this host knows, it has not been removed, and has no writes that the cluster lacks", Do: "lateral status shows its state"}
	}
	m := &localMember{Locator: c.Locator, node: removed[0].Client, status: removed[0].Status}
	if err := c.rejoinAsNew(ctx, s, m); err != nil {
		return err
	}
	if files := m.status.Files; len(files) > 0 {
		m.path, m.explicitConfig, m.packaged = files[0], true, isPackaged(files[0])
	}
	runs, err := m.apply(ctx, s, func() error { return nil })
	if err != nil || !runs {
		return err
	}
	defer c.printSavedKeys(ctx, s, m)
	return c.awaitPeers(ctx, s, m, true, func(*cache.Status) bool { return false })
}

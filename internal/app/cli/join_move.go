// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"os"
	"slices"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/cluster/secret"
)

// This file handles a join on a host whose files have a different cluster name, secret or role than
// the join requests. Either cluster may be the one that holds the data, so no message here advises
// discarding this host's keys.

// A clusterRelation describes how the cluster in a host's files relates to the cluster of an
// invitation.
type clusterRelation int

const (
	inNoCluster clusterRelation = iota
	inSameCluster
	withOtherSecret // same cluster name, different secret
	inOtherCluster
)

func (m *localMember) relationTo(v invitation.Invitation) (clusterRelation, error) {
	secrets, err := m.secrets()
	name, shared := m.clusterName(), slices.Contains(secrets, v.Secret)
	foreign := len(secrets) > 0 && !shared
	switch {
	case err != nil:
		return 0, err
	case name == v.Cluster && foreign:
		return withOtherSecret, nil
	case (name != "" && name != v.Cluster) || foreign:
		return inOtherCluster, nil
	case shared && m.endpoint.Lateral.Secured():
		return inSameCluster, nil
	}
	return inNoCluster, nil
}

// isAlone reports whether the running node knows of no other host in its cluster.
func (m *localMember) isAlone() bool {
	return m.status.Order != nil && len(m.status.Order.Hosts) <= 1 && len(peersOf(&m.status)) == 0
}

// isUnfounded reports whether the node is waiting to found or enter a cluster, and has never had a
// view of that cluster.
func isUnfounded(st *cache.Status) bool {
	waits := []string{cache.ObstacleFounding, cache.ObstacleUnadmitted, cache.ObstacleNoState, cache.ObstacleReinstalled}
	return slices.Contains(waits, obstacleOf(st)) && st.Order.View == 0
}

// hasNothingToLose reports whether the host has no keys and is not a member of a working cluster. A
// light host without links counts as such, because it only caches keys.
func (m *localMember) hasNothingToLose(ctx context.Context) bool {
	switch {
	case m.endpoint.Lateral.Light && len(peersOf(&m.status)) == 0:
		return true
	case m.node != nil:
		return isUnfounded(&m.status) && m.keyCount() == 0
	}
	// The server is not running, so check its files. invite and join write a grant file, which the
	// first start deletes or empties. If it still has content, the server has not started since. Files
	// that name no cluster, such as the files from lateral init, come without a grant file.
	grant, _ := os.ReadFile(invitation.GrantFile(m.path))
	dir := m.defaultDataDir()
	isNew := len(grant) > 0 || m.clusterName() == "" || (dir != "" && service.HasStayedAlone(dir, m.clusterName()))
	return isNew && m.storedKeyCount(ctx) == 0
}

// mayMove reports whether the host should discard its cluster settings and join as a new host. That
// requires that the settings differ from the request, and that nothing is lost without the
// operator's consent.
//
// A reinstalled host may move even if it has keys. As for a standalone host, checkDirection then
// refuses to replace them with an empty cluster.
func (c *joinCmd) mayMove(ctx context.Context, m *localMember, v invitation.Invitation, k clusterRelation) bool {
	if k != inSameCluster {
		return m.hasNothingToLose(ctx) || (m.isAlone() && (c.Force || m.keyCount() == 0 || obstacleOf(&m.status) == cache.ObstacleReinstalled))
	}
	l := m.endpoint.Lateral
	added, removed := c.roleChange(m)
	otherRole := len(added)+len(removed) > 0
	otherHosts := !slices.Equal(slices.Sorted(slices.Values(l.InvitedBy)), slices.Sorted(slices.Values(v.Addresses)))
	otherPort := c.MeshPort != 0 && c.MeshPort != l.TcpListenerPort && (m.writtenByJoin("TcpListenerPort") || !m.hasSetting("TcpListenerPort"))
	// A light host is not in the cluster's host list, so it can change its role without leaving
	// first.
	if otherRole && l.Light && m.writtenByJoin("Light") {
		return true
	}
	return m.writtenByJoin("InvitedBy") && (otherRole || otherHosts || otherPort) && m.hasNothingToLose(ctx)
}

// move replaces all settings that an earlier invite or join has written, and joins as a new host.
// Lines that the operator wrote are kept.
func (c *joinCmd) move(ctx context.Context, s *console.Streams, m *localMember, v invitation.Invitation) (answered bool, err error) {
	peers := m.peerSettings(v)
	_, removed := c.roleChange(m)
	keys := slices.Concat(invitationKeys, removed)
	l := m.endpoint.Lateral
	portOfInvitation := len(l.InvitedBy) > 0 && l.TcpListenerPort == invitation.Invitation{Addresses: l.InvitedBy}.Port()
	if m.writtenByJoin("TcpListenerPort") && (portOfInvitation || c.MeshPort != 0) {
		keys = append(keys, "TcpListenerPort")
	}
	// Also remove the keys of the requested role, because c.join writes them again among the new
	// lines.
	for _, setting := range c.role().Settings() {
		keys = append(keys, setting.Key)
	}
	if err := m.removeClusterSettings("", keys); err != nil {
		return false, err
	}
	m.reportRemovedRoles(removed)
	m.change.reset = true
	return c.join(ctx, s, m, v, peers)
}

// adoptSecret writes the invitation's secret on a host that has missed a change of its cluster's
// secret. The host keeps its data. Another host must accept the secret and have keys. Otherwise the
// secret might come from a reinstalled host that has started a new, empty cluster.
func (c *joinCmd) adoptSecret(ctx context.Context, m *localMember, v invitation.Invitation) error {
	if l := m.endpoint.Lateral; l.ClusterSecret != "" {
		return &console.Problem{Saw: "the secret of this host is set at " + l.Where["ClusterSecret"].String(), Do: "put the new secret there, and restart the server"}
	}
	answering, _ := m.withoutOwnAddresses(v).Reach(ctx)
	if v.Keys(ctx, answering) <= 0 {
		return &console.Problem{Saw: "no host in the invitation both responds and has keys", Why: "the secret may come from a host that was reinstalled; nothing was changed",
			Do: keepDataAdvice}
	}
	// The machine's other services have normally missed the same change, and need the new secret too.
	if m.secretLinksOtherServices(v.Secret) {
		if err := m.checkSecretUnshared(); err != nil {
			return err
		}
	}
	return m.writeSecret(v)
}

// writeSecret replaces the secret file with the invitation's secret. No restart is needed, because
// the server reloads the file.
func (m *localMember) writeSecret(v invitation.Invitation) error {
	if err := m.change.saveOriginal(m.secretPath()); err != nil {
		return err
	}
	if err := secret.Replace(m.secretPath(), []secret.Secret{v.Secret}, time.Now()); err != nil {
		return &console.Problem{Saw: err.Error(), Do: "run the command with sudo", Err: err}
	}
	m.change.addMessage("Wrote the new secret of cluster %s to %s.", v.Cluster, m.secretPath())
	return nil
}

// renewSecretFile writes the secret of a finished rotation to cluster.secret, so that the host can
// still connect after losing its state directory. The service cannot do this itself, because it is
// not allowed to write to its configuration.
func (m *localMember) renewSecretFile(v invitation.Invitation) error {
	// Do not touch a secret file that the operator configured, because other clusters may use it
	// too.
	if !m.writtenByJoin("ClusterSecretFile") {
		return nil
	}
	configured, err := m.configuredSecrets()
	if err != nil || slices.Contains(configured, v.Secret) {
		return err
	}
	inForce, err := m.secrets()
	if err != nil || len(inForce) != 1 { // a pending rotation still needs the old secret
		return err
	}
	if r := rotationOf(&m.status); r == nil || !r.MachineWide || len(r.Awaited) > 0 {
		if err := m.checkSecretUnshared(); err != nil {
			return err
		}
	}
	return m.writeSecret(v)
}

const keepDataAdvice = "to keep the data of this host, run lateral invite here, and run the command that it prints on the other host"

// otherClusterProblem returns the error for a join that is refused because the host has a different
// cluster name or secret.
func (m *localMember) otherClusterProblem(v invitation.Invitation, k clusterRelation) error {
	p := &console.Problem{Saw: "this host has the name or secret of another cluster, " + cmp.Or(m.clusterName(), "in "+m.secretPath()),
		Why: "the invitation may come from a host that was reinstalled; nothing was changed",
		Do:  keepDataAdvice + "; lateral join --help says how to move this host instead"}
	if k == withOtherSecret {
		p.Saw = "this host belongs to cluster " + v.Cluster + ", but its secret differs from the invitation's"
		p.Do = keepDataAdvice + "; if the other hosts have changed their secret, add --force"
	}
	if m.isAlone() {
		p.Do = keepDataAdvice + "; to join anyway and move this host's keys to a backup directory, add --force"
	}
	return p
}

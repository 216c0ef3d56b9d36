// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"os"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/cluster/invitation"
	"lateral/secret"
)

// What join does on a host with another name, secret or role in its files than it asks for. Either of the two
// clusters may be the one with the data, so no message here advises discarding this host's keys.

// A clusterRelation is how the files of a host relate to an invitation.
type clusterRelation int

const (
	inNoCluster clusterRelation = iota
	inSameCluster
	withOtherSecret // and the same name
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

// isAlone reports whether the running node is all that is known of its cluster.
func (m *localMember) isAlone() bool {
	return m.status.Order != nil && len(m.status.Order.Hosts) <= 1 && len(peersOf(&m.status)) == 0
}

// isUnfounded reports whether a node waits for a cluster of which it has no data.
func isUnfounded(st *cache.Status) bool {
	waits := []string{cache.ObstacleFounding, cache.ObstacleUnadmitted, cache.ObstacleNoState, cache.ObstacleReinstalled}
	return slices.Contains(waits, obstacleOf(st)) && st.Order.View == 0
}

// hasNothingToLose reports whether the host has neither keys nor a place in a cluster that works.
func (m *localMember) hasNothingToLose(ctx context.Context) bool {
	switch {
	case m.endpoint.Lateral.Light && len(peersOf(&m.status)) == 0:
		return true
	case m.node != nil:
		return isUnfounded(&m.status) && m.keyCount() == 0
	}
	grant, _ := os.ReadFile(invitation.GrantFile(m.path)) // the first start spends it
	dir := m.defaultDataDir()
	isNew := len(grant) > 0 || (dir != "" && service.HasStayedAlone(dir, m.clusterName()))
	return isNew && m.storedKeyCount(ctx) == 0
}

// mayMove reports whether the host differs from what join asks for, and can start anew without a loss that the
// operator has not accepted. The keys of a reinstalled host count as the keys of a standalone one, which checkDirection protects.
func (c *joinCmd) mayMove(ctx context.Context, m *localMember, v invitation.Invitation, k clusterRelation) bool {
	if k != inSameCluster {
		return m.hasNothingToLose(ctx) || (m.isAlone() && (c.Force || m.keyCount() == 0 || obstacleOf(&m.status) == cache.ObstacleReinstalled))
	}
	l := m.endpoint.Lateral
	added, removed := c.roleChange(m)
	otherRole := len(added)+len(removed) > 0
	otherHosts := !slices.Equal(slices.Sorted(slices.Values(l.InvitedBy)), slices.Sorted(slices.Values(v.Addresses)))
	otherPort := c.MeshPort != 0 && c.MeshPort != l.TcpListenerPort && (m.writtenByJoin("TcpListenerPort") || !m.hasSetting("TcpListenerPort"))
	if otherRole && l.Light && m.writtenByJoin("Light") { // no list has it, so it need not leave
		return true
	}
	return m.writtenByJoin("InvitedBy") && (otherRole || otherHosts || otherPort) && m.hasNothingToLose(ctx)
}

// move replaces all that an earlier invite or join has written. The operator's own lines stay.
func (c *joinCmd) move(ctx context.Context, m *localMember, v invitation.Invitation) (answered bool, err error) {
	peers := m.peerSettings(v)
	_, removed := c.roleChange(m)
	keys := slices.Concat(invitationKeys, removed)
	l := m.endpoint.Lateral
	portOfInvitation := len(l.InvitedBy) > 0 && l.TcpListenerPort == invitation.Invitation{Addresses: l.InvitedBy}.Port()
	if m.writtenByJoin("TcpListenerPort") && (portOfInvitation || c.MeshPort != 0) {
		keys = append(keys, "TcpListenerPort")
	}
	for _, s := range c.role().Settings() { // it is written again, among the new lines
		keys = append(keys, s.Key)
	}
	if err := m.removeClusterSettings("", keys); err != nil {
		return false, err
	}
	m.reportRemovedRoles(removed)
	m.change.reset = true
	return c.join(ctx, m, v, peers)
}

// adoptSecret is for a host that has missed a change of its cluster's secret. It keeps its data.
func (c *joinCmd) adoptSecret(ctx context.Context, m *localMember, v invitation.Invitation) error {
	if l := m.endpoint.Lateral; l.ClusterSecret != "" {
		return &console.Problem{Saw: l.Where["ClusterSecret"].String() + " has the secret of this host", Do: "put the new one there, and restart the server"}
	}
	answering, _ := m.withoutOwnAddresses(v).Reach(ctx)
	if v.Keys(ctx, answering) <= 0 {
		return &console.Problem{Saw: "no host of the invitation answers and has keys", Why: "its secret may be that of a host that was set up again; nothing was changed",
			Do: keepDataAdvice}
	}
	return m.writeSecret(v)
}

// writeSecret needs no restart, because the server reloads the file.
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

// renewSecretFile writes the secret of a finished rotation to cluster.secret, so that the host can link after the loss
// of its state directory. The service cannot do so itself, since it may not write to its configuration.
func (m *localMember) renewSecretFile(v invitation.Invitation) error {
	if !m.writtenByJoin("ClusterSecretFile") { // a file of the operator may serve other clusters too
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
	return m.writeSecret(v)
}

const keepDataAdvice = "to keep the data of this host, run lateral invite here, and paste that line on the other host"

func (m *localMember) otherClusterProblem(v invitation.Invitation, k clusterRelation) error {
	p := &console.Problem{Saw: "this host has the name or secret of another cluster, " + cmp.Or(m.clusterName(), "in "+m.secretPath()),
		Why: "the invitation may come from a host that was set up again; nothing was changed",
		Do:  keepDataAdvice + "; lateral join --help says how to move this host instead"}
	if k == withOtherSecret {
		p.Saw = "this host is a part of cluster " + v.Cluster + ", but has another secret than the invitation"
		p.Do = keepDataAdvice + "; if the other hosts have changed their secret, add --force"
	}
	if m.isAlone() {
		p.Do = keepDataAdvice + "; to set its keys aside and join, add --force"
	}
	return p
}

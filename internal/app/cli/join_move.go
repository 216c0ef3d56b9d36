// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/app/console"
	"lateral/internal/cluster/invitation"
	"lateral/secret"
)

// What join does on a host whose files have another name or secret than the invitation. Either of the two
// clusters may be the one with the data, so no message here advises discarding this host's keys.

// A kinship is how the files of a host relate to an invitation.
type kinship int

const (
	inNoCluster kinship = iota
	inSameCluster
	withOtherSecret // and the same name
	inOtherCluster
)

func (m *member) kinshipWith(v invitation.Invitation) (kinship, error) {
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
func (m *member) isAlone() bool {
	return m.status.Order != nil && len(m.status.Order.Hosts) <= 1 && len(peersOf(&m.status)) == 0
}

// mayMove reports whether the host can give its cluster up without a loss that the operator has not accepted.
// The keys of a reinstalled host are those of a standalone one, which checkDirection protects.
func (c *joinCmd) mayMove(m *member) bool {
	return m.isAlone() && (c.Force || m.keys() == 0 || obstacleOf(&m.status) == cache.ObstacleReinstalled)
}

// move is join for a host that is the only one of another cluster.
func (c *joinCmd) move(ctx context.Context, s *console.Streams, m *member, v invitation.Invitation) (answered bool, err error) {
	if err := m.dropCluster(""); err != nil {
		return false, err
	}
	answered, err = c.join(ctx, s, m, v)
	if err != nil {
		return false, err
	}
	return answered, m.node.Reset(ctx, false)
}

// takeSecret is for a host that has missed a change of its cluster's secret. It keeps its data.
func (c *joinCmd) takeSecret(ctx context.Context, s *console.Streams, m *member, v invitation.Invitation) error {
	if l := m.endpoint.Lateral; l.ClusterSecret != "" {
		return &console.Problem{Saw: l.Where["ClusterSecret"].String() + " has the secret of this host", Do: "put the new one there, and restart the server"}
	}
	answering, _ := m.toOthers(v).Reach(ctx)
	if v.Keys(ctx, answering) <= 0 {
		return &console.Problem{Saw: "no host of the invitation answers and has keys", Why: "its secret may be that of a host that was set up again; nothing was changed",
			Do: keepData}
	}
	if err := secret.Replace(m.secretPath(), []secret.Secret{v.Secret}, time.Now()); err != nil {
		return &console.Problem{Saw: err.Error(), Do: "run the command with sudo", Err: err}
	}
	s.Err.Printf("Wrote the new secret of cluster %s to %s.\n", v.Cluster, m.secretPath())
	return nil
}

const keepData = "to keep the data of this host, run lateral invite here, and paste that line on the other host"

func (m *member) refusal(v invitation.Invitation, k kinship) error {
	p := &console.Problem{Saw: "this host has the name or secret of another cluster, " + cmp.Or(m.clusterName(), "in "+m.secretPath()),
		Why: "the invitation may come from a host that was set up again; nothing was changed",
		Do:  keepData + "; lateral join --help says how to move this host instead"}
	if k == withOtherSecret {
		p.Saw = "this host is a part of cluster " + v.Cluster + ", but has another secret than the invitation"
		p.Do = keepData + "; if the other hosts have changed their secret, add --force"
	}
	if m.isAlone() {
		p.Do = keepData + "; to set its keys aside and join, add --force"
	}
	return p
}

// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	"lateral/internal/cluster/beacon"
	"lateral/internal/cluster/secret"
)

// An authError reports a packet that failed authentication. Its fields hold what the sender claims,
// none of which is verified.
type authError struct {
	error
	ours    bool // the packet claims this cluster's name, or gives no name
	kind    Kind // 0 if the packet does not reveal its kind
	receive bool
	// the sender's listening address, to pass to Config.Hint; "" if there is none
	hint string
}

func (u authError) Unwrap() error { return u.error }

// errPlain rejects an unsealed packet when this node has a secret.
var errPlain = errors.New("it announces itself without the cluster's secret: copy cluster.secret to it")

// errTwin marks a packet that its sender sent both encrypted and unencrypted, and that arrived in
// the form that this node does not use. Such a packet is ignored.
var errTwin = errors.New("it is sent both sealed and plain")

const (
	sealedHead = 2 // length of the unsealed head: version and flags
	tagSize    = 4 // size of the cluster tag that precedes a sealed section
)

// unnamedCluster is the cluster of nodes without a ClusterName.
const unnamedCluster = "default"

// clusterTag returns a short hash of the cluster's name. It lets a node without the secret
// distinguish its own cluster from other clusters in the group.
func clusterTag(cluster string) []byte {
	sum := sha256.Sum256([]byte("lateral cluster " + cluster))
	return sum[:tagSize]
}

// encode returns the datagram of a packet, sealed if there is a secret.
func (d *Discoverer) encode(p Packet, jcs []byte) ([]byte, error) {
	if d.cfg.Ring == nil {
		return p.Append(nil, jcs)
	}
	plain, err := p.section(nil)
	if err != nil {
		return nil, err
	}
	flags := flagSealed | byte(p.Kind)<<kindShift | plain[1]&flagReceive
	if d.cfg.AllowPlain {
		flags |= flagTwin
	}
	buf := slices.Concat(jcs, clusterTag(p.Cluster), []byte{version, flags})
	return footer(d.cfg.Ring.Seal(buf, plain), len(jcs)+tagSize), nil
}

// plainTwin returns an unsealed copy of a packet, for members that do not have the secret yet.
func plainTwin(p Packet) ([]byte, error) {
	b, err := p.Append(nil, nil)
	if err != nil {
		return nil, err
	}
	b[1] |= flagTwin
	return b, nil
}

// decode reads a datagram, and authenticates it if there is a secret.
func (d *Discoverer) decode(from beacon.Source, b []byte) (p Packet, err error) {
	front, section, err := split(b)
	if err != nil {
		return p, err
	}
	var flags byte
	if len(section) >= sealedHead && section[0] == version {
		flags = section[1]
	}
	sealed, secured := flags&flagSealed != 0, d.cfg.Ring != nil
	switch {
	case flags&flagTwin != 0 && sealed != secured:
		return p, errTwin
	case !sealed && secured && !d.cfg.AllowPlain:
		// Reject the plain packet, but decode it to report what its sender claims.
		var claim Packet
		err = claim.decode(section)
		return p, authError{error: errPlain, ours: err == nil && claim.Cluster == d.cfg.Self.Cluster, kind: claim.Kind, receive: claim.Receive}
	case !sealed, !secured && len(section) < sealedHead+secret.Overhead:
		if err := p.decode(section); err != nil {
			return p, err
		}
		return p, d.admitPlain(from, p)
	case !secured:
		return p, d.unsealError(front, flags, fmt.Errorf("it has a cluster secret, fingerprint %s, and this host has none: copy its cluster.secret to this host",
			hex.EncodeToString(section[sealedHead:sealedHead+4])))
	}
	// The packet is encrypted and this node has a secret. A wrong timestamp or a different secret
	// may come from a misconfigured member, so those errors keep what the sender claims.
	plain, err := d.cfg.Ring.Open(section[sealedHead:], from.Interface)
	switch {
	case errors.Is(err, secret.ErrAge):
		u := d.unsealError(front, flags, err)
		u.hint = d.hintOf(from, section[sealedHead:])
		return p, u
	case errors.As(err, new(*secret.Other)):
		return p, d.unsealError(front, flags, err)
	case err != nil: // forged or replayed, so not from a real member
		return p, authError{error: err}
	}
	return p, p.decode(plain)
}

// admitPlain returns an error if Config.Admit keeps out the sender of an unsealed packet. The packets of
// other clusters pass, because the member table ignores them anyway.
func (d *Discoverer) admitPlain(from beacon.Source, p Packet) error {
	if d.cfg.Admit == nil || p.Cluster != d.cfg.Self.Cluster || p.ID == d.cfg.Self.ID {
		return nil
	}
	if err := d.cfg.Admit(from.Addr.Addr()); err != nil {
		return authError{error: err, ours: true, kind: p.Kind, receive: p.Receive}
	}
	return nil
}

// hintOf returns the listening address of the sender of an authentic packet whose timestamp is out
// of range. It returns "" if that sender should not be dialed.
func (d *Discoverer) hintOf(from beacon.Source, sealed []byte) string {
	if d.cfg.Hint == nil {
		return ""
	}
	var p Packet
	err := p.decode(d.cfg.Ring.OpenUndated(sealed))
	if err != nil || p.Cluster != d.cfg.Self.Cluster || p.Kind == Withdraw || !p.Receive {
		return ""
	}
	return net.JoinHostPort(cmp.Or(p.Advertise, from.Addr.Addr().Unmap().String()), strconv.Itoa(int(p.Port)))
}

// unsealError returns the error for a sealed packet that this node cannot accept, but that may come
// from a real member.
func (d *Discoverer) unsealError(front []byte, flags byte, why error) authError {
	kind := Kind(flags & flagsKind >> kindShift)
	return authError{error: why, ours: bytes.HasSuffix(front, clusterTag(d.cfg.Self.Cluster)), kind: kind, receive: flags&flagReceive != 0}
}

// refuse reports a packet that failed authentication.
func (d *Discoverer) refuse(from beacon.Source, u authError) {
	addr := from.Addr.Addr()
	// Clusters with different names may share a network on purpose, so another cluster's packets
	// are not reported. A node without a cluster name does report them, because it may have been
	// meant to join that cluster.
	neighbouring := u.kind != 0 && !u.ours && d.cfg.Self.Cluster != unnamedCluster
	if u.hint != "" {
		d.cfg.Hint(u.hint)
	} else if d.cfg.Refuse != nil && !neighbouring {
		d.cfg.Refuse(addr, u)
	}
	switch {
	case d.cfg.Rejected == nil || !u.ours || !u.receive:
	case u.kind == Withdraw:
		d.cfg.Rejected(addr, nil)
	default:
		d.cfg.Rejected(addr, u)
	}
}

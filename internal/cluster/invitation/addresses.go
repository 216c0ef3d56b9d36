// SPDX-License-Identifier: Apache-2.0

package invitation

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"sync"
	"time"

	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/sysinfo"
)

// maxOwnAddresses keeps the invitation short on a host with many addresses.
const maxOwnAddresses = 4

// hostOnly matches the interfaces of local containers and virtual machines, which other hosts
// cannot reach.
var hostOnly = regexp.MustCompile(`^(docker|br-|veth|virbr|cni|podman|lx[cd]br|flannel|cali|kube-)`)

// OwnAddresses returns the addresses at which other hosts are likely to reach port on this host,
// private addresses first. It returns IPv6 addresses only if there is no IPv4 address.
func OwnAddresses(interfaces []sysinfo.Interface, port int) []string {
	var list []netip.Addr
	for _, i := range interfaces {
		for _, p := range i.Addrs {
			if i.Up && !i.Loopback && !hostOnly.MatchString(i.Name) && p.Addr().IsGlobalUnicast() {
				list = append(list, p.Addr())
			}
		}
	}
	if slices.ContainsFunc(list, netip.Addr.Is4) {
		list = slices.DeleteFunc(list, netip.Addr.Is6)
	}
	rank := map[bool]int{true: 0, false: 1}
	slices.SortStableFunc(list, func(a, b netip.Addr) int { return cmp.Compare(rank[a.IsPrivate()], rank[b.IsPrivate()]) })
	var out []string
	for _, a := range list[:min(len(list), maxOwnAddresses)] {
		out = append(out, netip.AddrPortFrom(a, uint16(port)).String())
	}
	return out
}

// ErrRefused is wrapped by the error of Reach if a node answers, but does not share the secret.
var ErrRefused = errors.New("it does not accept the invitation")

// reachTimeout limits the time for connecting and for the TLS handshake.
const reachTimeout = 3 * time.Second

// Reach dials all addresses of the invitation, and returns the addresses at which a node proves
// that it has the secret. If there are none, the error says why.
func (v Invitation) Reach(ctx context.Context) (answering []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	ring := secret.NewRing(nil, v.Secret)
	errs := make([]error, len(v.Addresses))
	var dials sync.WaitGroup
	for i, address := range v.Addresses {
		dials.Go(func() { errs[i] = handshake(ctx, ring, address, func(net.Conn) {}) })
	}
	dials.Wait()
	for i, address := range v.Addresses {
		if errs[i] == nil {
			answering = append(answering, address)
		}
	}
	if len(answering) > 0 {
		return answering, nil
	}
	return nil, errors.Join(errs...)
}

// Keys asks the nodes at addresses, in order, how many keys they hold, and returns the first
// positive count. It returns 0 if all nodes that report a count are empty, and -1 if no node that
// holds data answers.
func (v Invitation) Keys(ctx context.Context, addresses []string) int64 {
	most := int64(-1)
	for _, address := range addresses {
		most = max(most, v.keysAt(ctx, address))
		if most > 0 {
			break
		}
	}
	return most
}

func (v Invitation) keysAt(ctx context.Context, address string) int64 {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	keys := int64(-1)
	handshake(ctx, secret.NewRing(nil, v.Secret), address, func(conn net.Conn) {
		conn.SetDeadline(time.Now().Add(reachTimeout))
		io.WriteString(conn, netconn.KeysQuestion)
		binary.Read(conn, binary.BigEndian, &keys)
	})
	return keys
}

func handshake(ctx context.Context, ring *secret.Ring, address string, use func(net.Conn)) error {
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer raw.Close()
	conn, err := ring.Client(ctx, raw)
	switch {
	case err == nil:
		use(conn)
		conn.Close()
		return nil
	// A timeout or broken connection is not a refusal. The other host may be restarting for its own
	// lateral join.
	case ctx.Err() != nil, netconn.Interrupted(err):
		return fmt.Errorf("%s: %w", address, err)
	}
	return fmt.Errorf("%s: %w: %w", address, ErrRefused, err)
}

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"lateral/internal/app/ccffiles"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/sysinfo"
)

// advertisedAddresses returns the check of AdvertiseHost, the address that peers are told to dial.
func advertisedAddresses(services []ccf.Service) doctor.Check {
	return doctor.Check{Name: "advertised", Run: func(ctx context.Context) (out []doctor.Finding) {
		ifs, err := sysinfo.Interfaces()
		if err != nil {
			return nil // the interfaces check reports this error
		}
		for _, a := range endpoints(services) {
			if a.Lateral.AdvertiseHost != "" {
				out = append(out, checkAdvertised(ctx, a, ifs))
			}
		}
		return out
	}}
}

// checkAdvertised warns if an endpoint's AdvertiseHost does not resolve, or resolves only to
// loopback addresses.
func checkAdvertised(ctx context.Context, a ccf.Auxiliary, ifs []sysinfo.Interface) doctor.Finding {
	name := a.Lateral.AdvertiseHost
	place := ccffiles.Position(a, "AdvertiseHost")
	addrs, err := sysinfo.SystemLookup(ctx, name)
	f := doctor.Finding{Severity: doctor.Warning, About: []string{name}, Saw: fmt.Sprintf("%s: peers are told to dial %s", place, name),
		Why: "they would dial a wrong address or themselves, so no link comes up",
		Do:  "correct it, or remove the line; peers then dial the source address of this host's packets"}
	if c := commentOut(a, "AdvertiseHost"); c != "" {
		f.Run = []string{c}
	}
	var texts []string
	own := false
	for _, addr := range addrs {
		texts = append(texts, addr.Unmap().String())
		own = own || slices.ContainsFunc(ifs, func(i sysinfo.Interface) bool { return !i.Loopback && i.Has(addr.Unmap()) })
	}
	listens, _ := netip.ParseAddr(a.Lateral.TcpListenerHost)
	switch {
	case err != nil:
		f.Saw += ", which does not resolve on this host"
	// A listener on loopback means that the whole cluster runs on this machine, so any address is
	// accepted.
	case own, listens.IsLoopback():
		return doctor.Finding{About: f.About, Saw: f.Saw + ", an address of this host"}
	case !slices.ContainsFunc(addrs, func(a netip.Addr) bool { return !a.IsLoopback() }):
		f.Saw += ", which is loopback (" + strings.Join(texts, ", ") + ")"
	default:
		// An address of another machine is not a warning, because it is correct behind NAT.
		return doctor.Finding{About: f.About, Saw: f.Saw + " (" + strings.Join(texts, ", ") + "), which this machine does not have: correct only behind NAT"}
	}
	return f
}

// peersMoved returns the check for host names in TcpServers whose address has changed. A service
// resolves a name only when it dials, so an existing link stays connected to the old address.
func peersMoved(running []cache.Status, services []ccf.Service, lookup sysinfo.Lookup) doctor.Check {
	return doctor.Check{Name: "peer-address-changed", Run: func(ctx context.Context) (out []doctor.Finding) {
		fine := 0
		for _, st := range running {
			for _, v := range services {
				if v.Name != st.Service {
					continue
				}
				for _, a := range ccffiles.Endpoints(v.Config) {
					for _, p := range a.Lateral.TcpServers {
						f := peerMoved(ctx, st, a, p, lookup)
						if f == nil {
							continue
						}
						if f.Severity == doctor.Ok {
							fine++
							continue
						}
						out = append(out, *f)
					}
				}
			}
		}
		if len(out) == 0 && fine > 0 {
			out = append(out, doctor.Finding{Saw: fmt.Sprintf("%d peers are linked at the addresses of their names", fine)})
		}
		return out
	}}
}

// peerMoved compares the current addresses of a peer's name with the remote address of its link. It
// returns nil if there is no link, if the name does not resolve, or if the peer is configured by IP
// address.
func peerMoved(ctx context.Context, st cache.Status, a ccf.Auxiliary, peer string, lookup sysinfo.Lookup) *doctor.Finding {
	name, _, err := net.SplitHostPort(peer)
	if _, number := netip.ParseAddr(name); err != nil || number == nil {
		return nil
	}
	addrs, err := lookup(ctx, name)
	if err != nil || len(addrs) == 0 {
		return nil // the peer-names check reports this error
	}
	in := linkAddressOf(st, a.Name, peer)
	if !in.IsValid() {
		return nil
	}
	f := &doctor.Finding{About: []string{name}}
	if slices.Contains(addrs, in) {
		return f
	}
	var now []string
	for _, x := range addrs {
		now = append(now, x.String())
	}
	f.Severity = doctor.Warning
	f.Saw = fmt.Sprintf("the name %s resolves to %s, and the link of %s with the peer of that name is with %s (%s)", name, strings.Join(now, ", "), st.Service, in, ccffiles.Position(a, "TcpServers"))
	f.Why = "names are resolved only when dialling: the new address is not dialled while this link is up"
	f.Do = fmt.Sprintf("if the peer has moved, stop its old process at %s, or restart %s; otherwise correct the name, in DNS or in %s", in, st.Service, sysinfo.HostsFile)
	return f
}

// linkAddressOf returns the remote address of the link to a configured peer, or the zero Addr if
// there is no link.
func linkAddressOf(st cache.Status, endpoint, peer string) netip.Addr {
	for _, e := range st.Endpoints {
		if e.Endpoint != endpoint {
			continue
		}
		for _, m := range e.Members {
			if m.ID == "" || m.Addr != peer && !slices.Contains(m.Also, peer) {
				continue
			}
			for _, l := range e.Links {
				if at, err := netip.ParseAddrPort(l.Remote); err == nil && l.PeerID == m.ID {
					return at.Addr().Unmap()
				}
			}
		}
	}
	return netip.Addr{}
}

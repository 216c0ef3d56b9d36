// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"net/netip"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/app/ccffiles"
	"lateral/internal/app/cli/preflight"
	"lateral/internal/ops/doctor"
)

// services returns those to check: the named ones, else those that run or should run, else those that would.
func (c *Cmd) services(running []cache.Status) (list []preflight.Service, unseen []doctor.Finding, err error) {
	finder := preflight.Finder{Parse: c.Parse, Properties: c.Properties, Locator: c.Locator}
	if len(c.Config) > 0 {
		list, err = finder.Named(c.Config)
		return list, nil, err
	}
	if len(running) == 0 {
		return finder.Default(), nil, nil
	}
	sets, unseen := runningFiles(running)
	for i := range running {
		st := &running[i]
		set := slices.IndexFunc(sets, func(s ccffiles.Set) bool { return s.Service == st.Service })
		if set >= 0 {
			list = append(list, finder.Running(st, sets[set].Files))
		} else if len(st.Files) == 0 {
			list = append(list, finder.Running(st, nil))
		}
	}
	return append(list, finder.Stopped(list)...), unseen, nil
}

// startFindings makes findings of the doctor of those about the start of a service.
func startFindings(list []ccf.Finding) (out []doctor.Finding) {
	for _, f := range list {
		if f.Severity != ccf.Note {
			out = append(out, fileFinding(f, nil))
		}
	}
	return out
}

// addListeners adds the TCP ports for clients.
func addListeners(o *doctor.Options, v preflight.Service) {
	for _, l := range v.Listeners {
		if l.Port != 0 {
			addr, _ := netip.ParseAddr(l.Host) // zero: all addresses
			o.Ports = append(o.Ports, doctor.Port{Addr: addr, Port: uint16(l.Port), At: l.At, Service: v.Name, ForClients: true})
		}
	}
}

// endpoints returns those of all services.
func endpoints(services []ccf.Service) (all []ccf.Auxiliary) {
	for _, v := range services {
		all = append(all, ccffiles.Endpoints(v.Config)...)
	}
	return all
}

func allStandalone(services []ccf.Service) bool {
	return !slices.ContainsFunc(endpoints(services), func(a ccf.Auxiliary) bool { return !a.Lateral.Standalone })
}

// concernsJava reports whether a Java node was found, or may use the files: only those that name its classes.
func concernsJava(running []cache.Status, services []ccf.Service) bool {
	for _, v := range services {
		for _, a := range v.Config.Auxiliaries {
			if a.Lateral != nil && !builtIn(v.Config, a) {
				return true
			}
		}
	}
	return len(knownJava(running)) > 0
}

// builtIn reports whether no file declares an endpoint.
func builtIn(c *ccf.Config, a ccf.Auxiliary) bool {
	return !slices.ContainsFunc(c.Effective(), func(s ccf.Setting) bool { return s.Key == "jcs.auxiliary."+a.Name })
}

// linksByAddress reports whether an endpoint needs no multicast: it has the addresses of an invitation, or
// is the one that they lead to. That one has no key of its own, but the comment that lateral invite writes.
func linksByAddress(a ccf.Auxiliary) bool {
	if len(a.Lateral.InvitedBy) > 0 {
		return true
	}
	at := a.Lateral.Where["ClusterName"]
	above, _ := lineAt(ccf.Pos{File: at.File, Line: at.Line - 1})
	return strings.Contains(above, "lateral invite")
}

func needMulticast(services []preflight.Service) bool {
	needs := func(a ccf.Auxiliary) bool { return a.Lateral != nil && !a.Lateral.Standalone && !linksByAddress(a) }
	return slices.ContainsFunc(services, func(v preflight.Service) bool { return slices.ContainsFunc(v.Config.Auxiliaries, needs) })
}

func hasLinks(running []cache.Status, service string) bool {
	linked := func(e cache.EndpointStatus) bool { return len(e.Links) > 0 }
	return slices.ContainsFunc(running, func(st cache.Status) bool { return st.Service == service && slices.ContainsFunc(st.Endpoints, linked) })
}

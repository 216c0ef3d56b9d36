// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"net/netip"
	"slices"
	"strings"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/cli/preflight"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/inspect"
	"lateral/internal/redis/setting"
)

// services returns the services to check. These are the services of --config if it is given.
// Otherwise they are the running services plus the enabled but stopped units or, if nothing is
// running, the services that would start here. The second result has a finding for each running
// service whose files could not be located.
func (c *Cmd) services(answers []inspect.Answer) (list []preflight.Service, unseen []doctor.Finding, err error) {
	finder := preflight.Finder{Parse: c.Parse, Properties: c.Properties, Locator: c.Locator}
	if len(c.Config) > 0 {
		list, err = finder.Named(c.Config)
		return list, nil, err
	}
	if len(answers) == 0 {
		return finder.Default(), nil, nil
	}
	running := inspect.Statuses(answers)
	if len(running) == 0 { // The services hang, so their flags are unknown. The default ports may be another program's.
		return nil, nil, nil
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

// startFindings converts preflight findings about a service's start to doctor findings, and drops
// the notes.
func startFindings(list []ccf.Finding) (out []doctor.Finding) {
	for _, f := range list {
		if f.Severity != ccf.Note {
			out = append(out, fileFinding(f, nil))
		}
	}
	return out
}

// addListeners adds a service's TCP client ports to the ports to check.
func addListeners(o *doctor.Options, v preflight.Service) {
	for _, l := range v.Listeners {
		if l.Port != 0 {
			addr, _ := netip.ParseAddr(l.Host) // zero: all addresses
			o.Ports = append(o.Ports, doctor.Port{Addr: addr, Port: uint16(l.Port), At: l.At, Service: v.Name, ForClients: true,
				Announced: setting.OffersFailover(v.Settings) && l.API != preflight.HTTP && l.API != preflight.Metrics})
		}
	}
}

// endpoints returns the endpoints of all services.
func endpoints(services []ccf.Service) (all []ccf.Auxiliary) {
	for _, v := range services {
		all = append(all, ccffiles.Endpoints(v.Config)...)
	}
	return all
}

func allStandalone(services []ccf.Service) bool {
	return !slices.ContainsFunc(endpoints(services), func(a ccf.Auxiliary) bool { return !a.Lateral.Standalone })
}

// concernsJava reports whether Java nodes may be involved: a running service has found one, or a
// file declares an endpoint with JCS's class names, and so could be shared with a Java node.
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

// builtIn reports whether an endpoint is implicit, that is, not declared in any file.
func builtIn(c *ccf.Config, a ccf.Auxiliary) bool {
	return !slices.ContainsFunc(c.Effective(), func(s ccf.Setting) bool { return s.Key == "jcs.auxiliary."+a.Name })
}

// linksByAddress reports whether an endpoint finds its peers without multicast. That is true if it
// has the addresses from an invitation, or if it issued the first invitation. The inviting host has
// no key that shows this, so it is recognized by the comment that lateral invite writes.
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

// SPDX-License-Identifier: Apache-2.0

// Package doctor implements the command lateral doctor. The generic host checks are in
// internal/ops/doctor. This package derives their input from the configuration files and the
// running services, and adds the checks that need to query services or discover peers.
//
// Suggested reading order:
//
//   - doctor.go: the command, which assembles all checks.
//   - services.go: which services are checked.
//   - verdict.go: how the verdict of the running services becomes findings.
//   - neighbours.go: discovery of other hosts by multicast.
//   - edit.go: the sed commands that findings offer as fixes.
package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
	"lateral/internal/ops/sysinfo"
)

// Cmd is the command lateral doctor. Its fields are the flags.
type Cmd struct {
	Config  []string      `placeholder:"FILE" sep:"none" help:"A cache.ccf or a directory; files of one directory are one service. Default: the running services and those of the package, else what lateral run would use."`
	Timeout time.Duration `default:"3s" help:"Timeout for the checks, which run concurrently. It is raised if --listen needs longer."`
	Listen  time.Duration `default:"1500ms" help:"How long to listen for peers if no running node knows them. They announce themselves every 10 s."`
	Cluster bool          `help:"Test multicast and TCP between all nodes, through a running one."`
	JSON    bool          `name:"json" help:"Print JSON."`
	ccffiles.Properties
	inspect.Locator

	Parse preflight.Parser `kong:"-"`
}

// dialTimeout is the time allowed for connecting to discovered peers, in addition to --listen.
const dialTimeout = 1500 * time.Millisecond

func (*Cmd) Help() string {
	return `Checks what a cluster needs from this host: interfaces, multicast routes and
delivery, reachability of peers, ports, packet filter, name resolution, file
limits, disk space, the state directory, disk and remote tiers, the cluster secret,
Java nodes, the SQL witness and the configuration. It changes nothing and uses only
the configured interfaces. Of a packaged service it also checks the flags file, and
what the user lateral may read and write. It also lists the problems that the running
services report.

Each finding has an observation, its consequence ("why:") and a remedy: "run:" is
a command that fixes it now, "do:" has manual steps and how to make the fix
permanent. Findings that only follow from another are hidden.

With --cluster all nodes test each other, which takes a few seconds. Tables show
multicast, TCP, maximum packet size and clock offset for each pair and direction.

Most checks work without root; the others say so.
Exit status: 0 no problems, 1 warnings, 2 failures.

Examples:

  lateral doctor
  lateral doctor --config /opt/open-xchange/etc/groupware --config /opt/open-xchange/etc/admindaemon
  lateral doctor --cluster
  lateral doctor --json | jq -r '.findings[] | select(.severity != "ok" and .because == null) | .run[]?'`
}

func (c *Cmd) Run(ctx context.Context, s *console.Streams) error {
	if c.Cluster {
		return c.survey(ctx, s)
	}
	answers := c.ask(ctx)
	running := inspect.Statuses(answers)
	list, unseen, err := c.services(answers)
	if err != nil {
		return err
	}
	services := preflight.Configs(list)
	// First collect what the configuration requires of this host: ports, peers, multicast groups
	// and directories.
	o := doctor.Options{Timeout: max(c.Timeout, c.Listen+dialTimeout), Config: unseen,
		Standalone: allStandalone(services), NoJava: !concernsJava(running, services),
		Verdict: findingsOf(verdictOf(ctx, answers), running, services)}
	for _, f := range ccf.CheckHost(services...) {
		if f.Severity != ccf.Note {
			o.Config = append(o.Config, fileFinding(f, services))
		}
	}
	for _, v := range list {
		o.Config = append(o.Config, startFindings(v.Flags)...)
		o.Config = append(o.Config, startFindings(v.Resources)...)
		addListeners(&o, v)
		for _, a := range ccffiles.LinkingEndpoints(v.Config) {
			addAuxiliary(&o, v.Name, a, running)
		}
	}
	for _, st := range running {
		o.OwnPIDs = append(o.OwnPIDs, st.PID)
	}
	// A service that hangs still holds its ports, and must not be taken for another program.
	for _, a := range answers {
		if a.Err == nil {
			continue
		}
		if pid, _ := sysinfo.ProbeUnixSocket(a.Client.Socket); pid > 0 {
			o.OwnPIDs = append(o.OwnPIDs, pid)
		}
	}
	if len(o.Groups) > 0 && wantMembers(services) {
		o.Neighbours = findNeighbours(running, services, c.Listen)
	}
	dir, err := filepath.Abs(c.Dir())
	if err != nil {
		return err
	}
	o.WritableDirs = append(o.WritableDirs, doctor.WritableDir{Path: dir, For: "sockets of services", Need: 1 << 20})
	// Then add this package's own checks. Some of them need a running service.
	o.Checks = append(o.Checks, advertisedAddresses(services), security(running, list), diskTier(list),
		remoteTier(services), persistence(running, list...))
	if len(answers) == 0 && len(c.Config) == 0 {
		o.Checks = append(o.Checks, noService(c.NoService(web.SystemDir), list))
	}
	if len(running) > 0 {
		o.Checks = append(o.Checks, memory(running, sysinfo.RAM()))
		o.Checks = append(o.Checks, clocks(running), regionSettingsMatch(running), peersMoved(running, services, sysinfo.SystemLookup))
		o.Last = append(o.Last, links(running), c.sqlWitness(running))
	}
	if len(o.Groups) > 0 {
		o.Checks = append(o.Checks, javaNodes(running, services).Checks()...)
	}
	r := doctor.Run(ctx, o)
	r.Nouns = health.NounsOf(running...)
	if c.JSON {
		err = s.Out.JSON(r)
	} else {
		err = r.Write(s.Out, s.Out.Colours)
	}
	return cmp.Or(err, console.Exit(r.ExitCode))
}

// survey implements --cluster: it asks each local service to have all nodes of its cluster test
// their connectivity to each other.
func (c *Cmd) survey(parent context.Context, s *console.Streams) error {
	cs, err := c.Services("")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(parent, inspect.MembersTimeout)
	defer cancel()
	found := make([][]cache.Survey, len(cs))
	errs := make([]error, len(cs))
	var all sync.WaitGroup
	for i, client := range cs {
		all.Go(func() {
			defer client.Close()
			found[i], errs[i] = client.Survey(ctx)
		})
	}
	all.Wait()
	surveys := slices.Concat(found...)
	if err := errors.Join(errs...); err != nil && len(surveys) == 0 {
		return err
	}
	r := doctor.Cluster(surveys)
	// Multicast failures do not matter to hosts that find each other by address.
	if list, _, _ := c.services(c.ask(parent)); len(list) > 0 && !needMulticast(list) {
		r = r.WithoutMulticast()
	}
	if c.JSON {
		err = s.Out.JSON(r)
	} else {
		err = errors.Join(doctor.WriteTable(s.Out, r.Surveys), r.Write(s.Out, s.Out.Colours))
	}
	return cmp.Or(err, console.Exit(r.ExitCode))
}

// ask requests the status of each local service.
func (c *Cmd) ask(ctx context.Context) []inspect.Answer {
	cs, err := c.Services("")
	if err != nil {
		return nil // it is not a fault if no service is running
	}
	return inspect.Ask(ctx, cs)
}

// fileFinding converts a finding about a ccf file to a doctor finding, and attaches a command that
// fixes the file if there is one.
func fileFinding(f ccf.Finding, services []ccf.Service) doctor.Finding {
	d := doctor.Finding{Severity: doctor.Warning, Saw: ccf.Pos{File: f.File, Line: f.Line}.String() + ": ", Why: f.Why, Do: f.Do}
	if f.Key != "" {
		d.Saw += f.Key + ": "
	}
	d.Saw += f.Saw
	if f.Severity == ccf.Error {
		d.Severity = doctor.Failure
	}
	for _, v := range services {
		// A region whose IsLateral differs between services is fixed by inverting the attribute.
		for _, r := range v.Config.Regions {
			if f.Key == "jcs.region."+r.Name && r.Where == (ccf.Pos{File: f.File, Line: f.Line}) && f.Code == ccf.CodeLateralDiffers {
				if c := setBelow(f.Key, r.Where, "elementattributes.IsLateral", fmt.Sprint(!r.Attr.Lateral)); c != "" {
					d.Run = []string{c}
				}
			}
		}
		// A warning about TcpServers on an endpoint that also uses multicast is fixed by commenting
		// the line out.
		for _, a := range v.Config.Auxiliaries {
			if a.Lateral == nil || !a.Lateral.UdpDiscoveryEnabled || len(a.Lateral.TcpServers) == 0 {
				continue
			}
			if p, ok := a.Lateral.Where["TcpServers"]; ok && p.File == f.File && p.Line == f.Line && f.Severity == ccf.Warning {
				if c := commentOut(a, "TcpServers"); c != "" {
					d.Run = []string{c}
				}
			}
		}
	}
	return d
}

// addAuxiliary adds to o what an endpoint needs from the host: reachable peers, a multicast group,
// and a listening port.
func addAuxiliary(o *doctor.Options, service string, a ccf.Auxiliary, running []cache.Status) {
	l := a.Lateral
	runs := slices.ContainsFunc(running, func(st cache.Status) bool { return st.Service == service })
	lists := [][]string{l.TcpServers, l.DnsPeers}
	// The addresses from the invitation are needed only to establish the first link, so check them
	// only while there is none.
	if !hasLinks(running, service) {
		lists = append(lists, l.InvitedBy)
	}
	for i, list := range lists {
		for _, p := range list {
			name, port, err := net.SplitHostPort(p)
			n, errPort := strconv.ParseUint(port, 10, 16)
			if err != nil || errPort != nil {
				continue // an SRV record name, which has no port
			}
			at := ccffiles.Position(a, []string{"TcpServers", "DnsPeers", "InvitedBy"}[i])
			o.Peers = append(o.Peers, doctor.Peer{Host: name, Port: uint16(n), At: at.String(), Service: service})
		}
	}
	if l.UdpDiscoveryEnabled && !linksByAddress(a) {
		o.Groups = append(o.Groups, doctor.Group{Addr: netip.AddrPortFrom(l.UdpDiscoveryAddr, uint16(l.UdpDiscoveryPort)),
			Interfaces: l.Interface, At: ccffiles.Position(a, "UdpDiscoveryAddr").String(), Service: service, Cluster: l.ClusterName, TTL: l.UdpTTL, Running: runs,
			Set: func(key, value string) string { return setValue(a, key, value) }})
		if l.Receive {
			o.Groups[len(o.Groups)-1].TCPPort = uint16(l.TcpListenerPort)
		}
	}
	if l.Receive {
		addr, _ := netip.ParseAddr(l.TcpListenerHost) // zero: all addresses
		o.Ports = append(o.Ports, doctor.Port{Addr: addr, Port: uint16(l.TcpListenerPort),
			At: ccffiles.Position(a, "TcpListenerPort").String(), Service: service, RemoveAddrCommand: commentOut(a, "TcpListenerHost")})
		if ports := l.ReconnectPorts; ports.Len() > 0 {
			o.ReconnectPorts = append(o.ReconnectPorts, doctor.Port{Addr: addr, Port: uint16(ports.First), Last: uint16(ports.Last),
				At: ccffiles.Position(a, "ReconnectPorts").String(), Service: service})
		}
	}
}

// runningFiles returns the absolute paths of each running service's files. If a service was started
// with relative paths and its working directory is not accessible, its files cannot be checked. The
// second result then has a warning about it.
func runningFiles(running []cache.Status) (out []ccffiles.Set, unseen []doctor.Finding) {
	for _, st := range running {
		files := slices.Clone(st.Files)
		for i, f := range files {
			if filepath.IsAbs(f) {
				continue
			}
			dir, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", st.PID))
			if err != nil {
				unseen = append(unseen, doctor.Finding{Severity: doctor.Warning,
					Saw: fmt.Sprintf("service %s was given %s, relative to a working directory that is not accessible (%v)", st.Service, strings.Join(st.Files, ", "), err),
					Why: "its configuration is not checked against this host",
					Do:  "lateral doctor --config FILE, with an absolute path; or start the service with absolute paths"})
				files = nil
				break
			}
			files[i] = filepath.Join(dir, f)
		}
		if len(files) > 0 {
			out = append(out, ccffiles.Set{Service: st.Service, Files: files})
		}
	}
	return out, unseen
}

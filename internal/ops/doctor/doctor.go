// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"lateral/internal/ops/health"
)

// DefaultTimeout is the default time limit of each check. It is long enough to hear a neighbour
// that announces itself every second or two, and short enough for interactive use.
const DefaultTimeout = 3 * time.Second

// A Check examines one aspect of the host and returns its findings.
type Check struct {
	Name string // the check's name in the report, such as "multicast-route"
	// DependsOn lists earlier checks whose problems can cause this check's. A finding of this check
	// is hidden if a listed check has a finding about the same subject that is at least as severe.
	DependsOn []string
	// Run performs the check, concurrently with the other checks. It must return soon after ctx is
	// done. It need not set Finding.Check.
	Run func(ctx context.Context) []Finding
}

// A Group is a multicast discovery group, as one service configures it.
type Group struct {
	Addr netip.AddrPort // 224.0.0.1:6780
	// Interfaces lists interface names, where "*" stands for all interfaces that can multicast. If
	// it is empty, the kernel's route selects the interface.
	Interfaces []string
	At         string // where it is configured: "groupware/cache.ccf:212"
	Service    string
	Cluster    string // the cluster's name
	TCPPort    uint16 // the endpoint's listener; 0 if it has none
	// Set returns the shell command that changes an attribute in this group's configuration. Set is
	// nil, or returns "", if there is no such command.
	Set func(key, value string) string
	// TTL is the multicast TTL, which is one more than the number of routers that a packet may
	// cross. 0 means 1.
	TTL     int
	Running bool // a running service uses the group
}

// A Port is a TCP port that a service is configured to listen on.
type Port struct {
	Addr              netip.Addr // zero or unspecified: all addresses
	Port              uint16
	At                string // the location in the configuration
	Service           string
	RemoveAddrCommand string // command that removes Addr from the configuration; "" if there is none

	// ForClients marks a port for clients. Peers do not connect to it, and systemd may hold it for
	// socket activation.
	ForClients bool
	// Announced marks a port for clients to which Sentinel or Cluster clients on other hosts are sent.
	Announced bool
	// Last is the last port of a range that begins at Port. It is 0 for a single port.
	Last uint16
}

// A Neighbour is another node whose announcement was received.
type Neighbour struct {
	Name      string         // display name: "oxgw02 groupware"
	Addr      netip.AddrPort // the address that it advertises for connections
	Group     string         // the group it was heard in, "224.0.0.1:6780"; may be empty
	ThisHost  bool           // it runs on this host
	HeardFrom netip.Addr     // source of its packet; zero if unknown
	// Unheard is set for a linked peer whose announcements have stopped arriving.
	Unheard bool

	// The following fields are set for a sender that this host does not accept as a member.
	Cluster string // the name of the different cluster that the sender announces
	Join    string // the command that makes this host join that cluster; may be empty
	Refused string // why the sender's announcements are rejected
	Fix     string // the remedy for Refused; may be empty
}

// isMember reports whether n belongs to this host's cluster and its announcements arrive and are accepted.
func (n Neighbour) isMember() bool { return n.Cluster == "" && n.Refused == "" && !n.Unheard }

// Options select what Run checks. The zero value checks only the host itself.
type Options struct {
	Groups []Group
	Ports  []Port
	// ReconnectPorts are the ranges that are offered to Java nodes. They are opened only when needed.
	ReconnectPorts []Port
	// OwnPIDs are the processes of the running services, which are allowed to hold the ports.
	OwnPIDs []int
	// Neighbours listens for announcements and returns the nodes that it heard, at the latest when
	// ctx is done. If it is nil, the neighbours check is skipped.
	Neighbours func(ctx context.Context) ([]Neighbour, error)
	// Peers are the members listed in the configuration. They are resolved and dialled.
	Peers []Peer
	// WritableDirs are the directories that services write to.
	WritableDirs []WritableDir
	// Config holds findings from other packages, such as those about the ccf files. They are
	// reported under the check "config".
	Config []Finding
	// Checks are additional checks, which are reported before "neighbours". They may depend on the
	// built-in checks that precede them. "neighbours" depends on the check named "security", if
	// there is one.
	Checks []Check
	// Last are additional checks that are reported after "peers", because an unreachable peer may
	// explain their findings.
	Last []Check
	// Verdict holds the problems that the running services report. Each is listed under its Check.
	Verdict []Finding
	// Standalone skips the interfaces check. Set it if no service links with other services.
	Standalone bool
	// NoJava skips the hostname check, which matters only for Java nodes.
	NoJava bool
	// Timeout is the time limit of each check. 0 means DefaultTimeout.
	Timeout time.Duration
}

// Run runs all checks concurrently and returns their report. A check that has not finished a
// quarter of a second after o.Timeout is reported as a warning. Run does not wait for that check's
// goroutine, which exits when the check returns.
func Run(ctx context.Context, o Options) Report {
	limit := o.Timeout
	if limit <= 0 {
		limit = DefaultTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return runAll(ctx, buildChecks(o, realMachine(ctx)), o.Verdict...)
}

// runAll runs the checks concurrently, and reports their findings in the order of checks.
func runAll(ctx context.Context, checks []Check, verdict ...Finding) Report {
	results := make([]chan []Finding, len(checks))
	for i, c := range checks {
		results[i] = make(chan []Finding, 1)
		go func() { results[i] <- c.Run(ctx) }()
	}
	var all []Finding
	for i, c := range checks {
		all = append(all, withVerdict(c.Name, awaitFindings(ctx, results[i]), verdict)...)
	}
	r := newReport(checks, all)
	// If no other host was heard, all other findings describe only this host, so say that first.
	if i := slices.IndexFunc(all, func(f Finding) bool { return f.Code == health.NoOtherHost && f.Because == "" }); i > 0 {
		r.Findings = slices.Concat(all[i:i+1], all[:i], all[i+1:])
	}
	return r
}

// deadlineGrace is the extra time that a check gets after the deadline to return its partial
// results.
const deadlineGrace = 250 * time.Millisecond

// awaitFindings waits for a check's findings. If they do not arrive within deadlineGrace after ctx
// is done, it returns a warning about the timeout instead.
func awaitFindings(ctx context.Context, result <-chan []Finding) []Finding {
	select {
	case f := <-result:
		return f
	case <-ctx.Done():
	}
	late := time.NewTimer(deadlineGrace)
	defer late.Stop()
	select {
	case f := <-result:
		return f
	case <-late.C:
		return []Finding{{
			Severity: Warning,
			Saw:      fmt.Sprintf("the check did not finish in time (%v)", context.Cause(ctx)),
			Why:      "so its result is unknown",
			Do:       "try again; if it persists, the resolver or a service is not answering",
		}}
	}
}

// buildChecks returns the checks that o calls for, in report order. A check must come after the
// checks that it depends on.
func buildChecks(o Options, m machine) []Check {
	s := &hostChecker{Options: o, machine: m, heard: &heardNeighbours{done: make(chan struct{})}}
	var checks []Check
	if !o.Standalone {
		checks = append(checks, Check{Name: "interfaces", Run: s.checkInterfaces})
	}
	if len(o.Groups) > 0 {
		checks = append(checks,
			Check{Name: "multicast-route", DependsOn: []string{"interfaces"}, Run: s.checkRoutes},
			Check{Name: "multicast-loop", DependsOn: []string{"interfaces", "multicast-route"}, Run: s.checkMulticastLoops},
			Check{Name: "interfaces-alike", DependsOn: []string{"interfaces", "multicast-route"}, Run: s.checkSharedInterfaces},
			Check{Name: "rp-filter", DependsOn: []string{"interfaces"}, Run: s.checkRPFilter},
			Check{Name: "memberships", DependsOn: []string{"interfaces", "multicast-route"}, Run: s.checkMemberships},
			Check{Name: "snooping", DependsOn: []string{"interfaces"}, Run: s.checkSnooping})
	}
	if len(o.Ports) > 0 {
		checks = append(checks, Check{Name: "listener-ports", Run: s.checkPorts})
	}
	if slices.ContainsFunc(o.Ports, func(p Port) bool { return !p.ForClients || p.Announced }) {
		checks = append(checks, Check{Name: "packet-filter", Run: s.checkPacketFilter})
	}
	if len(o.Groups) > 0 {
		checks = append(checks, Check{Name: "udp-port", Run: s.checkUDPPorts})
	}
	checks = append(checks, o.Checks...)
	if o.Neighbours != nil {
		checks = append(checks, Check{Name: "neighbours", DependsOn: []string{"multicast-route", "multicast-loop", "udp-port", "rp-filter", "security"}, Run: s.checkNeighbours})
	} else {
		// Nothing will be heard, so the peers check must not wait for neighbours.
		close(s.heard.done)
	}
	if len(o.Peers) > 0 {
		checks = append(checks, Check{Name: "peer-names", Run: s.checkPeerNames})
	}
	if o.Neighbours != nil || len(o.Peers) > 0 {
		checks = append(checks, Check{Name: "peers", DependsOn: []string{"interfaces", "peer-names"}, Run: s.checkPeers})
	}
	checks = append(checks, o.Last...)
	// The verdict's problems are listed even if this host has nothing else to examine for their check.
	for _, f := range o.Verdict {
		if !slices.ContainsFunc(checks, func(c Check) bool { return c.Name == f.Check }) {
			checks = append(checks, Check{Name: f.Check, Run: func(context.Context) []Finding { return nil }})
		}
	}
	if !o.NoJava {
		checks = append(checks, Check{Name: "hostname", DependsOn: []string{"interfaces"}, Run: s.checkHostname})
	}
	checks = append(checks, Check{Name: "file-limit", Run: s.checkFileLimits})
	if len(o.WritableDirs) > 0 {
		checks = append(checks, Check{Name: "disk-space", Run: s.checkDiskSpace})
	}
	if len(o.Config) > 0 {
		checks = append(checks, Check{Name: "config", Run: func(context.Context) []Finding { return o.Config }})
	}
	return checks
}

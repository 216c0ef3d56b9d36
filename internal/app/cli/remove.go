// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/rotation"
	"lateral/internal/db/membership"
	"lateral/internal/ops/inspect"
)

type removeCmd struct {
	Host       string        `arg:"" help:"The host's name, address or ID, as lateral status shows it."`
	KeepSecret bool          `help:"Only remove the host from the list of hosts. It can then rejoin by itself, and stored invitations stay valid."`
	Wait       time.Duration `default:"30s" placeholder:"DUR" help:"How long to wait until all hosts have the new secret; default ${default}."`
	confirmation
	inspect.Selector
}

func (*removeCmd) Help() string {
	return `Removes a host from the cluster, and locks it out. Run it on any other host that is
ready. The removed host is no longer reported as missing, and has no vote. The command
then replaces the secret of all services, as lateral rotate does, without sending it
to the removed host. All earlier invitations become invalid.

If the secret cannot be replaced safely, as with a Kubernetes Secret, a stopped light
host or after a takeover, the command changes nothing. With --keep-secret, the removed
host serves no Redis clients until someone runs lateral join --again there, and stays
a member of the cache regions.

At a prompt, the command asks before it removes a running host. To retire a
running host, use lateral leave on that host. To remove keys, use lateral rm.

Exit status: 0 removed; 1 not confirmed, or the old secret is still valid; 2 refused.

Examples:

  lateral remove web2
  lateral remove 10.0.0.2
  lateral remove --keep-secret web2`
}

func (c *removeCmd) Run(ctx context.Context, s *console.Streams) error {
	lead, err := c.pickService(ctx)
	if err != nil {
		return err
	}
	defer lead.Client.Close()
	// If the name is unknown or ambiguous, the service reports that below. Otherwise pass it the ID,
	// so that it removes exactly the host that the operator has confirmed.
	host, name := cache.HostStatus{Name: c.Host}, c.Host
	var effects []string
	if order := lead.Status.Order; order != nil {
		matches := slices.DeleteFunc(slices.Clone(order.Hosts), func(h cache.HostStatus) bool { return !membership.Identifies(c.Host, h, order.Endpoint) })
		if len(matches) == 1 {
			host, name, effects = matches[0], matches[0].ID, departureEffects(order, matches[0])
		}
	}
	var v *revocation
	if !c.KeepSecret {
		if v, err = c.planRevocation(ctx, lead, &host); err != nil {
			return err
		}
	}
	if len(effects) == 0 && v != nil && v.isLinked(host) {
		effects = []string{rotation.HostOf(host.Name) + " is running, and its services are disconnected."}
	}
	if err := c.confirm(ctx, s, effects...); err != nil {
		return err
	}

	// An interrupt must not separate the removal from the start of the rotation.
	askCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), inspect.MembersTimeout)
	defer cancel()
	plan, err := lead.Client.RotationPlan(askCtx)
	if err != nil {
		return err
	}
	listed, err := lead.Client.RemoveHost(askCtx, name)
	isUnlisted := errors.Is(err, cache.ErrNoHost) || lead.Status.Order == nil
	switch {
	case err == nil:
		host = listed
	case !isUnlisted || v == nil:
		return err
	case !v.knows(host):
		return &console.Problem{Saw: fmt.Sprintf("%v: %.200q", cache.ErrNoHost, c.Host), Why: "nothing was changed", Err: err,
			Do: "lateral status lists the hosts; if this one has been removed before, lateral rotate locks it out"}
	}
	report := func() error {
		return s.Out.Result(c.JSON, host, func() { s.Out.Printf("removed %s\n", console.Escape(textfmt.Host(host.Name))) })
	}
	if v == nil {
		if slices.Contains(plan.Dismissed, host.Name) {
			defer s.Err.Printf("warning: after a change of the secret, %s can no longer learn of the takeover, and may serve as a second cluster. "+
				"Erase its state directory before lateral rotate or lateral remove.\n", console.Escape(textfmt.Host(host.Name)))
		}
		defer printRejoin(s.Err, textfmt.Host(host.Name))
		return report()
	}
	excluded := v.exclusion(host)
	fresh, err := lead.Client.RotateWithout(askCtx, excluded)
	if err != nil {
		return &console.Problem{Saw: textfmt.Host(host.Name) + " is removed, but still has a valid secret: " + err.Error(), Err: err,
			Do: "fix that, and repeat this command; if it no longer knows the host, run lateral rotate"}
	}
	if err := report(); err != nil {
		return err
	}
	defer printReadmission(s, host, plan.File)
	return finishRotation(ctx, s, &c.Locator, lead.Client, &plan, fresh, excluded, c.Wait)
}

// printReadmission says how to let a locked-out host back in. An invitation serves only a host that was in a list of hosts.
func printReadmission(s *console.Streams, host cache.HostStatus, secretFile string) {
	switch name := console.Escape(rotation.HostOf(host.Name)); {
	case host.ID != "":
		s.Err.Printf("to undo this, run lateral invite here, and lateral join --force with that invitation on %s\n", name)
	case secretFile != "":
		s.Err.Printf("to undo this, copy %s with the new secret to %s\n", console.Escape(secretFile), name)
	}
}

func (c *removeCmd) pickService(ctx context.Context) (inspect.Answer, error) {
	if c.KeepSecret {
		return c.PickHost(ctx)
	}
	return pickLead(ctx, &c.Selector)
}

// A revocation holds what the services of this machine that share the cluster's secret know about their peers.
type revocation struct {
	lead    *cache.Status
	peers   []string       // the names of all peers, linked or not
	linked  []cache.Party  // the peers that have a link
	members []cache.Member // the peers whose addresses are known
}

// planRevocation returns an error unless the secret can be replaced safely without the given host. It returns nil
// if the cluster has no secret. If the host's name is an address, it is replaced with the name of the peer there.
func (c *removeCmd) planRevocation(ctx context.Context, lead inspect.Answer, host *cache.HostStatus) (*revocation, error) {
	ctx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
	defer cancel()
	running, err := c.Services("")
	if err != nil {
		return nil, err
	}
	v := &revocation{lead: &lead.Status}
	leadPlan, _ := lead.Client.RotationPlan(ctx) // the loop reports a failure
	// A diverged host has returned, so it knows of the takeover.
	isInformed := func(name string) bool {
		return membership.Identifies(c.Host, cache.HostStatus{Name: name}, leadPlan.Endpoint) && slices.Contains(lead.Status.Order.DivergedHosts, name)
	}
	if err := checkNoneDismissed(slices.DeleteFunc(leadPlan.Dismissed, isInformed)); err != nil {
		return nil, err
	}
	shared := append(secretsOf(&lead.Status), leadPlan.Secrets...)
	var risks []cache.AwaitedHost
	for _, a := range inspect.Ask(ctx, running) {
		name := lead.Status.Host + "/" + a.Client.Service
		plan, err := a.Client.RotationPlan(ctx)
		a.Client.Close()
		shares := a.Status.Host == lead.Status.Host && overlap(shared, append(secretsOf(&a.Status), plan.Secrets...))
		switch {
		case a.Err != nil && len(shared) > 0:
			risks = append(risks, cache.AwaitedHost{Name: name, Why: "it does not respond"})
		case !shares && a.Client.Service != lead.Client.Service:
		case err != nil && shares:
			risks = append(risks, cache.AwaitedHost{Name: name, Why: rotation.WhyTooOld})
		default:
			risks = append(risks, plan.Risks...)
			v.add(&a.Status, plan.Peers)
		}
	}
	if len(shared) == 0 && len(risks) == 0 {
		return nil, nil
	}
	for _, m := range v.members {
		if host.ID == "" && m.Host != "" && (m.Addr == host.Name || rotation.HostOf(m.Addr) == host.Name) {
			host.Name = m.Host
		}
	}
	if host.Self || host.ID == "" && rotation.HostOf(host.Name) == lead.Status.Host {
		return nil, &console.Problem{Saw: "this host cannot lock itself out", Why: "it would know the new secret; nothing was changed",
			Do: "run this command on another host, or use lateral leave"}
	}
	excluded := v.exclusion(*host)
	var reasons []string
	for _, r := range risks {
		isRemoved := slices.Contains(excluded, rotation.HostOf(r.Name)) || r.Name == host.Name && !v.hasTwin(*host)
		if reason := textfmt.Host(r.Name) + " (" + r.Why + ")"; !isRemoved && !slices.Contains(reasons, reason) {
			reasons = append(reasons, reason)
		}
	}
	if len(reasons) > 0 {
		otherChoice := "add --keep-secret"
		if lead.Status.Order == nil { // there is no list of hosts to remove the host from
			otherChoice = "stop Lateral on that host, and run lateral forget " + textfmt.ShellQuote(rotation.HostOf(host.Name))
		}
		return nil, &console.Problem{Saw: "the secret cannot be replaced safely because of " + strings.Join(reasons, ", "),
			Why: "the removed host could rejoin with the old secret; nothing was changed",
			Do: "fix that, and repeat this command. Or " + otherChoice + "; to lock the host out afterwards, run lateral rotate, " +
				"and give the new invitation to the hosts that need it"}
	}
	return v, nil
}

func (v *revocation) add(st *cache.Status, peers []string) {
	v.peers = append(v.peers, peers...)
	for _, e := range st.Endpoints {
		v.members = append(v.members, e.Members...)
		for _, l := range e.Links {
			v.linked = append(v.linked, l.To)
		}
	}
}

func (v *revocation) knows(host cache.HostStatus) bool {
	return slices.ContainsFunc(v.peers, func(peer string) bool { return rotation.HostOf(peer) == host.Name })
}

func (v *revocation) isLinked(host cache.HostStatus) bool {
	return !v.hasTwin(host) && slices.ContainsFunc(v.linked, func(p cache.Party) bool { return p.Host == rotation.HostOf(host.Name) })
}

// hasTwin reports whether a remaining host runs on a machine of the same name, as after a reinstallation.
func (v *revocation) hasTwin(host cache.HostStatus) bool {
	machine := rotation.HostOf(host.Name)
	isTwin := func(h cache.HostStatus) bool { return h.ID != host.ID && rotation.HostOf(h.Name) == machine }
	return machine == v.lead.Host || v.lead.Order != nil && slices.ContainsFunc(v.lead.Order.Hosts, isTwin)
}

// exclusion returns the names under which a rotation must exclude a host. The ID matches no peer, but makes even a
// twin's removal replace a pending rotation. The addresses match the peers that a file lists without a name.
func (v *revocation) exclusion(host cache.HostStatus) (names []string) {
	if host.ID != "" {
		names = append(names, host.ID)
	}
	if v.hasTwin(host) {
		return names
	}
	machine, addrs := rotation.HostOf(host.Name), slices.Clone(host.Addrs)
	names = append(names, machine)
	for _, m := range v.members {
		if m.Host == machine {
			addrs = append(addrs, m.Addr)
		}
	}
	for _, addr := range addrs {
		ip := rotation.HostOf(addr)
		isReused := slices.ContainsFunc(v.members, func(m cache.Member) bool { return m.Host != "" && m.Host != machine && rotation.HostOf(m.Addr) == ip })
		if _, err := netip.ParseAddr(ip); err == nil && !isReused && !slices.Contains(names, ip) {
			names = append(names, ip)
		}
	}
	return names
}

// departureEffects describes what the cluster loses if a host is removed or leaves. It returns
// nothing for a host that is not working anyway.
func departureEffects(order *cache.OrderStatus, leaving cache.HostStatus) []string {
	if leaving.State == cache.HostMissing || leaving.State == cache.HostRefused {
		return nil
	}
	var withKeys, missing []string
	for _, h := range order.Hosts {
		switch {
		case h.ID == leaving.ID:
		case h.State == cache.HostMissing:
			missing = append(missing, textfmt.Host(h.Name))
		case h.State == cache.HostCurrent && !h.Witness:
			withKeys = append(withKeys, textfmt.Host(h.Name))
		}
	}
	name := textfmt.Host(leaving.Name)
	effects := []string{name + " is running, and stops serving its clients."}
	if leaving.Witness {
		effects = []string{name + " is a running witness, and the cluster loses its vote."}
	}
	if len(withKeys) > 0 && !leaving.Witness {
		effects = append(effects, "Afterwards, the keys are only on "+strings.Join(withKeys, ", ")+".")
	}
	if len(missing) > 0 {
		effects = append(effects, "The cluster is still missing "+strings.Join(missing, ", ")+".")
	}
	return effects
}

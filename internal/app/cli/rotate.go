// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
)

type rotateCmd struct {
	Wait    time.Duration `default:"30s" placeholder:"DUR" help:"How long to wait for all hosts; default ${default}."`
	Service string        `placeholder:"NAME" help:"The service whose secret to replace, if this host's services have different secrets."`
	inspect.Locator
}

func (*rotateCmd) Help() string {
	return `Run the command on any one host. It replaces the secret of every service that uses
it, on every host. The services distribute the new secret over their connections, and
store it in their state directories. When all of them have it, the old secret and all
earlier invitations become invalid. Clients are not interrupted.

If a host is down, the rotation finishes automatically when that host returns or is
removed. Until then, running the command again only waits for the same rotation.
Light hosts get the new secret only if they are running. The command lists all hosts
that have the new secret. To lock a host out, use lateral remove instead.

On a host with --join or LATERAL_JOIN, the command prints the new invitation. Replace
the stored invitation with it: new hosts need it, as do hosts that keep nothing on disk.

Exit status: 0 no service accepts the old secret, 1 some service still does, 2 refused.

Examples:

  lateral rotate
  lateral rotate --wait 5m`
}

func (c *rotateCmd) Run(ctx context.Context, s *console.Streams) error {
	askCtx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
	defer cancel()
	lead, err := pickLead(askCtx, &inspect.Selector{Locator: c.Locator, Service: c.Service})
	if err != nil {
		return err
	}
	defer lead.Client.Close()
	plan, err := lead.Client.RotationPlan(askCtx)
	if err := cmp.Or(ctx.Err(), err, checkNoneDismissed(plan.Dismissed)); err != nil {
		return err
	}
	// After an interrupt, the operator must still learn whether the rotation has begun.
	beginCtx, cancelBegin := context.WithTimeout(context.WithoutCancel(ctx), inspect.MembersTimeout)
	defer cancelBegin()
	fresh, err := lead.Client.Rotate(beginCtx)
	if err != nil {
		return err
	}
	return finishRotation(ctx, s, &c.Locator, lead.Client, &plan, fresh, nil, c.Wait)
}

// checkNoneDismissed returns an error if a rotation would lock out hosts that a takeover has removed.
func checkNoneDismissed(hosts []string) error {
	if len(hosts) == 0 {
		return nil
	}
	names := textfmt.Redis.Names(hosts)
	do := "start those hosts, let them rejoin, and repeat this command. Or make sure that they never start with their data again, and run:"
	for _, name := range names {
		do += "\n    lateral remove --keep-secret " + textfmt.ShellQuote(name)
	}
	return &console.Problem{Saw: "the secret cannot be replaced safely after the takeover that has removed " + strings.Join(names, ", "),
		Why: "a host that is locked out cannot learn of the takeover, and may serve old data as a second cluster; nothing was changed",
		Do:  do + "\n    lateral rotate"}
}

// pickLead returns the service on which a rotation begins. That is the service with a list of hosts, or
// otherwise any service of a cache cluster. The other services that share its secret follow by themselves.
func pickLead(ctx context.Context, o *inspect.Selector) (inspect.Answer, error) {
	host, hostErr := o.PickHost(ctx)
	if hostErr == nil && (rotates(&host.Status) || len(host.Status.Order.Hosts) > 1) {
		return host, nil
	}
	running, err := o.Services(o.Service)
	if err != nil {
		return inspect.Answer{}, err
	}
	candidates := slices.DeleteFunc(inspect.Ask(ctx, running), func(a inspect.Answer) bool { return !rotates(&a.Status) })
	if len(candidates) == 0 || slices.ContainsFunc(candidates, func(a inspect.Answer) bool { return a.Status.Order != nil }) {
		return host, hostErr
	}
	first := candidates[0]
	for _, other := range candidates[1:] {
		if !overlap(secretsOf(&first.Status), secretsOf(&other.Status)) {
			return inspect.Answer{}, &console.Problem{Saw: "the services " + first.Client.Service + " and " + other.Client.Service + " have different secrets",
				Do: "choose one with --service"}
		}
	}
	return first, nil
}

func rotates(st *cache.Status) bool {
	return slices.ContainsFunc(st.Endpoints, func(e cache.EndpointStatus) bool { return e.Security.Rotates })
}

// secretsOf returns the fingerprints of the secrets that a service accepts.
func secretsOf(st *cache.Status) (fingerprints []string) {
	for _, e := range st.Endpoints {
		fingerprints = append(fingerprints, e.Security.Secrets...)
	}
	return fingerprints
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}

// finishRotation waits for the rotation that lead has begun, and reports its outcome. It succeeds only if
// no service accepts the old secret any more, and if the rotation has left out the excluded hosts.
func finishRotation(ctx context.Context, s *console.Streams, l *inspect.Locator, lead *web.Client, plan *cache.RotationPlan, fresh web.Secret,
	excluded []string, wait time.Duration) error {
	waitCtx, cancel := context.WithTimeout(ctx, max(wait, time.Second))
	defer cancel()
	// Keep the last known state in case the server stops answering.
	var r *cache.Rotation
	var answers []inspect.Answer
	for waitCtx.Err() == nil && !isFinished(r) {
		sleep.For(waitCtx, 100*time.Millisecond)
		running, _ := web.Discover(l.Dir()) // pickLead has reported an unusable directory
		if latest := inspect.Ask(waitCtx, running); waitCtx.Err() == nil {
			answers, r = latest, cmp.Or(rotationOfMachine(latest, lead.Service, plan.Endpoint), r)
		}
	}
	switch {
	case ctx.Err() != nil && !isFinished(r):
		s.Err.Printf("Interrupted. The rotation continues by itself, and the old secret is valid until it finishes; lateral status shows its progress.\n")
	case r == nil:
		return &console.Problem{Saw: "the rotation has started, but the server no longer responds", Do: "lateral status shows its progress"}
	case slices.ContainsFunc(excluded, func(host string) bool { return !slices.Contains(r.Excluded, host) }):
		return &console.Problem{Saw: "another rotation has begun at the same time", Why: "the removed host may have got its secret", Do: "repeat this command"}
	default:
		printRotation(s, r)
	}
	if plan.File != "" {
		if err := updateSecretFile(plan, fresh, r, answers); err != nil {
			s.Err.Printf("%s does not have the new secret, so do not copy it to other hosts: %v.\n", console.Escape(plan.File), err)
		} else {
			s.Err.Printf("Wrote the new secret to %s. A new host, or a light host that was down, needs that file or a new invitation.\n", console.Escape(plan.File))
		}
	}
	if fresh.Invitation != "" {
		// Only the invitation goes to standard output, so that scripts can capture it.
		s.Err.Printf("Replace the stored invitation with this one, which new hosts need:\n")
		s.Out.Printf("%s\n", fresh.Invitation)
	}
	return console.NoUnless(isFinished(r))
}

func isFinished(r *cache.Rotation) bool { return r != nil && !r.Pending && len(r.Awaited) == 0 }

// rotationOfMachine combines the state of the lead's latest rotation in all services of this machine. It returns
// nil if the lead has not answered. An empty endpoint stands for any endpoint of the lead.
func rotationOfMachine(answers []inspect.Answer, lead, endpoint string) *cache.Rotation {
	var all cache.Rotation
	var parts []*cache.Rotation
	for _, a := range answers {
		if a.Err != nil {
			all.Awaited = append(all.Awaited, cache.AwaitedHost{Name: a.Client.Service, Why: "it does not respond"})
		}
		for _, e := range a.Status.Endpoints {
			r := e.Security.Rotation
			if r == nil {
				continue
			}
			parts = append(parts, r)
			if a.Client.Service == lead && cmp.Or(endpoint, e.Endpoint) == e.Endpoint {
				all.Fingerprint, all.Excluded = r.Fingerprint, r.Excluded
			}
		}
	}
	if all.Fingerprint == "" {
		return nil
	}
	for _, r := range parts {
		if r.Fingerprint == all.Fingerprint {
			all.Pending, all.Problem = all.Pending || r.Pending, cmp.Or(all.Problem, r.Problem)
			all.Awaited, all.Reached, all.Volatile = append(all.Awaited, r.Awaited...), append(all.Reached, r.Reached...), append(all.Volatile, r.Volatile...)
		}
	}
	slices.SortStableFunc(all.Awaited, func(a, b cache.AwaitedHost) int { return strings.Compare(a.Name, b.Name) })
	all.Awaited = slices.CompactFunc(all.Awaited, func(a, b cache.AwaitedHost) bool { return a.Name == b.Name })
	all.Reached, all.Volatile = slices.Compact(slices.Sorted(slices.Values(all.Reached))), slices.Compact(slices.Sorted(slices.Values(all.Volatile)))
	return &all
}

func rotationOf(st *cache.Status) *cache.Rotation {
	for _, e := range st.Endpoints {
		if e.Security.Rotation != nil {
			return e.Security.Rotation
		}
	}
	return nil
}

func printRotation(s *console.Streams, r *cache.Rotation) {
	names := func(list []string) string { return console.Escape(strings.Join(textfmt.Redis.Names(list), ", ")) }
	if isFinished(r) {
		s.Err.Printf("The old secret and all earlier invitations are no longer valid.\n")
	} else {
		s.Err.Printf("The old secret is still valid, because %s.\n", console.Escape(health.RotationObstacle(r)))
		s.Err.Printf("The rotation finishes automatically when all hosts have the new secret; lateral status shows its progress. " +
			"If a host is gone for good, run lateral remove HOST; for a single service, lateral forget HOST/SERVICE.\n")
	}
	s.Err.Printf("These hosts have the new secret %s: %s.\n", r.Fingerprint, names(r.Reached))
	if len(r.Volatile) > 0 {
		s.Err.Printf("These hosts keep nothing on disk, and need the new secret for their next start: %s.\n", names(r.Volatile))
	}
}

// updateSecretFile writes the new secret to this machine's secret file, from which operators copy it to new
// hosts. The services may not write to their configuration, so the command cannot leave this to the end of a
// rotation that waits for other hosts. The file stays as it is while a service here depends on the old secret.
func updateSecretFile(plan *cache.RotationPlan, fresh web.Secret, r *cache.Rotation, answers []inspect.Answer) error {
	if r == nil || !isFinished(r) && !allHaveNewSecret(answers, plan.Secrets, r.Fingerprint) {
		return errors.New("a service of this host may still need the old secret; the next lateral rotate updates the file")
	}
	list, err := secret.Parse([]byte(strings.Join(fresh.Valid, "\n")))
	if err != nil || list[0].Fingerprint() != r.Fingerprint {
		return errors.New("a rotation from another host has replaced this one")
	}
	return secret.Replace(plan.File, list[:1], time.Now())
}

// allHaveNewSecret reports whether every running service that has one of the old secrets also has the new one.
// The arguments are fingerprints.
func allHaveNewSecret(answers []inspect.Answer, old []string, fresh string) bool {
	lacks := func(e cache.EndpointStatus) bool {
		return !e.Standalone && overlap(e.Security.Secrets, old) && !slices.Contains(e.Security.Secrets, fresh)
	}
	return !slices.ContainsFunc(answers, func(a inspect.Answer) bool { return a.Err != nil || slices.ContainsFunc(a.Status.Endpoints, lacks) })
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
)

type rotateCmd struct {
	Wait    time.Duration `default:"10s" placeholder:"DUR" help:"How long to wait for all hosts; default ${default}."`
	Service string        `placeholder:"NAME" help:"The service to ask, if this host has several."`
	inspect.Locator
}

func (*rotateCmd) Help() string {
	return `Run the command on any one host. The hosts distribute a new secret over their
connections, and store it in their state directories. When all listed hosts have the
new secret, the old secret and all earlier invitations become invalid. Clients see
only a brief pause.

If a host is down, the rotation finishes automatically when that host returns or is
removed. Until then, running the command again only waits for the same rotation.
Light hosts get the new secret only if they are running. The command lists all hosts
that have the new secret.

On a host with --join or LATERAL_JOIN, the command prints the new invitation. Replace
the stored invitation with it: new hosts need it, as do hosts that keep nothing on disk.

Exit status: 0 the old secret is invalid, 1 still waiting for a host, 2 refused.

Examples:

  lateral rotate
  lateral rotate --wait 5m`
}

func (c *rotateCmd) Run(ctx context.Context, s *console.Streams) error {
	askCtx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
	defer cancel()
	node, err := (&inspect.Selector{Locator: c.Locator, Service: c.Service}).PickHost(askCtx)
	if err != nil {
		return err
	}
	defer node.Client.Close()
	fresh, err := node.Client.Rotate(askCtx)
	if err != nil {
		return err
	}
	// Wait until the rotation has finished. Keep the last known state in case the server stops
	// answering.
	var r *cache.Rotation
	(&localMember{node: node.Client}).awaitStatus(ctx, max(c.Wait, time.Second), func(st *cache.Status) bool {
		r = cmp.Or(rotationOf(st), r)
		return r != nil && !r.Pending && len(r.Awaited) == 0
	})
	if r == nil {
		return &console.Problem{Saw: "the rotation has started, but the server no longer responds", Do: "lateral status shows its progress"}
	}
	printRotation(s, r, fresh.Invitation)
	return console.NoUnless(!r.Pending)
}

func rotationOf(st *cache.Status) *cache.Rotation {
	for _, e := range st.Endpoints {
		if e.Security.Rotation != nil {
			return e.Security.Rotation
		}
	}
	return nil
}

// printRotation prints the state of a rotation to standard error. Only the invitation goes to
// standard output, so that scripts can capture it.
func printRotation(s *console.Streams, r *cache.Rotation, invitation string) {
	if r.Pending {
		s.Err.Printf("The old secret is still valid, because %s.\nThe rotation finishes automatically when all hosts have the new secret; lateral status shows its progress.\n",
			console.Escape(health.RotationObstacle(r)))
	} else {
		s.Err.Printf("The old secret and all earlier invitations are no longer valid.\n")
	}
	s.Err.Printf("These hosts have the new secret %s: %s.\n", r.Fingerprint, console.Escape(strings.Join(textfmt.Redis.Names(r.Reached), ", ")))
	s.Err.Printf("The rotation does not wait for a light host that is down. Such a host must join with the new invitation, and so must a host that loses its state directory.\n")
	if len(r.Volatile) > 0 {
		s.Err.Printf("These hosts keep nothing on disk, and need the new invitation for their next start: %s.\n",
			console.Escape(strings.Join(textfmt.Redis.Names(r.Volatile), ", ")))
	}
	if invitation == "" {
		s.Err.Printf("lateral invite prints the new invitation. Run lateral join with it on each host, to update the host's cluster.secret.\n")
		return
	}
	s.Err.Printf("Replace the stored invitation with this one, which new hosts need:\n")
	s.Out.Printf("%s\n", invitation)
}

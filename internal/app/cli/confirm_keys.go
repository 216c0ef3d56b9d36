// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"encoding/json"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/ops/inspect"
	"lateral/internal/redis/keyloss"
	"lateral/internal/transfer/respclient"
)

// A keyGuard holds the flags of a command that can drop keys of a Redis database.
type keyGuard struct {
	confirmation
	Force bool `help:"Continue even if the keys that are dropped cannot be saved for lateral restore."`
}

// protect asks the service what a step would do, has the operator confirm that, and makes the
// service save the keys that the step may drop. The caller then carries the step out.
func (g *keyGuard) protect(ctx context.Context, s *console.Streams, o *inspect.Selector, step keyloss.Request) (keyloss.Outcome, error) {
	preview, err := askGuard(ctx, o, step)
	if err != nil {
		return preview, err
	}
	if preview.Failure != "" {
		if !g.Force {
			return preview, &console.Problem{Saw: "the effect on the keys is unknown: " + preview.Failure, Why: "nothing was changed",
				Do: "lateral status shows the state of the cluster; to continue without saving any keys, add --force"}
		}
		preview = keyloss.Outcome{Effects: []string{"The effect on the keys is unknown."}, NotKept: preview.Failure}
	}
	effects := preview.Effects
	if preview.NotKept != "" {
		effects = append(effects, "Keys that are dropped cannot be restored, because "+preview.NotKept+".")
	}
	confirm := g.confirm
	if preview.NotKept != "" || preview.Irreversible {
		confirm = g.confirmLoss
	}
	err = confirm(ctx, s, effects...)
	if err != nil || len(effects) == 0 || preview.NotKept != "" {
		return preview, err
	}
	// Save the keys only now, so that the restore point has the writes made while the operator was
	// reading.
	step.Save = true
	saved, err := askGuard(ctx, o, step)
	saved.Effects = preview.Effects
	switch {
	case err != nil, saved.Failure == "":
		return saved, err
	case !g.Force:
		return saved, &console.Problem{Saw: "the keys cannot be saved: " + saved.Failure, Why: "nothing was changed",
			Do: "free some disk space, or run the command on another host; to drop the keys for good, add --force"}
	}
	saved.NotKept = saved.Failure
	return saved, g.confirmLoss(ctx, s, irreversible(saved.NotKept))
}

// printRestore prints how to undo a step for which keys have been saved. The commands in first must
// run before the restore, which needs the given flags.
func printRestore(out *console.Screen, o *inspect.Selector, saved keyloss.Outcome, first []string, flags ...string) {
	words := append([]string{"restore", saved.Point}, flags...)
	if saved.RestoreOn == "" {
		printUndo(out, append(first, commandLine(o, words...))...)
		return
	}
	// The flags that select this host's service do not apply on the other host.
	lead := "to undo this"
	if len(first) > 0 {
		printUndo(out, first...)
		lead = "and then"
	}
	out.Printf("%s, on %s: %s\n", lead, console.Escape(saved.RestoreOn), console.Escape(commandLine(&inspect.Selector{}, words...)))
}

// askGuard sends LATERAL.GUARD to the service. Each request has its own connection, because the
// service may close an idle connection while the operator is reading the question.
func askGuard(ctx context.Context, o *inspect.Selector, step keyloss.Request) (outcome keyloss.Outcome, err error) {
	raw, err := o.DialRESP(ctx)
	if err != nil {
		return outcome, err
	}
	conn := respclient.New(raw, 0)
	defer conn.Close()
	defer context.AfterFunc(ctx, conn.Close)()
	request, _ := json.Marshal(step) // cannot fail for strings
	reply, err := conn.Do("LATERAL.GUARD", string(request))
	if err != nil {
		return outcome, &console.Problem{Saw: strings.TrimPrefix(err.Error(), "ERR "), Why: "nothing was changed", Err: err}
	}
	err = json.Unmarshal([]byte(reply.Text), &outcome)
	return outcome, err
}

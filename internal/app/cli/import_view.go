// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"

	"lateral/internal/app/console"
	"lateral/internal/transfer/importer"
)

// An importView shows the progress of an import.
type importView struct {
	*progressMeter
	phase importer.Phase
}

var phaseAnnouncements = map[importer.Phase]string{
	importer.Switching: "pausing the clients",
	importer.Locking:   "locking the source",
	importer.Draining:  "applying the last writes of the source",
}

func (v *importView) note(text string) { v.printPermanent("note: " + text) }

// confirmer returns the function for importer.Config.Confirm. It clears the progress line before it
// asks.
func (v *importView) confirmer(ctx context.Context, s *console.Streams, c *confirmation) func(irreversible bool, effects ...string) error {
	return func(irreversible bool, effects ...string) error {
		v.End()
		v.Progress = console.Progress{Screen: v.Screen}
		if irreversible {
			return c.confirmLoss(ctx, s, effects...)
		}
		return c.confirm(ctx, s, effects...)
	}
}

func (v *importView) show(p importer.Progress) {
	if text := phaseAnnouncements[p.Phase]; text != "" && p.Phase != v.phase {
		v.printPermanent(text)
	}
	v.phase = p.Phase
	if v.due() {
		v.Say(progressText(p))
	}
}

func progressText(p importer.Progress) string {
	switch p.Phase {
	case importer.Receiving:
		if p.Done == 0 {
			return "waiting for the source's snapshot"
		}
		return "receiving the snapshot: " + console.Bytes(p.Done)
	case importer.Scanning:
		return fmt.Sprintf("reading: %d of about %d keys", p.Done, p.Total)
	case importer.Checking:
		return fmt.Sprintf("checking: %s of %s", console.Bytes(p.Done), console.Bytes(p.Total))
	case importer.Sending:
		return fmt.Sprintf("sending: %s of %s", console.Bytes(p.Done), console.Bytes(p.Total))
	case importer.Measuring:
		return fmt.Sprintf("measuring: %d of %d keys", p.Done, p.Total)
	case importer.Waiting:
		return "waiting for another import"
	case importer.Saving:
		return "saving the present keys"
	case importer.Undoing:
		return fmt.Sprintf("restoring the previous keys: %d", p.Done)
	case importer.Loading:
		return fmt.Sprintf("loading: %d of %d keys", p.Done, p.Total)
	case importer.CatchingUp, importer.Draining:
		return fmt.Sprintf("%s applied; at least %s behind", console.Count(p.Commands, "write"), console.Bytes(max(p.Total-p.Done, 0)))
	}
	return phaseAnnouncements[p.Phase]
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"slices"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/cluster/invitation"
	"lateral/internal/ops/inspect"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/archive/archiveclient"
	"lateral/internal/transfer/respclient"
)

// This file applies the rule for destructive commands to a joining host that has keys. The server
// saves those keys itself, when it restarts.

// checkDirection protects a host with keys from a join that was meant the other way round. It refuses
// an empty cluster unless --force is given, and otherwise has the operator confirm both key counts.
func (c *joinCmd) checkDirection(ctx context.Context, s *console.Streams, m *localMember, v invitation.Invitation, answering []string) error {
	counts := service.CountForJoin(ctx, v, answering, m.storedKeyCount(ctx))
	if err := counts.CheckDirection("--force"); err != nil && !c.Force {
		return err
	}
	return c.confirmReplacement(ctx, s, counts.Own, counts.String())
}

func (c *joinCmd) confirmReplacement(ctx context.Context, s *console.Streams, ownKeys int, counts string) error {
	if ownKeys == 0 {
		return nil
	}
	err := c.confirm(ctx, s, "Joining replaces this host's keys with the cluster's: "+counts+".")
	if err == nil {
		c.confirmedAt = time.Now()
	}
	return err
}

// printSavedKeys prints where the host's previous keys are, and how to use them safely. It offers no
// undo: loading all of those keys would overwrite the cluster's newer writes, and bring back deleted keys.
func (c *joinCmd) printSavedKeys(ctx context.Context, s *console.Streams, m *localMember) {
	// A witness or a light host cannot restore anything.
	if c.confirmedAt.IsZero() || c.Witness || c.Light {
		return
	}
	local := &inspect.Selector{Locator: c.Locator}
	if m.status.Service != service.DefaultName {
		local.Service = m.status.Service
	}
	name := c.savedStateName(ctx, local, m.status.Host)
	s.Err.Printf("This host's previous keys are saved as %s. To look at them, write them to a file, and load that file into a spare server:\n    %s\n",
		console.Escape(name), console.Escape(commandLine(local, "restore", name, "--to", name+".rdb")))
	s.Err.Printf("To add those with a prefix to the cluster, which overwrites no key, but also brings back the ones that the cluster has deleted:\n    %s\n",
		console.Escape(commandLine(local, "restore", name, "--missing", "--prefix", "PREFIX")))
}

// savedStateName returns the name of the restore point that this join has made on the host. If the
// server has not made it yet, the result is the prefix that the name will have.
func (c *joinCmd) savedStateName(ctx context.Context, local *inspect.Selector, host string) string {
	var entries []archiveclient.Entry
	if raw, err := local.DialRESP(ctx); err == nil {
		client := archiveclient.Client{Conn: respclient.New(raw, inspect.Timeout)}
		defer client.Conn.Close()
		entries, _, _ = client.List()
	}
	for _, e := range entries {
		if e.Kind == archive.BeforeJoin && e.Time.After(c.confirmedAt) && slices.Contains(e.Hosts, host) {
			return e.Name
		}
	}
	return string(archive.BeforeJoin)
}

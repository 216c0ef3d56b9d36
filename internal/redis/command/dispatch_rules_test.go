// SPDX-License-Identifier: Apache-2.0

package command_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/testutil/resptest"
)

// Every multi-key request in the test scenarios must be classified as atomic: a write needs the exclusive lock, and a
// read must see all its keys at one instant.
func TestRequestsWithSeveralKeysAreIsolated(t *testing.T) {
	table := command.NewTable(nil)
	for _, step := range slices.Concat(resptest.ReadScenarios(t, scenarioFiles)...) {
		args := resptest.Words(step.Request)
		cmd := table.LookupValid(args)
		if cmd == nil || len(slices.Collect(cmd.Keys.In(args))) < 2 {
			continue
		}
		want := command.OneInstant
		if cmd.Has(command.Write) {
			want = command.Exclusive
		}
		if got := cmd.Isolation(args, true); got < want {
			t.Errorf("isolation of %s = %d, want at least %d", step.Request, got, want)
		}
	}
}

// A command with the Determined flag must not depend on randomness or the clock, so repeating it a few milliseconds
// later gives the same reply.
func TestDeterminedCommandsRepeatTheirReplies(t *testing.T) {
	table := command.NewTable(nil)
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, "Local", true)
		for _, scenario := range resptest.ReadScenarios(t, scenarioFiles) {
			c.Do(resptest.Words("FLUSHALL"))
			for _, step := range scenario {
				args := resptest.Words(step.Request)
				cmd, first := table.LookupValid(args), c.Do(args)
				if cmd == nil || !cmd.Has(command.Determined) {
					continue
				}
				for range 4 {
					time.Sleep(time.Millisecond) // virtual time
					if got := c.Do(resptest.Words(step.Request)); got != first {
						t.Errorf("%s = %s when repeated, want %s", step.Request, got, first)
					}
				}
			}
		}
	})
}

// SET's options determine whether it reads the key and whether it is conditional. An option's argument, such as "nx"
// in "IFEQ nx", must not be mistaken for an option.
func TestPredicatesOfSetFollowItsOptions(t *testing.T) {
	set := command.NewTable(nil).Lookup([]byte("SET"))
	type predicates struct{ readsKey, conditional, readsValue bool }
	for options, want := range map[string]predicates{
		"": {}, "EX 1": {}, "EX get": {}, "KEEPTTL": {readsKey: true},
		"nx": {true, true, false}, "PX 1 XX": {true, true, false}, "GET": {true, false, true}, "IFEQ nx": {true, true, true},
	} {
		args := resptest.Words(strings.TrimSpace("SET k v " + options))
		if got := (predicates{set.ReadsKeys(args), set.MayChangeNothing(args), command.SetReadsValue(args)}); got != want {
			t.Errorf("SET k v %s: got %+v, want %+v", options, got, want)
		}
	}
}

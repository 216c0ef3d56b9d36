// SPDX-License-Identifier: Apache-2.0

//go:build ci

package keyspace

import "testing"

type cancellations int

func (c *cancellations) Cancel(error) { *c++ }

// The interpreter is reused, so a kill that arrives after its script has finished must not cancel the next script.
func TestLateKillSparesTheNextScript(t *testing.T) {
	var running runningScript
	var cancelled cancellations
	first := running.begin(&cancelled)
	running.end()
	if running.kill(first) || running.kill(anyRun) {
		t.Error("a script is killed after its end")
	}
	second := running.begin(&cancelled)
	if running.kill(first) || cancelled > 0 {
		t.Error("the kill of the first run has reached the second")
	}
	if !running.kill(second) || cancelled != 1 || !running.end() {
		t.Error("the second run has outlasted its kill")
	}
	running.begin(&cancelled)
	if running.end() {
		t.Error("the third run counts as killed")
	}
}

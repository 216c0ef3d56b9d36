// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"strings"
	"testing"

	"lateral/internal/app/console"
	"lateral/internal/ops/inspect"
	"lateral/internal/redis/keyloss"
)

func TestUndoSaysWhereToRestore(t *testing.T) {
	for host, want := range map[string]string{
		"":   "to undo this: first && lateral restore saved --evict --service shop\n",
		"h1": "to undo this: first\nand then, on h1: lateral restore saved --evict\n",
	} {
		var out strings.Builder
		printRestore(&console.Screen{Writer: &out}, &inspect.Selector{Service: "shop"}, keyloss.Outcome{Point: "saved", RestoreOn: host}, []string{"first"}, "--evict")
		if out.String() != want {
			t.Errorf("%q, want %q", out.String(), want)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"testing"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/ops/inspect"
)

// lateral get prints a message for a missing key only on a terminal. Scripts rely on the exit status.
func TestGetOfAMissingKey(t *testing.T) {
	for _, terminal := range []bool{true, false} {
		var out, errs bytes.Buffer
		s := &console.Streams{Out: &console.Screen{Writer: &out, Terminal: terminal}, Err: &console.Screen{Writer: &errs, Terminal: terminal}}
		if err := printValue((&inspect.Selector{}), s, &cache.Reply{}, false); err != console.No || out.Len() > 0 || (errs.String() == "not there\n") != terminal {
			t.Errorf("terminal %v: error = %v, stdout = %q, stderr = %q; want console.No, and a message only on a terminal", terminal, err, &out, &errs)
		}
	}
}

func TestGetEscapesForTerminals(t *testing.T) {
	const value = "a\x1b[2J\nb\n"
	for _, c := range []struct {
		terminal, raw bool
		want          string
	}{{true, false, `a\x1b[2J\nb` + "\n"}, {true, true, value}, {false, false, value}} {
		var out bytes.Buffer
		s := &console.Streams{Out: &console.Screen{Writer: &out, Terminal: c.terminal}}
		rep := &cache.Reply{Found: true, Element: cache.Element{Value: cache.Value{Bytes: value}}}
		if err := printValue(&inspect.Selector{}, s, rep, c.raw); err != nil || out.String() != c.want {
			t.Errorf("%+v: %q, %v; want %q", c, &out, err, c.want)
		}
	}
}

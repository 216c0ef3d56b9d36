// SPDX-License-Identifier: Apache-2.0

//go:build ci

package cli

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/testutil/lab"
)

// A destructive command asks for confirmation when it is typed at a terminal, but not when a script runs it. Each
// case uses a real shell, in which $ASK reruns this test binary as that command.
func TestOnlyTypedCommandsAsk(t *testing.T) {
	if os.Getenv("ASK") != "" {
		// With a cancelled context, the question is printed and declined at once.
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		c := confirmation{inputIsData: os.Getenv("PIPED") != ""}
		err := c.confirm(ctx, &console.Streams{In: os.Stdin, Err: console.NewScreen(os.Stderr)}, "effect")
		fmt.Printf("asked=%t\n", err != nil)
		return
	}
	for _, tool := range []string{"script", "bash", "timeout"} {
		if _, err := exec.LookPath(tool); err != nil {
			lab.Missing(t, "needs "+tool)
		}
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	ask := "ASK=" + self + " -test.run=^" + t.Name() + "$"
	for _, c := range []struct {
		typed, script string
		asks          bool
	}{
		{"$ASK", "", true},
		{"$ASK | cat", "", true},
		{"echo $($ASK; true)", "", true},
		{"timeout 60 $ASK", "", true},
		{"sh -c '$ASK'", "", true},
		{"echo data | PIPED=1 $ASK", "", true},
		{"$ASK < /dev/null", "", false},
		{"$ASK 2> /dev/null", "", false},
		{"sh job", "$ASK", false},
		{"bash -eu job", "$ASK", false},
		{"bash job", "set -m; $ASK", false},
		{"sh -e job", "timeout 60 $ASK", false},
		{"sh job", "sh -c '$ASK'", false},
		{"sh job", "echo data | PIPED=1 $ASK", false},
		{"bash < job", "echo data | PIPED=1 $ASK", false},
		{"sh -c '$ASK; true'", "", false},
		{"find job -exec $ASK ';'", "", false},
	} {
		t.Run(c.typed+" "+c.script, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			shell := exec.CommandContext(ctx, "script", "-qec", "bash --norc", "/dev/null")
			shell.Dir, shell.Stdin = t.TempDir(), strings.NewReader(c.typed+"; exit\n")
			shell.Env = append(os.Environ(), ask, "HISTFILE=")
			if err := os.WriteFile(filepath.Join(shell.Dir, "job"), []byte(c.script+"\ntrue\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			out, err := shell.CombinedOutput()
			if want := fmt.Sprintf("asked=%t", c.asks); !strings.Contains(string(out), want) {
				t.Errorf("the terminal shows %q (%v), want %s", out, err, want)
			}
		})
	}
}

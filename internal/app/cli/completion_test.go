// SPDX-License-Identifier: Apache-2.0

//go:build ci

package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// TestCompletionCandidates checks the completions of partial command lines, on a host with two services and two regions.
func TestCompletionCandidates(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"me":                                "mesh",
		"co":                                "config completion",
		"config ":                           "check show get set unset reference",
		"config s":                          "show set",
		"nothing ":                          "",
		"mesh --w":                          "--wait=",
		"mesh --nodes=4 --n":                "",
		"mesh --service ":                   "admin groupware",
		"mesh --service=g":                  "--service=groupware",
		"mesh --service = g":                "groupware", // bash splits words at =
		"mesh --service = groupware --js":   "--json",
		"mesh --nothing ":                   "",
		"run --service ":                    "",
		"run --config ":                     ":files",
		"run --config a.ccf --conf":         "--config=",
		"run --config a.ccf --runtime-dir=": ":files",
		"config check ":                     ":files",
		"config check a.ccf ":               ":files",
		"config check --service ":           "",
		"put S":                             "SessionCache",
		"put SessionCache ":                 "",
		"put --local ":                      "SessionCache User",
		"put --as ":                         "string int long short byte double float boolean char date instant duration bytes list set map",
		"get SessionCache key v":            "",
		"top -n 2 --sort re":                "region removes received",
		"top -n ":                           "",
		"completion ":                       "bash zsh fish",
		"comp":                              "completion",
		"complete":                          "", // hidden commands are not offered
		"remove w":                          "web1 web2",
		"config set backup-e":               "backup-every",
		"config set backup-every ":          "",
		"restore ":                          ":files backup-1 flush-2",
		"restore fl":                        ":files flush-2",
		"keygen ":                           ":files",
		"version ":                          "",
	} {
		cli := commands{}
		ty := &partialLine{node: newParser(&cli).Model.Node, words: strings.Split(line, " "),
			restorePoints: func() []string { return []string{"backup-1", "flush-2"} },
			localNames: func() map[string][]string {
				return map[string][]string{"service": {"admin", "groupware"}, "database": {"SessionCache", "User"}, "host": {"web1", "web2"}}
			}}
		var got []string
		for _, o := range ty.candidates() {
			word, _, _ := strings.Cut(o, "\t")
			got = append(got, word)
		}
		if s := strings.Join(got, " "); s != want {
			t.Errorf("%q: offered %q, want %q", line, s, want)
		}
	}
}

// shells has, for each shell, a script that loads the completion and prints the candidates for a command line.
var shells = map[string]struct{ program, ask string }{
	"bash": {"bash", `source "$1"; COMP_WORDS=($2); [[ $2 == *" " ]] && COMP_WORDS+=(""); COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _lateral 2>/dev/null; printf '%s\n' "${COMPREPLY[@]}"`},
	// zsh completes only inside its line editor, so stub the two functions that output candidates.
	"zsh": {"zsh", `compdef() { :; }; source "$1"
_describe() { local w; for w in "${(P@)2}"; do print -r -- "${w%%:*}"; done; }
_files() { print -rl -- *; }
words=(${=2}); [[ $2 == *" " ]] && words+=(""); CURRENT=${#words}; _lateral`},
	"fish": {"fish", `source $argv[1]; complete -C "$argv[2]" | string replace -r '\t.*' ''; true`},
}

// The completion scripts work in real bash, zsh and fish shells.
func TestShells(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "some.ccf"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	// The test binary acts as lateral when it is run under that name (see TestMain).
	if err := os.Symlink(self, filepath.Join(dir, "lateral")); err != nil {
		t.Fatal(err)
	}
	for name, sh := range shells {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath(sh.program); err != nil {
				lab.Missing(t, "needs "+sh.program)
			}
			script := filepath.Join(t.TempDir(), "script")
			if err := os.WriteFile(script, []byte(completionScripts[name]), 0o600); err != nil {
				t.Fatal(err)
			}
			for line, want := range map[string][]string{
				"lateral me":              {"mesh"},
				"lateral config ":         {"check", "get", "reference", "set", "show", "unset"},
				"lateral mesh --wa":       {"--wait="},
				"lateral put --as d":      {"date", "double", "duration"},
				"lateral config check so": {"some.ccf"},
			} {
				args := []string{"-c", sh.ask, name, script, line}
				if name == "fish" {
					args = slices.Delete(args, 2, 3)
				}
				cmd := exec.CommandContext(t.Context(), sh.program, args...)
				cmd.Dir = dir
				cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "HOME="+dir, "LATERAL_RUNTIME_DIR="+dir, "GORACE=atexit_sleep_ms=0")
				cmd.WaitDelay = 10 * time.Second
				out, err := cmd.CombinedOutput()
				got := slices.DeleteFunc(strings.Fields(string(out)), func(s string) bool { return name == "zsh" && s == "lateral" })
				slices.Sort(got)
				if err != nil || !slices.Equal(got, want) {
					t.Errorf("%q: %v %q, want %q", line, err, got, want)
				}
			}
		})
	}
}

// SPDX-License-Identifier: Apache-2.0

package process

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// Try runs lateral with the given arguments on the host. It returns the combined stdout and stderr,
// and the exit status.
func (h *Host) Try(args ...string) (output string, status int) {
	h.T.Helper()
	return h.try(h.command(h.Program, args...))
}

// Lateral runs lateral with the given arguments on the host and returns its output. It fails the
// test unless the exit status is 0.
func (h *Host) Lateral(args ...string) string {
	h.T.Helper()
	return h.mustRun(h.command(h.Program, args...))
}

// Type runs a shell command line on the host, as if a user had typed it, and returns the output.
// The command "lateral" runs h.Program. Type fails the test unless the exit status is 0.
func (h *Host) Type(line string) string {
	h.T.Helper()
	return h.mustRun(h.command("sh", "-c", `lateral() { command "$0" "$@"; }; `+line, h.Program))
}

// command returns a command that runs on the host. If the host is a booted Machine, the command
// runs inside the machine.
func (h *Host) command(name string, args ...string) *exec.Cmd {
	if h.systemdPID != 0 {
		return commandInMachine(h.systemdPID, name, args...)
	}
	cmd := h.Command(name, args...)
	cmd.Env = h.environment()
	return cmd
}

func (h *Host) try(cmd *exec.Cmd) (output string, status int) {
	h.T.Helper()
	out, err := cmd.CombinedOutput()
	return string(out), h.exitStatus(err)
}

func (h *Host) mustRun(cmd *exec.Cmd) string {
	h.T.Helper()
	output, status := h.try(cmd)
	if status != 0 {
		h.T.Fatalf("%s: %s: exit status %d\n%s", h.Name, cmd, status, output)
	}
	return output
}

// Invite runs "lateral invite" and returns the "lateral join" command line that it prints.
func (h *Host) Invite() string {
	h.T.Helper()
	output := h.Lateral("invite")
	for line := range strings.Lines(output) {
		if strings.HasPrefix(line, "lateral join ") {
			return line
		}
	}
	h.T.Fatalf("%s: no invitation in\n%s", h.Name, output)
	return ""
}

// AwaitOutput repeats a lateral command until it exits with the given status and its output
// contains text. Runs of white space in the output count as one space, so line wrapping does not
// matter.
func (h *Host) AwaitOutput(command string, status int, text string) {
	h.T.Helper()
	lab.Eventually(h.T, lab.MaxWait, func() error {
		output, got := h.Try(strings.Fields(command)...)
		if got != status || !strings.Contains(strings.Join(strings.Fields(output), " "), text) {
			return fmt.Errorf("%s: lateral %s: exit status %d, want %d and %q\n%s", h.Name, command, got, status, text, output)
		}
		return nil
	})
}

// AwaitReport repeats "lateral mesh", "status" or "doctor" with --json, until the command exits with
// the given status and its output satisfies HasCode.
func (h *Host) AwaitReport(command string, status int, code string, values ...string) {
	h.T.Helper()
	lab.Eventually(h.T, lab.MaxWait, func() error {
		output, got := h.Try(strings.Fields(command + " --json")...)
		if got != status || !HasCode(output, code, values...) {
			return fmt.Errorf("%s: lateral %s: exit status %d, want %d and the code %s with %q\n%s", h.Name, command, got, status, code, values, output)
		}
		return nil
	})
}

// HasCode reports whether the JSON output of "lateral mesh", "status" or "doctor" has an entry with
// the given health code that mentions all values, such as host names, paths or commands.
func HasCode(output, code string, values ...string) bool {
	var report struct{ Problems, Warnings, Findings []map[string]any }
	// The JSON object starts a line, and messages on standard error may surround it.
	_, object, _ := strings.Cut("\n"+output, "\n{")
	if err := json.NewDecoder(strings.NewReader("{" + object)).Decode(&report); err != nil {
		return false
	}
	return slices.ContainsFunc(slices.Concat(report.Problems, report.Warnings, report.Findings), func(entry map[string]any) bool {
		isMissing := func(value string) bool { return !strings.Contains(fmt.Sprint(entry), value) }
		return entry["code"] == code && !slices.ContainsFunc(values, isMissing)
	})
}

// AwaitReady waits until the service says that it is ready.
func (h *Host) AwaitReady() {
	h.T.Helper()
	lab.Eventually(h.T, transferTimeout, func() error {
		r, err := h.HTTP.Ready(h.T.Context())
		if err == nil && !r.Ready {
			return fmt.Errorf("%s is not ready: %v", h.Name, r.Reasons)
		}
		return err
	})
}

// Replication returns the service's replication status, as reported by "lateral stats".
func (h *Host) Replication() cache.OrderStatus {
	h.T.Helper()
	var all []cache.Status
	h.check(json.Unmarshal([]byte(h.Lateral("stats", "--json")), &all))
	if all[0].Order == nil {
		h.T.Fatalf("%s has no ordered region", h.Name)
	}
	return *all[0].Order
}

// AwaitProblem waits until h reports the cluster as unhealthy, with a problem that mentions the
// given host.
func (h *Host) AwaitProblem(of *Host) {
	h.T.Helper()
	h.AwaitStatus("a problem of "+of.Name, func(st web.ClusterStatus) bool {
		for _, p := range st.Problems {
			if strings.Contains(p.Text, of.Name) {
				return !st.Healthy
			}
		}
		return false
	})
}

// AwaitCode waits until h reports a problem with the given health code, and "lateral status" fails.
func (h *Host) AwaitCode(code string) {
	h.T.Helper()
	h.AwaitStatus("the problem "+code, func(st web.ClusterStatus) bool {
		for _, p := range st.Problems {
			if p.Code == code {
				return true
			}
		}
		return false
	})
	h.AwaitOutput("status", 1, "")
}

// AwaitHealthy waits until h reports the cluster as healthy.
func (h *Host) AwaitHealthy() {
	h.T.Helper()
	h.AwaitStatus("no problem", func(st web.ClusterStatus) bool { return st.Healthy })
}

// AwaitStatus waits until the cluster status satisfies wanted. It polls the HTTP endpoint behind
// "lateral status", because starting a process for every poll would slow the hosts down.
func (h *Host) AwaitStatus(what string, wanted func(web.ClusterStatus) bool) {
	h.T.Helper()
	lab.Eventually(h.T, lab.MaxWait, func() error {
		st, err := h.HTTP.Cluster(h.T.Context())
		if err == nil && !wanted(st) {
			return fmt.Errorf("%s: want %s: %+v", h.Name, what, st.Problems)
		}
		return err
	})
}

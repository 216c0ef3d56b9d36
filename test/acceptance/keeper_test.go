// SPDX-License-Identifier: Apache-2.0

//go:build linux

package acceptance

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/lab"
	"lateral/web"
)

// The databases of keepersCCF.
const (
	orderedDB = iota
	replicatedDB
	keptDatabases
)

// keepersCCF follows the file of lateral init. It has timeouts that no stall of a busy machine reaches.
const keepersCCF = `
jcs.default.cacheattributes.PersistWait=10m
jcs.region.Plain.cacheattributes.Mode=replicate
jcs.region.Plain.cacheattributes.RespMap=1
jcs.auxiliary.LTCP.attributes.LinkTimeout=2m
jcs.auxiliary.LTCP.attributes.MaxClockSkew=0
`

// A keeper is a host with a service that keeps its data on disk.
type keeper struct {
	*lab.Host
	t    *testing.T
	http *web.Client

	// Of the process that was started last.
	proc *lab.Proc
	dbs  [keptDatabases]*redis.Client
}

// newKeepers configures hosts, with more lines for their files, but starts no service.
func newKeepers(t *testing.T, hosts int, more string) (all []*keeper) {
	for _, h := range lab.New(t, lab.Options{Hosts: hosts, Route: netip.MustParsePrefix("224.0.0.0/4")}).Hosts {
		n := &keeper{Host: h, t: t}
		must(t, os.WriteFile(n.path("cache.ccf"), []byte(h.Run(binary, "init", "-")+keepersCCF+more), 0o600))
		n.http = web.NewClient("web", n.path("run/web.sock"))
		t.Cleanup(n.http.Close)
		all = append(all, n)
	}
	return all
}

func (n *keeper) path(name string) string { return filepath.Join(n.Dir, name) }

func (n *keeper) launch() {
	n.proc = n.Start(binary, "run", "--service", "web", "--config", n.path("cache.ccf"),
		"--runtime-dir", n.path("run"), "--state-dir", n.path("state"), "--resp", n.path("resp"))
}

// start returns when the service has read its files.
func (n *keeper) start() {
	n.launch()
	n.proc.WaitLine("msg=started", lab.Patience)
	for db := range n.dbs {
		client := redis.NewClient(&redis.Options{Network: "unix", Addr: n.path("resp"), DB: db, MaxRetries: -1, DialerRetries: 1,
			ReadTimeout: lab.Patience})
		n.t.Cleanup(func() { client.Close() })
		n.dbs[db] = client
	}
}

// awaitEnd returns the exit status, which is -1 after a kill.
func (n *keeper) awaitEnd() int {
	n.t.Helper()
	err := n.proc.Wait(lab.Patience)
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		return exit.ExitCode()
	}
	must(n.t, err)
	return 0
}

func (n *keeper) awaitReady() {
	n.t.Helper()
	lab.Eventually(n.t, lab.Patience, func() error {
		r, err := n.http.Ready(n.t.Context())
		if err == nil && !r.Ready {
			return fmt.Errorf("%s is not ready: %v", n.Name, r.Reasons)
		}
		return err
	})
}

// awaitWaiting waits until a service that is alone says that it waits for the files of the others.
func (n *keeper) awaitWaiting() {
	n.t.Helper()
	lab.Eventually(n.t, lab.Patience, func() error {
		r, err := n.http.Ready(n.t.Context())
		if r.Ready {
			n.t.Fatalf("%s is ready without the others", n.Name)
		}
		if err == nil && !strings.Contains(fmt.Sprint(r.Reasons), "newer data on disk") {
			return fmt.Errorf("%s is not ready: %v", n.Name, r.Reasons)
		}
		return err
	})
}

func (n *keeper) mustRun(args ...string) string {
	n.t.Helper()
	return n.Run(binary, append(args, "--runtime-dir", n.path("run"))...)
}

// awaitOutput repeats a command until it has an exit status and prints a text.
func (n *keeper) awaitOutput(command string, status int, text string) {
	n.t.Helper()
	lab.Eventually(n.t, lab.Patience, func() error {
		cmd := n.Command(binary, command, "--runtime-dir", n.path("run"))
		out, _ := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != status || !strings.Contains(string(out), text) {
			return fmt.Errorf("lateral %s: %v, want %d and %q\n%s", command, cmd.ProcessState, status, text, out)
		}
		return nil
	})
}

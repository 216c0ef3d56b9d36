// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/mutant"
)

// The limits are small, so that the cache is full within a second and a run needs little of its machine.
const (
	mebibyte    = 1 << 20
	maxMemory   = 64 * mebibyte
	lightMemory = 32 * mebibyte
	cacheLimit  = 12 * mebibyte
	backupsKept = 3
	maxFlushed  = 100 * mebibyte
)

// packages are the files that the machines install.
type packages struct {
	deb     string
	version string // the version of the package
	mutant  string // a mutated program to install over the package, or ""
}

func buildPackages(t *testing.T) packages {
	lab.DependOnSource(t)
	dir := t.TempDir()
	p := packages{deb: *deb}
	if p.deb == "" {
		runInRoot(t, "go", "run", "./packaging", "-arch", "amd64", "-format", "deb", "-version", "1.1.0", "-out", dir)
		p.deb = filepath.Join(dir, "lateral_1.1.0_amd64.deb")
	}
	p.version = runInRoot(t, "dpkg-deb", "--field", p.deb, "Version")
	name := lab.Mutant()
	if name == "" {
		return p
	}
	if !slices.ContainsFunc(mutant.Rules(t), func(r mutant.Rule) bool { return r.Name == name }) {
		t.Fatalf("there is no rule %s", name)
	}
	p.mutant = filepath.Join(dir, "mutant")
	runInRoot(t, "go", "build", "-overlay", lab.Overlay(t, dir, mutant.Sources(t)), "-ldflags=-s -w -X lateral.Version="+p.version, "-o", p.mutant, "./cmd/lateral")
	return p
}

func runInRoot(t *testing.T, name string, args ...string) string {
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = lab.Root(t)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out))
}

// found sets up a cluster as the guide describes, and starts the applications.
func (s *soak) found() {
	first := s.hosts[0]
	for _, h := range s.hosts {
		s.install(h)
		h.limitMemory()
		if h == first {
			h.Type("systemctl restart lateral && lateral invite")
		} else {
			s.join(h, first)
		}
	}
	s.awaitHealth()
	admin := first.Client()
	admin.Run("ACL SETUSER " + jobsUser + " on >" + jobsPassword + " ~* &* +@all")
	admin.Close()
	first.Type("echo " + s.traffic.password() + " | lateral config set requirepass -")
	for _, setting := range []string{"maxmemory-policy noeviction", "maxmemory-policy-db1 allkeys-lru", "notify-keyspace-events Kg$xe",
		fmt.Sprint("maxmemory-db1 ", cacheLimit), fmt.Sprint("backup-every 1m,keep=", backupsKept), fmt.Sprint("keep-flushed 2m,max=", maxFlushed)} {
		first.Lateral(append([]string{"config", "set"}, strings.Fields(setting)...)...)
	}
	s.fillCache(first, cacheLimit+mebibyte)
	for _, h := range s.withRole(full) {
		s.startClients(h)
	}
	s.check()
}

func (h *host) memoryLimit() int64 {
	if h.role == light {
		return lightMemory
	}
	return maxMemory
}

func (h *host) limitMemory() {
	h.Type(fmt.Sprintf("echo LATERAL_FLAGS=--maxmemory=%d >>/etc/lateral/flags", h.memoryLimit()))
}

var invitationForm = regexp.MustCompile(`lateral://\S+`)

// join adds h to the cluster with a new invitation from inviter.
func (s *soak) join(h, inviter *host, flags ...string) {
	if h.role != full {
		flags = append(flags, "--"+string(h.role))
	}
	invitation := invitationForm.FindString(inviter.Lateral("invite"))
	h.life.ends()
	h.Type(fmt.Sprintf("echo %s | lateral join %s -", invitation, strings.Join(flags, " ")))
	h.staleSecret = false
}

func (s *soak) install(h *host) {
	h.Install(s.packages.deb)
	if s.packages.mutant != "" {
		h.Put(s.packages.mutant, "/usr/bin/lateral")
		h.Type("echo " + mutant.Env + "=" + lab.Mutant() + " >>/etc/lateral/flags")
	}
}

// addLight adds a light host.
func (s *soak) addLight() {
	h := &host{Machine: process.NewMachine(s.Hosts[len(s.hosts)]), role: light}
	s.meter.watch(h)
	s.install(h)
	h.limitMemory()
	s.hosts = append(s.hosts, h)
	for _, other := range s.hosts {
		other.life = life{pid: other.life.pid} // reset the samples, because the new host adds connections
	}
	s.takeOn(h, step{name: "add a light host", run: func(s *soak, h *host) {
		s.excuse(h)
		s.add(h, s.otherCopy(h))
	}})
}

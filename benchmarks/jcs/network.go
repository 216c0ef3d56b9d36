// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"lateral/benchmarks/internal/harness"
)

// privateNetwork reports whether processes can have a network of their own.
func privateNetwork() bool {
	_, err := exec.LookPath("ip")
	return err == nil && os.Geteuid() == 0
}

// isolate gives a command a network namespace, in which it has to call loopbackUp.
func isolate(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET} }

func loopbackUp() error { return tool("ip", "link", "set", "lo", "up") }

// withEngines builds the drivers of some engines while there is a network. Then it runs the scenario again, and
// measures there. With root that process has nothing but loopback: JCS 1.3 listens on all interfaces.
func withEngines(r *harness.Run, es []*engine, measure func() error) error {
	if len(r.Step) > 0 {
		if privateNetwork() {
			if err := loopbackUp(); err != nil {
				return err
			}
		}
		return measure()
	}
	if err := missing(es, exec.LookPath); err != nil {
		return err
	}
	began := time.Now()
	if slices.ContainsFunc(es, func(e *engine) bool { return e.java }) {
		log.Print("building the Java driver")
		if err := buildJava(r); err != nil {
			return err
		}
	}
	cmd := r.Again("measure", time.Since(began).String()) // compare counts the build against its time
	if privateNetwork() {
		isolate(cmd)
	}
	return r.Complete("the measurement", cmd)
}

// cut drops silently what passes between A and B: all that is on lo, as they talk
// to each other alone; of redis what passes between B and the server.
func (e *engine) cut() error  { return e.rules("-A") }
func (e *engine) heal() error { return e.rules("-D") }

func (e *engine) rules(how string) error {
	if !e.redis {
		return tool("iptables", "-w", how, "INPUT", "-i", "lo", "-j", "DROP")
	}
	for _, end := range []string{"-s", "-d"} {
		if err := tool("iptables", "-w", how, "INPUT", "-i", "lo", end, redisForB, "-j", "DROP"); err != nil {
			return err
		}
	}
	return nil
}

func tool(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %v: %w: %s", name, args, err, out)
	}
	return nil
}

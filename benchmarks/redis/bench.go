// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"

	"lateral/benchmarks/internal/harness"
)

// A product is a program that serves Redis clients.
type product struct {
	name, program string
	server        bool // Redis or Valkey
}

// errNoServer refuses an empty -servers in a scenario whose results are ratios to a server.
var errNoServer = errors.New("-servers must not be empty in this scenario")

// A bench is the products that a scenario compares.
type bench struct {
	tools       string
	serverNames []string

	run       *harness.Run
	lateral   product
	servers   []product
	baselines []product // at most one other build of Lateral
}

// productFlags defines the flags that choose the programs.
func (b *bench) productFlags(flags *flag.FlagSet, servers ...string) {
	flags.StringVar(&b.lateral.program, "lateral", "", "the program (default: built from this tree)")
	flags.StringVar(&b.tools, "tools", ".ci/.tools", "where .ci/run has installed the servers and BullMQ")
	b.serverNames = servers
	flags.Func("servers", "names of installed servers, or paths of programs (default "+strings.Join(servers, ",")+")", func(list string) error {
		b.serverNames = strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
		return nil
	})
}

func (b *bench) baselineFlag(flags *flag.FlagSet) {
	flags.Func("baseline", "another build of Lateral to compare with; -write omits its results", func(program string) error {
		b.baselines = []product{{name: "baseline", program: program}}
		return nil
	})
}

// open finds the servers, builds Lateral, and prints the machine.
func (b *bench) open(r *harness.Run) (err error) {
	b.run = r
	for _, program := range b.serverNames {
		if !strings.Contains(program, "/") {
			program = filepath.Join(b.tools, "servers", program, "bin", "redis-server")
		}
		version, err := exec.Command(program, "--version").Output()
		if err != nil {
			return fmt.Errorf("%w; .ci/run servers installs it", err)
		}
		name, _, _ := strings.Cut(string(version), " ")
		b.servers = append(b.servers, product{name: name, program: program, server: true})
	}
	b.lateral.name = "Lateral"
	b.lateral.program, err = r.Lateral(b.lateral.program)
	if err != nil {
		return err
	}
	harness.PrintMachine()
	if len(b.servers) > 0 {
		fmt.Println("compared with", b.serverVersions())
	}
	return nil
}

// openWithOneServer is open for a table that has columns for one server only.
func (b *bench) openWithOneServer(r *harness.Run) error {
	if len(b.serverNames) > 1 {
		return errors.New("-servers takes one server in this scenario")
	}
	return b.open(r)
}

// products has Lateral first.
func (b *bench) products() []product { return append([]product{b.lateral}, b.servers...) }

// provenance returns the sentence that states the command and the machine of a published table.
func (b *bench) provenance() string {
	text := fmt.Sprintf("Measured by `go run ./benchmarks/redis %s` on %s", publicCommand(b.run.Line), harness.Machine())
	if len(b.servers) > 0 {
		text += ", with " + b.serverVersions()
	}
	return text + "."
}

// publicCommand formats a command line for a shell, without -write and the flags for local paths.
func publicCommand(line []string) string {
	var words []string
	for i := 0; i < len(line); i++ {
		word := line[i]
		name, _, hasValue := strings.Cut(word, "=")
		switch name {
		case "-write", "-keep":
		case "-lateral", "-baseline", "-tools", "-dir", "-plugin":
			if !hasValue {
				i++
			}
		default:
			if word == "" || strings.ContainsAny(word, " |*?()[]$\\") {
				word = "'" + word + "'"
			}
			words = append(words, word)
		}
	}
	return strings.Join(words, " ")
}

func (b *bench) serverVersions() string {
	var versions []string
	for _, p := range b.servers {
		versions = append(versions, p.name+" "+harness.Version(p.program, "--version"))
	}
	return strings.Join(versions, " and ")
}

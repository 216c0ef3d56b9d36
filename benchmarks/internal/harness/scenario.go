// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package harness is what the two benchmark programs share: the command line, the processes of a run, their CPU time
// and memory, interleaved rounds, and Markdown tables. It imports nothing of the product.
package harness

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// A Scenario is a measurement that the command line names.
type Scenario struct {
	Name, About string
	Dir         string // the default of -dir; empty for the system's temporary directory
	Job         Job
}

// A Job holds the flags of a scenario, and prints its figures. It returns an error if a figure is out of its bounds.
type Job interface {
	Flags(*flag.FlagSet)
	Measure(*Run) error
}

// A Run owns the directory and the processes of one execution of a scenario.
type Run struct {
	Dir  string
	Line []string // the scenario's name and flags
	Step []string // the arguments of Again in a process that it has started, and else empty

	mu        sync.Mutex // guards the rest
	processes []*Process
	ended     bool
}

// These variables carry Run.Dir and Run.Step to a process of Again.
const dirVariable, stepVariable = "BENCHMARK_DIR", "BENCHMARK_STEP"

// Main runs the scenario that the command line names, or lists all.
func Main(program string, scenarios []Scenario) {
	log.SetFlags(0)
	if len(os.Args) < 2 || slices.Contains([]string{"-h", "-help", "--help"}, os.Args[1]) {
		fmt.Printf("usage: go run ./benchmarks/%s SCENARIO [flags]\n\n", program)
		for _, s := range scenarios {
			fmt.Printf("  %-10s %s\n", s.Name, s.About)
		}
		fmt.Println("\nSCENARIO -h lists the flags.")
		return
	}
	interrupt := make(chan os.Signal, 1)
	signal.Notify(interrupt, os.Interrupt, syscall.SIGTERM)
	err := Execute(scenarios, os.Args[1:], interrupt)
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		log.Fatalf("%s: %v", os.Args[1], err)
	}
}

// Execute runs the scenario of a command line until it ends or is interrupted. No process or file of it remains.
func Execute(scenarios []Scenario, line []string, interrupt <-chan os.Signal) error {
	i := slices.IndexFunc(scenarios, func(s Scenario) bool { return s.Name == line[0] })
	if i < 0 {
		return errors.New("there is no such scenario; without arguments the program lists them")
	}
	s := scenarios[i]
	flags := flag.NewFlagSet(s.Name, flag.ContinueOnError)
	parent := flags.String("dir", s.Dir, "the directory below which data and logs are written")
	keep := flags.Bool("keep", false, "leave the logs of the processes behind, and say where")
	s.Job.Flags(flags)
	if err := flags.Parse(line[1:]); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("%q is no flag", flags.Arg(0))
	}
	r := &Run{Dir: os.Getenv(dirVariable), Line: line, Step: strings.Fields(os.Getenv(stepVariable))}
	if len(r.Step) == 0 {
		dir, err := os.MkdirTemp(*parent, s.Name)
		if err != nil {
			return err
		}
		r.Dir, err = filepath.Abs(dir)
		if err != nil {
			return err
		}
		if *keep {
			log.Print("the files are in ", r.Dir)
		} else {
			defer os.RemoveAll(r.Dir)
		}
	}
	defer r.end()
	done := make(chan error, 1)
	go func() { done <- s.Job.Measure(r) }()
	select {
	case err := <-done:
		return err
	case <-interrupt:
		return errors.New("interrupted")
	}
}

// Self is the path at which Linux offers a process its own program.
const Self = "/proc/self/exe"

// Again returns a command that runs a step of the same scenario, with the same flags and directory. A step has a heap
// of its own, so that no measurement of memory or of the collector includes what an earlier one has left.
func (r *Run) Again(step ...string) *exec.Cmd {
	cmd := exec.Command(Self, r.Line...)
	cmd.Env = append(os.Environ(), dirVariable+"="+r.Dir, stepVariable+"="+strings.Join(step, " "))
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd
}

// Root returns the top of the clone in which the program runs.
func Root() (string, error) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "lateral").Output()
	if err != nil {
		return "", fmt.Errorf("the working directory is not in a clone of Lateral: %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// Lateral returns the given path of the program, or else that of a new build from this tree.
func (r *Run) Lateral(given string) (string, error) {
	if given != "" {
		return given, nil
	}
	path := filepath.Join(r.Dir, "lateral")
	build := exec.Command("go", "build", "-o", path, "lateral/cmd/lateral")
	build.Stderr = os.Stderr
	return path, r.Complete("go build", build)
}

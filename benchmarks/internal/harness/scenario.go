// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package harness holds the code that the two benchmark programs share. It parses the command line,
// manages child processes, measures their CPU time and memory, interleaves rounds, and prints
// Markdown tables. It imports no other package of Lateral.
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

// A Scenario is a benchmark that the user selects by name on the command line.
type Scenario struct {
	Name, About string
	Dir         string // the default of -dir; empty for the system's temporary directory
	Job         Job
}

// A Job implements a Scenario. Flags registers the scenario's flags. Measure runs the benchmark and
// prints the results, and returns an error if a result is out of bounds.
type Job interface {
	Flags(*flag.FlagSet)
	Measure(*Run) error
}

// A Run owns the directory and the processes of one execution of a scenario.
type Run struct {
	Dir  string
	Line []string // the scenario's name and flags
	Step []string // the arguments of Again, in a process started by Again; otherwise empty

	mu        sync.Mutex // guards the fields below
	processes []*Process
	ended     bool
}

// These environment variables pass Run.Dir and Run.Step to a process started by Run.Again.
const dirVariable, stepVariable = "BENCHMARK_DIR", "BENCHMARK_STEP"

// Main runs the scenario named on the command line. Without arguments, it lists the scenarios.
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

// Execute runs the scenario named by line[0], with the rest of line as flags, until it finishes or
// is interrupted. It then kills the scenario's processes and, unless -keep is given, removes its
// files.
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
	// A process started by Run.Again reuses its parent's directory. Only the top-level process
	// creates and removes one.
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

// Self is the path through which a Linux process can run its own executable.
const Self = "/proc/self/exe"

// Again returns a command that runs one step of the scenario in a new process, with the same flags
// and directory. Each step gets a fresh heap, so that earlier steps cannot distort its measurements
// of memory or garbage collection.
func (r *Run) Again(step ...string) *exec.Cmd {
	cmd := exec.Command(Self, r.Line...)
	cmd.Env = append(os.Environ(), dirVariable+"="+r.Dir, stepVariable+"="+strings.Join(step, " "))
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd
}

// Root returns the root directory of the Lateral checkout that contains the working directory.
func Root() (string, error) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "lateral").Output()
	if err != nil {
		return "", fmt.Errorf("the working directory is not in a clone of Lateral: %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// Lateral returns the path of the lateral binary to benchmark. If given is empty, it builds one
// from the working tree.
func (r *Run) Lateral(given string) (string, error) {
	if given != "" {
		return given, nil
	}
	path := filepath.Join(r.Dir, "lateral")
	build := exec.Command("go", "build", "-o", path, "lateral/cmd/lateral")
	build.Stderr = os.Stderr
	return path, r.Complete("go build", build)
}

// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A report is a whole run. Figures are by row and engine, one for each round.
type report struct {
	Machine  string                       `json:"machine"`
	Date     string                       `json:"date"`
	Command  string                       `json:"command"`
	Loads    []string                     `json:"loads"` // before, and after each part: what is measured is in these
	Took     float64                      `json:"took_seconds"`
	Settings settings                     `json:"settings"`
	Rounds   int                          `json:"rounds"` // that were made
	Private  bool                         `json:"private_network"`
	Engines  []string                     `json:"engines"`
	Figures  map[string]map[string][]cell `json:"figures"` // by row, then engine
	Notes    []string                     `json:"notes"`

	run     *harness.Run
	end     time.Time     // nothing is begun after this
	longest time.Duration // of the rounds
}

func (r *report) add(e *engine, f harness.Figures) {
	for id, v := range f {
		if r.Figures[id] == nil {
			r.Figures[id] = map[string][]cell{}
		}
		r.Figures[id][e.short] = append(r.Figures[id][e.short], cell(v))
	}
}

// note keeps what went wrong with one engine: the others go on.
func (r *report) note(part string, e *engine, err error) {
	text := strings.TrimSpace(err.Error())
	log.Printf("%s, %s: %s", part, e.name, text)
	first, _, _ := strings.Cut(text, "\n")
	r.Notes = append(r.Notes, fmt.Sprintf("%s, %s: %s", part, e.name, first))
}

// runParts measures. The time for everything counts from began.
func runParts(run *harness.Run, es []*engine, todo []string, s settings, began time.Time) *report {
	machine := fmt.Sprintf("%s; java %s; redis %s", harness.Machine(), harness.Version("java", "-version"), harness.Version("redis-server", "--version"))
	r := &report{run: run, Machine: machine, Date: time.Now().UTC().Format("2006-01-02 15:04 UTC"), Command: "go run ./benchmarks/jcs " + strings.Join(run.Line, " "),
		Settings: s, Private: privateNetwork(), Engines: shorts(es), Figures: map[string]map[string][]cell{}, Loads: []string{harness.Load()}}
	r.end = began.Add(r.Settings.Within + time.Minute)
	if slices.Contains(todo, "rounds") { // one first: what time may cut short is a further one
		r.interleaved(es, began, 1)
	}
	for _, part := range todo {
		switch part {
		case "hold":
			r.each(part, es, holding)
		case "fail":
			r.each(part, es, failing)
		case "split":
			r.splits(es)
		case "rounds":
			r.interleaved(es, began, r.Settings.Rounds)
			continue
		}
		r.Loads = append(r.Loads, harness.Load())
	}
	r.Took = time.Since(began).Seconds()
	return r
}

// each runs a part once for each engine.
func (r *report) each(part string, es []*engine, measure func(*harness.Run, *engine, settings) (harness.Figures, error)) {
	for _, e := range es {
		began := time.Now()
		if began.After(r.end) {
			r.note(part, e, fmt.Errorf("left out: the %v for everything are over", r.Settings.Within))
			continue
		}
		f, err := measure(r.run, e, r.Settings)
		if err != nil {
			r.note(part, e, err)
		}
		r.add(e, f)
		log.Printf("%s, %s: %.1f s", part, e.name, time.Since(began).Seconds())
	}
}

// interleaved takes each round through all engines, so that whatever else the
// machine does falls on all of them, for as many rounds as there is time for.
func (r *report) interleaved(es []*engine, began time.Time, rounds int) {
	for r.Rounds < rounds {
		if r.Rounds > 0 && time.Since(began)+r.longest > r.Settings.Within {
			r.Notes = append(r.Notes, fmt.Sprintf("%d rounds of %d: another would not have ended within %v", r.Rounds, r.Settings.Rounds, r.Settings.Within))
			return
		}
		at := time.Now()
		r.each(fmt.Sprintf("round %d", r.Rounds+1), es, round)
		r.longest = max(r.longest, time.Since(at))
		r.Rounds++
		r.Loads = append(r.Loads, harness.Load())
	}
}

// splits partitions all engines at one time, each in a network of its own: they
// do little, but it takes two minutes.
func (r *report) splits(es []*engine) {
	if !r.Private {
		r.Notes = append(r.Notes, "split: left out: a partition needs root, Linux, ip and iptables")
		return
	}
	if time.Now().After(r.end) {
		r.Notes = append(r.Notes, fmt.Sprintf("split: left out: the %v for everything are over", r.Settings.Within))
		return
	}
	began := time.Now()
	figures, errs := make([]harness.Figures, len(es)), make([]error, len(es))
	var running sync.WaitGroup
	for i, e := range es {
		running.Go(func() { figures[i], errs[i] = r.split(e) })
	}
	running.Wait()
	for i, e := range es {
		if errs[i] != nil {
			r.note("split", e, errs[i])
		}
		r.add(e, figures[i])
	}
	log.Printf("split, all at once: %.1f s", time.Since(began).Seconds())
}

// split runs splitInside in a new process. It may return figures with an error.
func (r *report) split(e *engine) (harness.Figures, error) {
	var out bytes.Buffer
	cmd := r.run.Again("split", e.short)
	cmd.Stdout = &out
	isolate(cmd)
	if err := r.run.Complete("split", cmd); err != nil {
		return nil, err
	}
	var result splitResult
	if err := json.Unmarshal(out.Bytes(), &result); err != nil {
		return nil, fmt.Errorf("it said %q: %w", &out, err)
	}
	f := harness.Figures{}
	for id, v := range result.Figures {
		f[id] = float64(v)
	}
	if result.Note != "" {
		return f, errors.New(result.Note)
	}
	return f, nil
}

var compareSection = harness.Section{Name: "compare", Command: "go run ./benchmarks/jcs compare"}

// writeFiles writes the raw results, the plots, and the tables of the page.
func (r *report) writeFiles(dir string) error {
	js, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	files := map[string]string{"benchmarks/results/compare.txt": r.text(), "benchmarks/results/compare.json": string(js) + "\n"}
	for name, svg := range r.plots() {
		files["docs/benchmarks/"+name+".svg"] = svg
	}
	if err := compareSection.Replace(filepath.Join(dir, "docs/jcs/benchmarks.md"), r.markdown()); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(dir, "docs/benchmarks"), 0o755); err != nil {
		return err
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
		log.Print("written: ", name)
	}
	return nil
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
)

// A saved plan starts with one line of JSON for its settings, followed by one line per step with its time and command.

func planFile(rule string) string {
	return filepath.Join("testdata", "mutants", rule+".plan")
}

func savePlan(t *testing.T, file string, p *Plan) {
	t.Helper()
	head := *p
	head.Steps = nil
	text, err := json.Marshal(head)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range p.Steps {
		text = fmt.Appendf(text, "\n%v %s", s.At, s)
	}
	if err := os.WriteFile(file, append(text, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
}

func loadPlan(t *testing.T, file string) *Plan {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	head, steps, _ := strings.Cut(string(text), "\n")
	p := new(Plan)
	decoder := json.NewDecoder(strings.NewReader(head))
	decoder.DisallowUnknownFields() // a setting that was renamed would silently be zero
	if err := decoder.Decode(p); err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	for line := range strings.Lines(steps) {
		at, rest, _ := strings.Cut(line, " ")
		s, err := parseStep(strings.Fields(rest))
		if err == nil {
			s.At, err = time.ParseDuration(at)
		}
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		p.Steps = append(p.Steps, s)
	}
	return p
}

func TestPlanIsSavedWhole(t *testing.T) {
	file := filepath.Join(t.TempDir(), "plan")
	for seed := range uint64(300) {
		p := Make(seed)
		savePlan(t, file, p)
		if loaded := loadPlan(t, file); !reflect.DeepEqual(loaded, p) {
			t.Fatalf("saved\n%s\nloaded\n%s", p, loaded)
		}
	}
}

func TestEachMutantHasPlan(t *testing.T) {
	rules := scheduledRules(t)
	for _, m := range rules {
		if p := loadPlan(t, planFile(m.Name)); len(p.Steps) == 0 {
			t.Errorf("the plan of %s has no steps", m.Name)
		}
	}
	files, err := filepath.Glob(planFile("*"))
	if err != nil || len(files) != len(rules) {
		t.Errorf("%d plans for %d rules: %v", len(files), len(rules), err)
	}
}

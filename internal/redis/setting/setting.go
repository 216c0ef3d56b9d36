// SPDX-License-Identifier: Apache-2.0

// Package setting has the settings with Redis's names, each as one row of a table.
//
// The row gives a setting its flag and variable of lateral run, its line in a redis.conf, its place in CONFIG GET, CONFIG SET
// and lateral config, its help, and its entry in the manual. Code reads a value by the row, from Values.
package setting

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"

	"lateral/internal/storage/eviction"
)

// A Scope says whose a setting is, and when it can change.
type Scope int

// The scopes.
const (
	Cluster Scope = iota // CONFIG SET changes it on all hosts for good, in place of their flags
	Host                 // CONFIG SET changes it on one host, until that restarts
	Start                // a host reads it at its start
)

// A Setting is a row of the table.
type Setting struct {
	Name    string
	Alias   string // an earlier name
	Type    Type
	Default string // "" is none
	Scope   Scope
	Help    string

	// Harmless says that hosts give the same answers although their values differ.
	Harmless bool
	// Published says that the flag of one host counts for all, as the copies must evict alike. The node applies it.
	Published bool

	index   int
	initial Value // of Default
}

// Access is the name under which hosts compare their passwords, users and renamed commands. Peers send it.
const Access = "access (requirepass, users, rename-command)"

var table []*Setting

func add(s Setting) *Setting {
	s.index = len(table)
	if s.Default != "" {
		var err error
		s.initial, err = s.Type.Parse(s.Default)
		if err != nil {
			panic("the default of " + s.Name + ": " + err.Error())
		}
	}
	table = append(table, &s)
	return &s
}

// All returns the rows by scope and name.
func All() []*Setting {
	return slices.SortedFunc(slices.Values(table), func(a, b *Setting) int {
		return cmp.Or(cmp.Compare(a.Scope, b.Scope), cmp.Compare(a.Name, b.Name))
	})
}

// anyDatabase ends the name of a row that stands for one setting of each database.
const anyDatabase = "N"

// PerDatabase reports whether the name ends in a placeholder for the number of a database.
func (s *Setting) PerDatabase() bool { return strings.HasSuffix(s.Name, anyDatabase) }

// Lookup returns the row of a name or an alias in lower case, or nil.
func Lookup(name string) *Setting {
	if _, ofDatabase := eviction.DatabaseOf(name); ofDatabase {
		name = strings.TrimRight(name, "0123456789") + anyDatabase
	}
	for _, s := range table {
		if name == s.Name || (name == s.Alias && name != "") {
			return s
		}
	}
	return nil
}

// CurrentName returns the name for an alias, and any other word as it is.
func CurrentName(word string) string {
	if s := Lookup(word); s != nil && word == s.Alias {
		return s.Name
	}
	return word
}

// Parse checks a text that replaces or amends the value old.
func (s *Setting) Parse(text string, old Value) (Value, error) {
	if s.Type.cumulative {
		text = old.Text + " " + text
	}
	return s.Type.Parse(text)
}

// Values has a value for each row, which is at first the default. It may be used concurrently, and takes no lock.
type Values []atomic.Pointer[Value]

// NewValues returns the defaults.
func NewValues() Values {
	v := make(Values, len(table))
	for i, s := range table {
		v[i].Store(&s.initial)
	}
	return v
}

// Get returns the value of a setting.
func (v Values) Get(s *Setting) Value { return *v[s.index].Load() }

// Set replaces it.
func (v Values) Set(s *Setting, value Value) { v[s.index].Store(&value) }

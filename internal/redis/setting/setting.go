// SPDX-License-Identifier: Apache-2.0

// Package setting defines the configuration settings that have Redis's names, as rows of one table.
//
// A setting's row provides its flag and environment variable for lateral run, its directive in
// redis.conf, its support in CONFIG GET, CONFIG SET and lateral config, its help text, and its
// entry in the manual. To read the current value, pass the row to Values.Get.
package setting

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/storage/eviction"
)

// A Scope says whether a setting applies to the cluster or to one host, and when it can change.
type Scope int

// The scopes.
const (
	Cluster Scope = iota // CONFIG SET changes it permanently on all hosts, overriding their flags
	Host                 // CONFIG SET changes it on one host, until that host restarts
	Start                // the setting is read only when a host starts
)

// A Setting describes one configuration setting. It is a row of this package's table.
type Setting struct {
	Name    string
	Alias   string // an older name that is also accepted
	Type    Type
	Default string // "" means that there is no default
	Scope   Scope
	Help    string

	// OwnFlag is a flag of Lateral's own that sets the same thing, such as log-level for loglevel. Either
	// flag overrides the variables of both.
	OwnFlag string
	// NoVariable is set if applications may use the name of the variable for their own purposes.
	NoVariable bool
	// EmptyFlagIsUnset lets a script pass a flag such as --requirepass "$PASSWORD" without checking for an
	// empty value. Such a flag, and its variable, also override the same directive in --redis-line.
	EmptyFlagIsUnset bool

	// Hosts says how the values on different hosts must relate, and When says which hosts compare them.
	// For a setting that can change while a host runs, the defaults are cache.MustAgree and InForce.
	Hosts cache.AgreementRule
	When  Occasion
	// Published means that a flag given on one host applies to all hosts. This is used for eviction
	// settings, because all replicas must evict the same keys. Such a setting is applied by the
	// node, and not by the Redis server.
	Published bool

	index   int
	initial Value // the parsed form of Default
}

// Access is the name of the pseudo-setting under which hosts compare their passwords, users and
// renamed commands. The name is sent between peers.
const Access = "access (requirepass, users, rename-command)"

// OpenAccess is the value of Access on a host whose clients need no password.
const OpenAccess = "open without a password"

var table []*Setting

func add(s Setting) *Setting {
	s.index = len(table)
	if s.Scope != Start {
		s.Hosts, s.When = cmp.Or(s.Hosts, cache.MustAgree), cmp.Or(s.When, InForce)
	}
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

// All returns the rows, sorted by scope and then by name.
func All() []*Setting {
	return slices.SortedFunc(slices.Values(table), func(a, b *Setting) int {
		return cmp.Or(cmp.Compare(a.Scope, b.Scope), cmp.Compare(a.Name, b.Name))
	})
}

// anyDatabase is the placeholder for a database number, at the end of the name of a per-database
// setting.
const anyDatabase = "N"

// PerDatabase reports whether the name ends in a placeholder for the number of a database.
func (s *Setting) PerDatabase() bool { return strings.HasSuffix(s.Name, anyDatabase) }

// DatabaseOf returns the database number in the name of a per-database setting.
func DatabaseOf(name string) (number int, ok bool) {
	// The number has the same syntax in all such settings.
	if digits, found := strings.CutPrefix(name, databaseFsync); found {
		name = eviction.DatabaseLimit + digits
	}
	return eviction.DatabaseOf(name)
}

// Lookup returns the row with the given lower-case name or alias, or nil.
func Lookup(name string) *Setting {
	if _, ofDatabase := DatabaseOf(name); ofDatabase {
		name = strings.TrimRight(name, "0123456789") + anyDatabase
	}
	for _, s := range table {
		if name == s.Name || (name == s.Alias && name != "") {
			return s
		}
	}
	return nil
}

// Variable returns the environment variable for a setting or flag, such as LATERAL_BACKUP_DIR for
// backup-dir.
func Variable(name string) string {
	return "LATERAL_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
}

// CurrentName returns the current name of a setting if word is its alias. Otherwise it returns word
// unchanged.
func CurrentName(word string) string {
	if s := Lookup(word); s != nil && word == s.Alias {
		return s.Name
	}
	return word
}

// Parse parses a new value for the setting. old is the current value. For a type whose values list
// only what they change, such as client-output-buffer-limit, the text amends old instead of
// replacing it.
func (s *Setting) Parse(text string, old Value) (Value, error) {
	if s.Type.cumulative {
		text = old.Text + " " + text
	}
	return s.Type.Parse(text)
}

// Values holds the current value of every setting. It is lock-free, and safe for concurrent use.
type Values []atomic.Pointer[Value]

// NewValues returns a Values with every setting at its default.
func NewValues() Values {
	v := make(Values, len(table))
	for i, s := range table {
		v[i].Store(&s.initial)
	}
	return v
}

// Get returns the value of a setting.
func (v Values) Get(s *Setting) Value { return *v[s.index].Load() }

// Set replaces the value of a setting.
func (v Values) Set(s *Setting, value Value) { v[s.index].Store(&value) }

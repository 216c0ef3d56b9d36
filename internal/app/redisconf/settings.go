// SPDX-License-Identifier: Apache-2.0

package redisconf

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/setting"
)

// Settings holds the result of reading redis.conf files and flags. Most fields are zero if their
// directive is absent.
type Settings struct {
	setting.Values // paths are resolved against dir; the password is redacted

	Bind       []Address
	UnixSocket string
	TLS        TLS
	Password   *Password

	Users     acl.Users
	UsersFile string
	Renames   acl.Renames

	Dir        string
	Snapshot   string   // the path of Redis's RDB file
	AOF        []string // paths of Redis's AOF manifest, and of Redis 6's single AOF
	AppendOnly bool
	Persist    bool // snapshots or the append-only file are on
	// the save directive turns snapshots off, and the append-only file is off too
	Volatile  bool
	MaxMemory int64

	Unprotected bool // protected-mode no

	Files    []string      // files that were read, including included files
	Findings []ccf.Finding // warnings and notes

	last       map[string]Line // last line of each directive
	directives map[string]cache.Setting
}

// An Address is an argument of bind.
type Address struct {
	Host     string // * is 0.0.0.0, and ::* is ::
	Optional bool   // written with "-": skipped if this host lacks the address
}

func defaults() Settings {
	return Settings{Values: setting.NewValues(), last: map[string]Line{}, directives: map[string]cache.Setting{}}
}

// Has reports whether a directive was given, in a file or as a flag.
func (s *Settings) Has(name string) bool { return s.last[name].Name != "" }

// HasFlag reports whether the effective value of a directive comes from a flag.
func (s *Settings) HasFlag(name string) bool { return s.Has(name) && s.last[name].isFlag() }

// Where returns the position of a directive's last line, which is the line in effect.
func (s *Settings) Where(name string) ccf.Pos { return s.last[name].Pos }

// Redacted is shown in place of a secret.
const Redacted = "(redacted)"

// Directives returns the effective value of each setting that was given, with its position.
func (s *Settings) Directives() map[string]cache.Setting { return maps.Clone(s.directives) }

// Differences returns the names of the directives that differ between s and old, including those
// that only one of them has.
func (s *Settings) Differences(old *Settings) (changed []string) {
	all := maps.Clone(s.last)
	maps.Copy(all, old.last)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if !slices.Equal(s.last[name].Args, old.last[name].Args) {
			changed = append(changed, name)
		}
	}
	return changed
}

// Finding returns a finding located at the last line of the named directive.
func (s *Settings) Finding(severity ccf.Severity, name, saw, why, do string) ccf.Finding {
	return finding(severity, s.last[name], &console.Problem{Saw: saw, Why: why, Do: do})
}

func finding(severity ccf.Severity, l Line, err error) ccf.Finding {
	p := console.ProblemOf(err)
	f := ccf.Finding{File: l.Pos.File, Line: l.Pos.Line, Severity: severity, Saw: p.Saw, Why: p.Why, Do: p.Do}
	if !l.isFlag() {
		f.Key = l.Name
	}
	return f
}

func errorWithRemedy(saw, do string) error { return &console.Problem{Saw: saw, Do: do} }

// fail records an error for a line, unless maxErrors has been reached.
func (r *reader) fail(l Line, err error) {
	if len(r.errs) < maxErrors {
		r.errs = append(r.errs, finding(ccf.Error, l, err))
	}
}

// errUnused marks a valid Redis directive that has no effect in Lateral.
var errUnused = errors.New("no equivalent")

// apply validates one line and applies its directive. Errors and unused directives are collected in
// r.
func (r *reader) apply(l Line) {
	// Translate old directive names to their current names.
	l.Name = setting.CurrentName(l.Name)
	if l.Name == "slaveof" {
		l.Name = "replicaof"
	}
	if !Known(l.Name) {
		r.fail(l, unknown(l.Name))
		return
	}
	// Like Redis, split a single quoted argument into words, as in save "60 1".
	if TakesSeveral(l.Name) && len(l.Args) == 1 {
		l.Args = splitOnce(l.Args[0])
	}
	err := checkArity(l)
	switch row := setting.Lookup(l.Name); {
	case err != nil:
	case row != nil:
		err = r.set(row, l)
	default:
		err = r.applyNonSetting(l)
	}
	switch {
	case errors.Is(err, errUnused):
		r.unused = append(r.unused, l)
	case err != nil:
		r.fail(l, err)
		return
	}
	r.last[l.Name] = l
}

func splitOnce(word string) []string {
	if words := strings.Fields(word); len(words) > 0 {
		return words
	}
	return []string{""}
}

func checkArity(l Line) error {
	switch {
	case len(l.Args) == 0:
		return errorWithRemedy("the value is missing", `write it after the name; "" is the empty value`)
	case len(l.Args) > 1 && !TakesSeveral(l.Name):
		return errorWithRemedy("more than one value", "put a value with blanks in quotes, and a comment on a line of its own")
	}
	return nil
}

func unknown(name string) error {
	p := &console.Problem{Saw: "unknown directive", Why: "it might restrict access, so it is not skipped", Do: "correct or remove the line"}
	if near := ccf.Nearest(name, Names()); near != "" {
		p.Saw += ", did you mean " + near + "?"
	}
	return p
}

// lastValue returns the first argument of a directive's last line, or "".
func (r *reader) lastValue(name string) string {
	if args := r.last[name].Args; len(args) > 0 {
		return args[0]
	}
	return ""
}

func (r *reader) is(name, value string) bool { return strings.EqualFold(r.lastValue(name), value) }

// finish derives the settings that depend on several directives, and adds the final findings. It
// runs after all lines have been applied.
func (r *reader) finish() {
	for _, row := range setting.All() {
		if row.Type.Path {
			r.Set(row, setting.Value{Text: r.path(r.last[row.Name], r.Get(row).Text)})
		}
	}
	r.UnixSocket = r.Get(setting.Socket).Text
	r.Snapshot = filepath.Join(r.Dir, cmp.Or(r.lastValue("dbfilename"), "dump.rdb"))
	name := cmp.Or(r.lastValue("appendfilename"), "appendonly.aof")
	r.AOF = []string{filepath.Join(r.Dir, cmp.Or(r.lastValue("appenddirname"), "appendonlydir"), name+".manifest"), filepath.Join(r.Dir, name)}
	r.AppendOnly, r.Unprotected = r.Get(setting.AppendOnly).Text == "yes", r.Get(setting.ProtectedMode).Text == "no"
	r.MaxMemory = r.Get(setting.MaxMemory).Number
	r.Persist = r.snapshots || r.AppendOnly
	r.Volatile = !r.Persist && r.Has("save")
	r.ignoreInertSync()
	r.finishUsers()
	r.finishTLS()
	r.refuseRoles()
	r.reportDifferences()
	r.reportUnused()
}

// ignoreInertSync ignores a weaker appendfsync that comes with appendonly no, as in Redis's example file.
// The line has no effect in Redis, so nobody has chosen to risk writes. A flag that is added to such a file
// is a choice.
func (r *reader) ignoreInertSync() {
	row := setting.AppendFsync
	isChoice := r.HasFlag(row.Name) && !r.HasFlag("appendonly")
	if !r.is("appendonly", "no") || r.Get(row).Text == row.Default || isChoice {
		return
	}
	r.unused = append(r.unused, r.last[row.Name])
	r.Set(row, setting.Value{Text: row.Default})
	delete(r.directives, row.Name)
}

// refuseRoles rejects the directives that ask for a different kind of server: a replica or a
// daemon.
func (r *reader) refuseRoles() {
	if r.Has("replicaof") && !r.is("replicaof", "no") {
		r.fail(r.last["replicaof"], &console.Problem{Saw: "Lateral cannot be a replica of another server", Why: "every host accepts writes, and holds all data",
			Do: "add a host with lateral invite and lateral join; copy and follow a Redis with lateral import redis://HOST:PORT"})
	}
	// Refuse daemonize only as a flag, because a script that passes it would wait forever for the
	// command to return. In a file it is reported as having no effect.
	if r.is("daemonize", "yes") && r.HasFlag("daemonize") {
		r.fail(r.last["daemonize"], errorWithRemedy("lateral run stays in the foreground",
			"start it with systemctl start lateral, or end the command with &; lateral stop stops it"))
	}
}

// maxDatabases limits the number of databases. Each database is a region, and the limit leaves some
// of a node's regions for other uses.
const maxDatabases = 4000

// reportDifferences adds findings for the database and memory settings that behave differently than
// in Redis, and clamps their values.
func (r *reader) reportDifferences() {
	warn := func(name, saw, do string) { r.Findings = append(r.Findings, r.Finding(ccf.Warning, name, saw, "", do)) }
	databases := int(r.Get(setting.Databases).Number)
	if databases > maxDatabases {
		databases = maxDatabases
		r.directives["databases"] = cache.Setting{Value: fmt.Sprint(databases), Where: r.Where("databases").String()}
		warn("databases", fmt.Sprint("there are ", maxDatabases, " databases"), "map higher numbers to regions, with --resp-map or RespMap in a cache.ccf")
	}
	for _, name := range slices.Sorted(maps.Keys(r.directives)) {
		if number, _ := setting.DatabaseOf(name); number >= max(databases, 16) {
			warn(name, "there is no such database, unless it is mapped", "raise databases")
		}
	}
	if 0 < r.MaxMemory && r.MaxMemory < ccf.MinMemory {
		r.MaxMemory = ccf.MinMemory
		warn("maxmemory", "raised to "+console.Bytes(ccf.MinMemory)+", the minimum for a process", "limit the data of database 0 with maxmemory-db0")
	} else if r.MaxMemory > 0 {
		r.Findings = append(r.Findings, r.Finding(ccf.Note, "maxmemory", "it limits the whole process, and not only the data; lateral status shows how much the data may use", "", ""))
	}
}

// reportUnused adds a single note that lists all directives without effect.
func (r *reader) reportUnused() {
	if len(r.unused) == 0 {
		return
	}
	var names []string
	for _, l := range r.unused {
		if !slices.Contains(names, l.Name) {
			names = append(names, l.Name)
		}
	}
	f := ccf.Finding{File: r.unused[0].Pos.File, Severity: ccf.Note, Saw: "these have no effect in Lateral: " + strings.Join(abbreviate(names), ", ")}
	if slices.ContainsFunc(names, func(name string) bool { return slices.Contains(processDirectives, name) }) {
		f.Why = "lateral run stays in the foreground and logs to standard error"
		f.Do = "systemctl start lateral runs it in the background"
	}
	r.Findings = append(r.Findings, f)
}

// abbreviate replaces several names that share one of the ignoredPrefixes with a single pattern,
// such as repl-*.
func abbreviate(names []string) (short []string) {
	count := map[string]int{}
	for _, name := range names {
		count[ignoredPrefixOf(name)]++
	}
	for _, name := range names {
		if family := ignoredPrefixOf(name); family != "" && count[family] > 1 && !hasSettings(family) {
			name = family + "*"
		}
		if !slices.Contains(short, name) {
			short = append(short, name)
		}
	}
	return short
}

// hasSettings reports whether some directives with the prefix do have an effect, as cluster-enabled has.
func hasSettings(prefix string) bool {
	return slices.ContainsFunc(setting.All(), func(s *setting.Setting) bool {
		return strings.HasPrefix(s.Name, prefix) || strings.HasPrefix(s.Alias, prefix)
	})
}

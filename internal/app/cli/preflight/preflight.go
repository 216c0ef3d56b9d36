// SPDX-License-Identifier: Apache-2.0

// Package preflight predicts what a service will find when it starts: its flags, environment
// variables and files, and what its user may read and write. lateral doctor, lateral config check
// and lateral ports report the results.
//
// The package opens no listeners and writes nothing. While it resolves a service, it switches the
// whole process to that service's environment and working directory, so nothing else may run
// concurrently.
package preflight

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/redisconf"
	"lateral/internal/app/service"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/inspect"
)

// A Parser returns the options that lateral run would derive from the given arguments and
// environment.
type Parser func(args []string, env map[string]string) (*service.Options, error)

// A Finder finds the services of this host.
type Finder struct {
	Parse Parser
	ccffiles.Properties
	Locator inspect.Locator
}

// A Service describes a node as it would start, with the problems found.
type Service struct {
	ccf.Service // Config is never nil
	Files       []string
	// Complete is set if the service's flags are known in addition to its files. The fields below
	// are set only in that case.
	Complete    bool
	FlagsFile   string   // "" unless the service is a systemd unit
	Account     *Account // nil unless the unit is installed here and unmodified
	Listeners   []Listener
	Stored      map[string]string // stored cluster settings; see service.Plan
	StoredNames []string          // names of the stored settings and users
	Invited     bool              // the cluster comes from --join or LATERAL_JOIN
	// Settings holds all settings except the keys in Config; see service.Options.Settings.
	Settings map[string]cache.Setting

	// These findings are in addition to the findings in Config.
	Flags   []ccf.Finding
	Secrets []ccf.Finding // files of secrets, passwords and certificates
	State   []ccf.Finding // the state directory
	Disks   []ccf.Finding // the directories of disk tiers
	// Resources reports settings that ask for something that this machine lacks.
	Resources []ccf.Finding

	runningPID int // the process that runs the service at present, or 0
}

// Findings returns all findings that are not part of Config.
func (s *Service) Findings() []ccf.Finding {
	return slices.Concat(s.Flags, s.Secrets, s.State, s.Disks, s.Resources)
}

// Configs returns the ccf.Service of each service, as ccf.CheckHost takes them.
func Configs(list []Service) (out []ccf.Service) {
	for _, s := range list {
		out = append(out, s.Service)
	}
	return out
}

// packaged reports whether the command is about the packaged services: the package is installed,
// and the command uses the system's runtime directory, as it does for root.
func (f Finder) packaged() bool { return f.Locator.Dir() == web.SystemDir && defaultUnit().installed() }

// Default returns the packaged services, or otherwise the service that lateral run would start
// here. A cache.ccf in the working directory takes precedence over the package, as it does for
// lateral run.
func (f Finder) Default() []Service {
	_, err := os.Stat("cache.ccf")
	_, isUnit := unitIn(".")
	if f.packaged() && (err != nil || isUnit) {
		return addListenerConflicts(f.resolveUnits(packagedUnits()))
	}
	s := launchSpec{origin: "lateral run", env: Variables(os.Environ())}
	if f.Locator.RuntimeDir != "" {
		s.args = []string{"--runtime-dir", f.Locator.RuntimeDir}
	}
	return []Service{f.resolve(s)}
}

// Packaged returns lateral.service as systemd would start it.
func (f Finder) Packaged() Service { return f.resolveUnit(defaultUnit()) }

// Named returns the services for the given files and directories, followed by one service for each
// additional set of files.
func (f Finder) Named(paths []string, more ...ccffiles.Set) ([]Service, error) {
	var list []Service
	var others []string
	// Handle two special cases first: the default unit's directory if it has no ccf files, and a
	// directory with a redis.conf. The other paths are grouped into services afterwards.
	for _, path := range paths {
		u, ok := unitIn(path)
		standalone := ok && u.instance == "" && !hasFiles(path)
		switch {
		case standalone:
			list = append(list, f.resolveUnit(u))
		case !ok && HasRedisFile(path) && !hasRedisLines(path):
			list = append(list, f.resolve(launchSpec{origin: path, env: Variables(os.Environ()), args: []string{"--config=" + path}}))
		default:
			others = append(others, path)
		}
	}
	sets, err := ccffiles.Sets(others)
	if err != nil {
		return nil, err
	}
	for _, set := range sets {
		dir := filepath.Dir(set.Files[0])
		u, ok := unitIn(dir)
		// If the files are all the ccf files in a systemd unit's directory, check them as that
		// unit, with its flags and user.
		if ok && len(set.Files) == len(ccffiles.In(dir)) && !slices.ContainsFunc(set.Files, hasRedisLines) {
			list = append(list, f.resolveUnit(u))
		} else {
			list = append(list, f.resolveFiles(set))
		}
	}
	for _, set := range more {
		list = append(list, f.resolveFiles(set))
	}
	return addListenerConflicts(list), nil
}

func hasFiles(dir string) bool {
	_, err := ccffiles.Sets([]string{dir})
	return err == nil
}

// Stopped returns the packaged services that are enabled, but not among the given running services.
func (f Finder) Stopped(running []Service) []Service {
	if !f.packaged() {
		return nil
	}
	return slices.DeleteFunc(f.resolveUnits(enabledUnits()), func(s Service) bool {
		return slices.ContainsFunc(running, func(r Service) bool { return r.Name == s.Name })
	})
}

// HasRedisFile reports whether path is a redis.conf, or a directory that contains a redis.conf or
// valkey.conf.
func HasRedisFile(path string) bool {
	return slices.ContainsFunc([]string{path, filepath.Join(path, "redis.conf"), filepath.Join(path, "valkey.conf")}, hasRedisLines)
}

func hasRedisLines(path string) bool {
	is, err := redisconf.Recognize(path)
	return is || err != nil
}

// resolveRedisConf returns the service for a set of files that includes a redis.conf, which takes
// the place of flags.
//
// If the package is installed and the redis.conf is the only file, the result shows how
// lateral.service would run with a copy of that file. It then does not matter whether the service's
// user can read the original.
func (f Finder) resolveRedisConf(set ccffiles.Set) Service {
	s := launchSpec{env: Variables(os.Environ())}
	forUnit := f.packaged() && len(set.Files) == 1
	if forUnit {
		// Drop the findings about the flags file, because the user did not ask about that file.
		s, _ = defaultUnit().launchSpec()
	}
	s.origin = set.Files[slices.IndexFunc(set.Files, hasRedisLines)]
	for _, path := range set.Files {
		text, err := redisconf.ReadFile(path)
		if forUnit && err == nil {
			s.redisTexts = map[string][]byte{path: text}
			continue
		}
		s.args = append(s.args, "--config="+path)
	}
	v := f.resolve(s)
	for _, path := range set.Files {
		if !slices.Contains(v.Files, path) {
			v.Files = append(v.Files, path)
		}
	}
	return v
}

func (f Finder) resolveFiles(set ccffiles.Set) Service {
	if slices.ContainsFunc(set.Files, hasRedisLines) {
		return f.resolveRedisConf(set)
	}
	c, _ := f.Load(set.Files...) // ccf.CheckHost reports the errors later
	return Service{Service: ccf.Service{Name: set.Service, Config: c}, Files: set.Files}
}

func (f Finder) resolveUnits(units []systemdUnit) (list []Service) {
	for _, u := range units {
		list = append(list, f.resolveUnit(u))
	}
	return list
}

// resolveUnit returns the service as systemd would start the unit.
func (f Finder) resolveUnit(u systemdUnit) Service {
	s, found := u.launchSpec()
	v := f.resolve(s)
	v.FlagsFile, v.Account = s.origin, s.account
	v.Flags = append(found, v.Flags...)
	if !u.installed() {
		return v
	}
	// An override by the operator may solve the problems found, so downgrade them to notes.
	if file := u.alteredBy(); file != "" {
		v.Account = nil
		for _, list := range [][]ccf.Finding{v.Flags, v.Secrets, v.State, v.Disks} {
			for i := range list {
				list[i].Severity = ccf.Note
				list[i].Why = "unless " + file + " solves this, " + list[i].Why
			}
		}
	}
	return v
}

// addDefines adds the -D flags of the current command to the service's options.
func (f Finder) addDefines(o *service.Options) {
	if o.Define == nil {
		o.Define = map[string]string{}
	}
	maps.Copy(o.Define, f.Define)
}

// Variables converts the NAME=VALUE entries of an environment to a map.
func Variables(environ []string) map[string]string {
	all := map[string]string{}
	for _, entry := range environ {
		if name, value, ok := strings.Cut(entry, "="); ok {
			all[name] = value
		}
	}
	return all
}

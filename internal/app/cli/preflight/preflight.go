// SPDX-License-Identifier: Apache-2.0

// Package preflight works out what a service will see when it starts: its flags, variables and files,
// and what its user may read and write. doctor, config check and ports report the result.
//
// It opens no listener and writes nothing. While it resolves a service, the process has that
// service's environment and working directory, so nothing else may run meanwhile.
package preflight

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lateral/ccf"
	"lateral/internal/app/ccffiles"
	"lateral/internal/app/redisconf"
	"lateral/internal/app/service"
	"lateral/internal/ops/inspect"
	"lateral/web"
)

// A Parser returns the options that lateral run gets from arguments and variables.
type Parser func(args []string, env map[string]string) (*service.Options, error)

// A Finder finds the services of this host.
type Finder struct {
	Parse Parser
	ccffiles.Properties
	Locator inspect.Locator
}

// A Service is a node as it will start.
type Service struct {
	ccf.Service // Config is never nil
	Files       []string
	// Complete is set if the flags are known, and not only the files. Only then the fields below are set.
	Complete    bool
	FlagsFile   string   // "" unless the service is a unit
	Account     *Account // nil unless it is a unit of this host
	Listeners   []Listener
	Stored      map[string]string // see service.Plan
	StoredNames []string          // likewise
	Invited     bool              // --join or its variable gives it its cluster

	// Findings beyond those of Config.
	Flags   []ccf.Finding
	Secrets []ccf.Finding // files of secrets, passwords and certificates
	State   []ccf.Finding // the state directory
	Disks   []ccf.Finding // the directories of disk tiers
}

// Findings returns those that Config lacks.
func (s *Service) Findings() []ccf.Finding {
	return slices.Concat(s.Flags, s.Secrets, s.State, s.Disks)
}

// Configs returns the services as package ccf compares them.
func Configs(list []Service) (out []ccf.Service) {
	for _, s := range list {
		out = append(out, s.Service)
	}
	return out
}

// packaged reports whether the question is about the services of the package, which only root can ask.
func (f Finder) packaged() bool { return f.Locator.Dir() == web.SystemDir && defaultUnit().installed() }

// Default returns the services of the package, or else the one that lateral run would start here.
// A cache.ccf in the working directory comes first, as it does for lateral run.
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

// Named returns the services of files and directories, and of further sets of files.
func (f Finder) Named(paths []string, more ...ccffiles.Set) ([]Service, error) {
	var list []Service
	var others []string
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

// Stopped returns the enabled services of the package that are not among the running ones.
func (f Finder) Stopped(running []Service) []Service {
	if !f.packaged() {
		return nil
	}
	return slices.DeleteFunc(f.resolveUnits(enabledUnits()), func(s Service) bool {
		return slices.ContainsFunc(running, func(r Service) bool { return r.Name == s.Name })
	})
}

// HasRedisFile reports whether a path is a redis.conf, or a directory with one.
func HasRedisFile(path string) bool {
	return slices.ContainsFunc([]string{path, filepath.Join(path, "redis.conf"), filepath.Join(path, "valkey.conf")}, hasRedisLines)
}

func hasRedisLines(path string) bool {
	is, err := redisconf.Recognize(path)
	return is || err != nil
}

// resolveRedisConf returns the service of files among which is a redis.conf, which stands for flags. With the package it is
// lateral.service as it would run with a copy of that file, so the service's user need not be able to read the original.
func (f Finder) resolveRedisConf(set ccffiles.Set) Service {
	s := launchSpec{env: Variables(os.Environ())}
	forUnit := f.packaged() && len(set.Files) == 1
	if forUnit {
		s, _ = defaultUnit().launchSpec() // the findings are about the flags file, which was not named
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
	c, _ := f.Load(set.Files...) // its errors are among the findings of ccf.CheckHost
	return Service{Service: ccf.Service{Name: set.Service, Config: c}, Files: set.Files}
}

func (f Finder) resolveUnits(units []systemdUnit) (list []Service) {
	for _, u := range units {
		list = append(list, f.resolveUnit(u))
	}
	return list
}

func (f Finder) resolveUnit(u systemdUnit) Service {
	s, found := u.launchSpec()
	v := f.resolve(s)
	v.FlagsFile, v.Account = s.origin, s.account
	v.Flags = append(found, v.Flags...)
	if !u.installed() {
		return v
	}
	if file := u.alteredBy(); file != "" {
		v.Account = nil
		for _, list := range [][]ccf.Finding{v.Flags, v.Secrets, v.State, v.Disks} {
			for i := range list {
				list[i].Severity = ccf.Note
				list[i].Why = "unless " + file + " provides for it, " + list[i].Why
			}
		}
	}
	return v
}

// addDefines adds the -D flags of the asking command.
func (f Finder) addDefines(o *service.Options) {
	if o.Define == nil {
		o.Define = map[string]string{}
	}
	maps.Copy(o.Define, f.Define)
}

// Variables returns the entries of os.Environ by name.
func Variables(environ []string) map[string]string {
	all := map[string]string{}
	for _, entry := range environ {
		if name, value, ok := strings.Cut(entry, "="); ok {
			all[name] = value
		}
	}
	return all
}

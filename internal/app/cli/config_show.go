// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/settingstore"
	"lateral/internal/ops/inspect"
)

// defaultSource is the source of a setting that nothing has set.
const defaultSource = "default"

type showCmd struct {
	Paths []string `arg:"" optional:"" name:"file" help:"The files of one service, in the order in which it reads them, or its directory. Default: the service of this host."`
	settingsSource
	All     bool `help:"Also print the keys of a cache.ccf, if the service has only Redis databases."`
	Written bool `help:"Omit the settings that have their default values."`
	JSON    bool `name:"json" help:"Print JSON."`
}

func (*showCmd) Help() string {
	return `Prints each setting as NAME=VALUE, followed by its source: a file and line, a flag,
a variable, "cluster" or "default". Secrets are not shown. If the service is not
running, the values are those of its next start. If a file has an error, the command
prints what it could read, and exits with status 2.

Examples:

  lateral config show
  lateral config show --written
  lateral config show /opt/open-xchange/etc/groupware
  lateral config show cache.ccf sessioncache.ccf --written
  lateral config show cache.ccf --json | jq '.[] | select(.source == "default").key'`
}

func (c *showCmd) Run(ctx context.Context, s *console.Streams) error {
	// If the files have errors, load still returns what it could read. Print that first, and return
	// the error last.
	effective, err := c.load(ctx, s, c.Paths)
	if effective.config == nil {
		return err
	}
	list := slices.DeleteFunc(effective.list(), func(e ccf.Setting) bool { return c.Written && e.Source == defaultSource })
	if c.JSON {
		if e := s.Out.JSON(list); e != nil {
			return e
		}
		return err
	}
	// Users of Redis databases do not need the jcs.* keys, so hide them unless files or --all were
	// given.
	if len(c.Paths) == 0 && !c.All && service.NounsOf(effective.config) == textfmt.Redis {
		list = slices.DeleteFunc(list, func(e ccf.Setting) bool { return strings.HasPrefix(e.Key, "jcs.") })
	}
	printSettings(s.Out, list)
	warnings := slices.DeleteFunc(effective.config.Findings, func(f ccf.Finding) bool { return f.Severity == ccf.Note })
	if len(warnings) > 0 && err == nil {
		s.Err.Printf("%s: see lateral config check\n", console.Count(len(warnings), "warning"))
	}
	return err
}

func printSettings(s *console.Screen, list []ccf.Setting) {
	t := &console.Table{}
	for _, e := range list {
		t.Add(e.Key+"="+strings.ReplaceAll(e.Value, "\n", `\n`), console.Cell{Text: "# " + e.Source, Color: console.Faint})
	}
	s.Table("", t)
}

// effectiveSettings holds all settings of a service.
type effectiveSettings struct {
	named  map[string]cache.Setting // the flags of lateral run, and the settings of CONFIG GET
	config *ccf.Config              // the keys of the cache.ccf; nil if nothing could be read
}

// list returns the named settings sorted by name, followed by the ccf keys. It omits a flag that is
// another spelling of a setting, unless that flag was given.
func (e effectiveSettings) list() []ccf.Setting {
	list := []ccf.Setting{}
	for _, name := range slices.Sorted(maps.Keys(e.named)) {
		if v := e.named[name]; v.Where != defaultSource || usualSpelling(name) == "" {
			list = append(list, ccf.Setting{Key: name, Value: v.Value, Source: v.Where})
		}
	}
	return append(list, e.config.Effective()...)
}

// A settingsSource holds the flags that select the service whose settings are printed.
type settingsSource struct {
	runningService
	ccffiles.Properties
}

// load returns the settings in the given files. Without files, it returns the settings of the
// running service, or else of the service that would start next. If the files have errors, it
// returns both the settings that it could read and the errors.
func (c *settingsSource) load(ctx context.Context, s *console.Streams, paths []string) (effectiveSettings, error) {
	if len(paths) > 0 {
		return c.loadFiles(paths)
	}
	finder := preflight.Finder{Parse: RunOptions, Properties: c.Properties, Locator: c.Locator}
	running, err := c.Services(c.Service)
	if err != nil {
		s.Err.Printf("%s, so these are the values of the next start\n", console.ProblemOf(err).Saw)
		return c.loadNextStart(finder.Default())
	}
	if len(running) > 1 {
		return effectiveSettings{}, &console.Problem{Saw: "several services run: " + inspect.Names(running), Do: "choose one with --service"}
	}
	defer running[0].Close()
	st, err := running[0].Status(ctx)
	if err != nil {
		return effectiveSettings{}, err
	}
	// Start from the service's files and command line. The service itself knows the values in force,
	// but only a service with a Redis socket can be asked.
	found := finder.Running(&st, st.Files)
	effective := effectiveSettings{named: map[string]cache.Setting{}, config: found.Config}
	maps.Copy(effective.named, found.Settings)
	if _, err := os.Stat(inspect.RESPSocket(c.Dir(), st.Service)); err != nil {
		return effective, nil
	}
	inForce, err := c.sendConfig(ctx, "show")
	if err != nil {
		clear(effective.named) // the cluster may override any of these values
	}
	maps.Copy(effective.named, inForce)
	return effective, err
}

// loadNextStart returns the settings that the selected service would start with, including the
// stored cluster-wide values.
func (c *settingsSource) loadNextStart(services []preflight.Service) (effectiveSettings, error) {
	services = slices.DeleteFunc(services, func(v preflight.Service) bool { return c.Service != "" && v.Name != c.Service })
	if len(services) != 1 {
		return effectiveSettings{}, &console.Problem{Saw: console.Count(len(services), "service") + " would start here",
			Do: "choose one with --service"}
	}
	effective := effectiveSettings{named: map[string]cache.Setting{}, config: services[0].Config}
	maps.Copy(effective.named, services[0].Settings)
	for name, value := range services[0].Stored {
		effective.named[name] = cache.Setting{Value: value, Where: settingstore.Source}
	}
	failures := slices.DeleteFunc(lintServices(services).Findings, func(f ccf.Finding) bool { return f.Severity != ccf.Error })
	if len(failures) > 0 {
		return effective, ccf.Errors(failures)
	}
	return effective, nil
}

func (c *settingsSource) loadFiles(paths []string) (effectiveSettings, error) {
	if slices.ContainsFunc(paths, preflight.HasRedisFile) {
		o := &service.Options{Config: paths, Properties: c.Properties}
		plan, err := o.Resolve()
		if plan == nil {
			return effectiveSettings{}, err
		}
		return effectiveSettings{o.Settings(plan), plan.Config}, err
	}
	files, err := ccffiles.Expand(paths)
	if err != nil {
		return effectiveSettings{}, err
	}
	config, err := c.Load(files...)
	return effectiveSettings{config: config}, err
}

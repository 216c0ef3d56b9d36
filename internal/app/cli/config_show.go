// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"maps"
	"os"
	"slices"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/app/ccffiles"
	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/db/shared"
	"lateral/internal/ops/inspect"
)

// configuration returns the configuration to show. It comes from the files given as arguments,
// otherwise from the running service, and otherwise from the service that would start next.
func (c *showCmd) configuration(ctx context.Context, s *console.Streams) (*ccf.Config, error) {
	finder := preflight.Finder{Parse: RunOptions, Properties: c.Properties, Locator: c.Locator}
	if len(c.Paths) > 0 {
		return c.configFromFiles()
	}
	running, err := c.Services(c.Service)
	if err != nil {
		s.Err.Printf("%s, so these are the values of the next start\n", console.ProblemOf(err).Saw)
		return c.nextStartConfig(finder.Default())
	}
	if len(running) > 1 {
		return nil, &console.Problem{Saw: "several services run: " + inspect.Names(running), Do: "choose one with --service"}
	}
	defer running[0].Close()
	st, err := running[0].Status(ctx)
	if err != nil {
		return nil, err
	}
	// The ccf keys are read from the service's files. The Redis-style settings can change at run
	// time, so they are requested from the service itself.
	cfg := finder.Running(&st, st.Files).Config
	cfg.Directives = nil
	if _, err := os.Stat(inspect.RESPSocket(c.Dir(), st.Service)); err != nil {
		return cfg, nil // the service has no Redis socket
	}
	cfg.Directives, err = c.sendConfig(ctx, "show")
	return cfg, err
}

// nextStartConfig returns the configuration that the selected service would start with, including
// the stored cluster settings. If the files have errors, it returns both the configuration and the
// errors.
func (c *showCmd) nextStartConfig(services []preflight.Service) (*ccf.Config, error) {
	services = slices.DeleteFunc(services, func(v preflight.Service) bool { return c.Service != "" && v.Name != c.Service })
	if len(services) != 1 {
		return nil, &console.Problem{Saw: console.Count(len(services), "service") + " would start here", Do: "choose one with --service, or name its files"}
	}
	for name, value := range services[0].Stored {
		if directives := services[0].Config.Directives; directives != nil {
			directives[name] = cache.Setting{Value: value, Where: shared.Source}
		}
	}
	if failures := slices.DeleteFunc(lintServices(services).Findings, func(f ccf.Finding) bool { return f.Severity != ccf.Error }); len(failures) > 0 {
		return services[0].Config, ccf.Errors(failures)
	}
	return services[0].Config, nil
}

func (c *showCmd) configFromFiles() (*ccf.Config, error) {
	if slices.ContainsFunc(c.Paths, preflight.HasRedisFile) {
		plan, err := (&service.Options{Config: c.Paths, Properties: c.Properties}).Resolve()
		if plan == nil {
			return nil, err
		}
		return plan.Config, err
	}
	files, err := ccffiles.Expand(c.Paths)
	if err != nil {
		return nil, err
	}
	return c.Load(files...)
}

// settingsOf lists the Redis-style settings sorted by name, followed by the ccf keys.
func settingsOf(cfg *ccf.Config) (list []ccf.Setting) {
	for _, name := range slices.Sorted(maps.Keys(cfg.Directives)) {
		list = append(list, ccf.Setting{Key: name, Value: cfg.Directives[name].Value, Source: cfg.Directives[name].Where})
	}
	return append(list, cfg.Effective()...)
}

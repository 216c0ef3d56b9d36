// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"lateral/ccf"
	"lateral/internal/app/ccffiles"
	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/base/textfmt"
	"lateral/secret"
)

type configCmd struct {
	Check     checkCmd     `cmd:"" help:"Check the files of all services of a host, together."`
	Show      showCmd      `cmd:"" help:"Print the effective value of every setting, and its source."`
	Set       setCmd       `cmd:"" help:"Change a setting on all hosts, for good."`
	Unset     unsetCmd     `cmd:"" help:"Let the flags of each host count again."`
	Reference referenceCmd `cmd:"" help:"Print every key with its default and meaning."`
}

func (*configCmd) Help() string {
	return `Examples:

  lateral config check /etc/lateral/groupware
  lateral config show
  lateral config set maxmemory-policy allkeys-lru
  lateral config reference`
}

// hostFiles holds the arguments that select the configuration files of a host's services.
type hostFiles struct {
	Paths   []string `arg:"" optional:"" name:"file" help:"Files (those of one directory are one service), or directories: of a service, or of services. Default: the services of the package, else those that run, else what lateral run would use."`
	Service []string `placeholder:"NAME=FILE,…" sep:"none" help:"The files of one service, if they are in several directories."`
	ccffiles.Properties
}

// services returns the services selected by the arguments. Without arguments it returns the
// services that run or would run on this host.
func (h *hostFiles) services() ([]preflight.Service, error) {
	finder := preflight.Finder{Parse: RunOptions, Properties: h.Properties}
	if len(h.Paths)+len(h.Service) == 0 {
		return finder.OfHost(), nil
	}
	more, err := ccffiles.ParseServiceArgs(h.Service)
	if err != nil {
		return nil, err
	}
	return finder.Named(h.Paths, more...)
}

type checkCmd struct {
	hostFiles
	JSON bool `name:"json" help:"Print JSON."`
}

func (*checkCmd) Help() string {
	return `Lints the files of one host: each by itself, those of a service together, and
services against each other (equal ports, other groups on one port, regions that
are wired differently). Of a packaged service it also checks the flags file, and
what the user lateral may read and write. Exit status: 0 clean, 1 warnings, 2 errors.

Examples:

  lateral config check
  lateral config check cache.ccf
  lateral config check /opt/open-xchange/etc/{groupware,admindaemon}
  lateral config check --service web=a.ccf,b.ccf --service admin=c.ccf --json`
}

// A lintReport is the result of lateral config check, and its JSON output.
type lintReport struct {
	Services []lintService `json:"services"`
	Findings []ccf.Finding `json:"findings"`
	Errors   int           `json:"errors"`
	Warnings int           `json:"warnings"`
	Notes    int           `json:"notes"`
}

type lintService struct {
	Service string   `json:"service"`
	Files   []string `json:"files"`
	Flags   string   `json:"flags,omitempty"` // the flags file of a packaged service
}

func (c *checkCmd) Run(_ context.Context, s *console.Streams) error {
	list, err := c.services()
	if err != nil {
		return err
	}
	l := lintServices(list)
	switch err := s.Out.Result(c.JSON, l, func() { printLint(s.Out, l) }); {
	case err != nil:
		return err
	case l.Errors > 0:
		return console.Exit(2)
	case l.Warnings > 0:
		return console.Exit(1)
	}
	return nil
}

// lintServices checks each service by itself and against the other services, and counts the
// findings by severity.
func lintServices(list []preflight.Service) lintReport {
	l := lintReport{Services: []lintService{}, Findings: []ccf.Finding{}}
	for _, s := range list {
		l.Services = append(l.Services, lintService{s.Name, append([]string{}, s.Files...), s.FlagsFile})
	}
	l.Findings = append(l.Findings, ccf.CheckHost(preflight.Configs(list)...)...)
	for _, s := range list {
		l.Findings = append(l.Findings, s.Findings()...)
	}
	l.Findings = append(l.Findings, checkSecrets(list)...)
	for _, f := range l.Findings {
		switch f.Severity {
		case ccf.Error:
			l.Errors++
		case ccf.Warning:
			l.Warnings++
		default:
			l.Notes++
		}
	}
	return l
}

// checkSecrets verifies the cluster secret files of the services that were given only as files,
// without flags. Package preflight has already checked the others. A missing or unreadable file is
// only a warning, because the check may run on another host or as another user.
func checkSecrets(services []preflight.Service) (list []ccf.Finding) {
	seen := map[string]bool{"": true}
	for _, v := range services {
		for _, a := range v.Config.Auxiliaries {
			if v.Complete || a.Lateral == nil || seen[a.Lateral.ClusterSecretFile] {
				continue
			}
			seen[a.Lateral.ClusterSecretFile] = true
			_, err := secret.Owner.Read(a.Lateral.ClusterSecretFile)
			if err == nil {
				continue
			}
			at := ccffiles.Position(a, "ClusterSecretFile")
			f := ccf.Finding{File: at.File, Line: at.Line, Key: "jcs.auxiliary." + a.Name + ".attributes.ClusterSecretFile", Severity: ccf.Error,
				Saw: err.Error(), Why: "the service does not start without a usable secret", Do: "use the file that lateral keygen wrote for this cluster"}
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
				f.Severity = ccf.Warning
			}
			list = append(list, f)
		}
	}
	return list
}

func printLint(s *console.Screen, l lintReport) {
	s.Findings(l.Findings)
	if len(l.Findings) > 0 {
		s.Printf("\n")
	}
	for _, v := range l.Services {
		files := cmp.Or(strings.Join(v.Files, ", "), "no cache.ccf")
		if v.Flags != "" {
			files += ", " + v.Flags
		}
		s.Printf("service %s: %s\n", v.Service, files)
	}
	c := console.Green
	switch {
	case l.Errors > 0:
		c = console.Red
	case l.Warnings > 0:
		c = console.Yellow
	}
	s.Printf("%s\n", s.Paint(c, strings.Join([]string{console.Count(l.Errors, "error"), console.Count(l.Warnings, "warning"), console.Count(l.Notes, "note")}, ", ")))
}

type showCmd struct {
	Paths []string `arg:"" optional:"" name:"file" help:"The files of one service in the order in which it reads them, or its directory. Default: the service of this host."`
	runningService
	ccffiles.Properties
	All     bool `help:"Also the keys of a cache.ccf, where there are only Redis databases."`
	Written bool `help:"Only what is written in a file, not the defaults."`
	JSON    bool `name:"json" help:"Print JSON."`
}

func (*showCmd) Help() string {
	return `Prints each effective value as KEY=VALUE, followed by its source: file and line,
a flag, "cluster" or "default". Secrets are not shown. Exit status 2 if there is an
error in a file; what could be read is printed even then.

Examples:

  lateral config show
  lateral config show /opt/open-xchange/etc/groupware
  lateral config show cache.ccf sessioncache.ccf --written
  lateral config show cache.ccf --json | jq '.[] | select(.source == "default").key'`
}

func (c *showCmd) Run(ctx context.Context, s *console.Streams) error {
	// If the files have errors, configuration still returns what it could read. Print that first,
	// and return the error last.
	cfg, err := c.configuration(ctx, s)
	if cfg == nil {
		return err
	}
	list := []ccf.Setting{}
	for _, e := range settingsOf(cfg) {
		if !c.Written || e.Source != "default" {
			list = append(list, e)
		}
	}
	if c.JSON {
		if e := s.Out.JSON(list); e != nil {
			return e
		}
		return err
	}
	// Users of Redis databases do not need the jcs.* keys, so hide them unless files or --all were
	// given.
	if len(c.Paths) == 0 && !c.All && service.NounsOf(cfg) == textfmt.Redis {
		list = slices.DeleteFunc(list, func(e ccf.Setting) bool { return strings.HasPrefix(e.Key, "jcs.") })
	}
	t := &console.Table{}
	for _, e := range list {
		t.Add(e.Key+"="+strings.ReplaceAll(e.Value, "\n", `\n`), console.Cell{Text: "# " + e.Source, Color: console.Faint})
	}
	s.Out.Table("", t)
	if n := len(slices.DeleteFunc(cfg.Findings, func(f ccf.Finding) bool { return f.Severity == ccf.Note })); n > 0 && err == nil {
		s.Err.Printf("%s: see lateral config check\n", console.Count(n, "warning"))
	}
	return err
}

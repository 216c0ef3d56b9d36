// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"strings"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/secret"
)

type configCmd struct {
	Check     checkCmd     `cmd:"" help:"Check this host's settings and files before a start."`
	Show      showCmd      `cmd:"" help:"Print the effective value of every setting, and its source."`
	Get       configGetCmd `cmd:"" help:"Print the effective value of one setting."`
	Set       setCmd       `cmd:"" help:"Change a setting, usually permanently and on all hosts."`
	Unset     unsetCmd     `cmd:"" help:"Remove a cluster-wide value, so that each host uses its own."`
	Reference referenceCmd `cmd:"" help:"Print every key of a cache.ccf, with its default and meaning."`
}

func (*configCmd) Help() string {
	return `Examples:

  lateral config check /etc/lateral/groupware
  lateral config show
  lateral config get maxmemory
  lateral config set maxmemory-policy allkeys-lru
  lateral config reference`
}

// hostFiles holds the arguments that select the configuration files of a host's services.
type hostFiles struct {
	Paths   []string `arg:"" optional:"" name:"file" help:"Files or directories to read. The files in one directory belong to one service. Default: the package's services, else the running services, else what lateral run would use."`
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
	return `Checks the flags, variables and files that a service would start with, and whether
this machine has the directories and the memory that they ask for. It also finds
conflicts between the services of a host. Without arguments, it checks that no
other program uses their ports. For a packaged service, it reads /etc/lateral/flags,
and checks the permissions of the user lateral.
It fails if a running service would refuse its current peers after a restart.
Exit status: 0 no problems, 1 warnings, 2 errors.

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

func (c *checkCmd) Run(ctx context.Context, s *console.Streams) error {
	list, err := c.services()
	if err != nil {
		return err
	}
	lint := lintStart
	if len(c.Paths)+len(c.Service) > 0 { // Named files may be meant for another host, or belong to a Redis that still runs.
		lint = lintServices
	}
	l := lint(list)
	cutOff := preflight.Finder{Parse: RunOptions, Properties: c.Properties}.CheckLinks(ctx, list)
	l.Findings, l.Errors = append(l.Findings, cutOff...), l.Errors+len(cutOff)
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

// lintStart checks everything that would keep the services from starting on this host now: their
// settings, and their ports. lateral config check and the commands that start a service share it.
func lintStart(list []preflight.Service) lintReport {
	l := lintServices(list)
	for _, s := range list {
		taken := s.TakenPorts()
		l.Findings, l.Errors = append(l.Findings, taken...), l.Errors+len(taken)
	}
	return l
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

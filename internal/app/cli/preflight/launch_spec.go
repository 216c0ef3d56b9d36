// SPDX-License-Identifier: Apache-2.0

package preflight

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"slices"
	"strings"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/app/web"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/sysinfo"
)

// A launchSpec holds everything that determines how lateral run starts.
type launchSpec struct {
	origin  string // source of the flags, shown in findings
	args    []string
	env     map[string]string
	dir     string       // working directory; "" means the current one
	account *Account     // nil means the current user
	unit    *systemdUnit // nil unless systemd starts the service

	redisTexts map[string][]byte // contents of redis.conf files that were already read, by path
}

// runAs calls f with the service's environment, working directory and user, and restores them
// afterwards.
func (s launchSpec) runAs(f func()) error {
	if s.dir != "" {
		here, err := os.Open(".")
		if err != nil {
			return err
		}
		defer here.Close()
		if err := os.Chdir(s.dir); err != nil {
			return err
		}
		defer here.Chdir()
	}
	defer setEnvironment(Variables(os.Environ()))
	setEnvironment(s.env)
	return s.account.Do(f)
}

func setEnvironment(all map[string]string) {
	os.Clearenv()
	for name, value := range all {
		_ = os.Setenv(name, value) // no process can have a variable that Setenv rejects
	}
}

// resolve performs the startup steps of lateral run, up to but not including opening its sockets,
// and returns the resulting Service.
func (f Finder) resolve(s launchSpec) Service {
	v := Service{Service: ccf.Service{Name: service.DefaultName, Config: &ccf.Config{}}, Complete: true}
	if s.unit != nil {
		v.Name = cmp.Or(s.unit.instance, v.Name)
	}
	var refusal error
	err := s.runAs(func() { refusal = f.inspect(s, &v) })
	if err != nil {
		v.Flags = append(v.Flags, ccf.Finding{File: s.origin, Severity: ccf.Warning, Saw: err.Error(),
			Why: "the service is not checked", Do: "run this command from another directory, or as the service's user"})
	}
	if refusal == nil {
		return v
	}
	v.Flags = append(v.Flags, s.findings(refusal)...)
	// Load the unit's files anyway, so that invalid flags do not hide errors in the files.
	if len(v.Files) == 0 && s.unit != nil && len(ccffiles.In(s.unit.dir)) > 0 {
		v.Files = ccffiles.In(s.unit.dir)
		_ = s.runAs(func() { v.Config, _ = f.Load(v.Files...) }) // any error was reported above
	}
	return v
}

// inspect resolves the service's flags and files, checks its permissions, and stores the results in
// v. It returns the error that the service would exit with, unless that error is already among the
// findings of v or v.Config.
func (f Finder) inspect(s launchSpec, v *Service) error {
	// Check access to the unit's directory first, because the service would mistake an inaccessible
	// directory for an empty one.
	if s.unit != nil {
		if err := s.checkReachable(s.unit.flagsPath()); err != nil {
			return err
		}
	}
	o, err := f.Parse(s.args, s.env)
	if err != nil {
		return err
	}
	f.addDefines(o)
	o.RedisFiles, o.RedisTexts = slices.Collect(maps.Keys(s.redisTexts)), s.redisTexts
	plan, err := o.Resolve()
	v.Name = cmp.Or(o.Service, v.Name)
	if plan == nil {
		return err
	}
	v.Files, v.Config, v.Stored, v.Invited = plan.Files, plan.Config, plan.Stored, o.Join != ""
	v.StoredNames, v.Settings = plan.StoredNames, o.Settings(plan)
	// ccf.CheckHost reports errors in the files, so do not report them twice.
	if inFiles := (ccf.Errors)(nil); errors.As(err, &inFiles) && len(ccf.CheckHost(v.Service)) > 0 {
		return nil
	}
	if err != nil {
		return err
	}
	v.Listeners = s.listenersOf(o)
	v.runningPID, _ = sysinfo.ProbeUnixSocket(web.SocketPath(web.RuntimeDir(o.RuntimeDir), v.Name))
	for _, text := range plan.MapWarnings() {
		v.Flags = append(v.Flags, ccf.Finding{File: s.origin, Severity: ccf.Warning, Saw: text,
			Why: "this host would put the keys in a different region than hosts with the correct name", Do: "correct the name, or declare the region"})
	}
	s.checkSecrets(v, o)
	s.checkDirectories(v, o, plan)
	s.checkResources(v, o, plan)
	s.checkDiskTiers(v, o, plan)
	err = o.CheckFlags()
	if s.forOtherHost() && errors.Is(err, fs.ErrNotExist) {
		return nil // the file of --log-level may exist on that host
	}
	return err
}

// listenersOf returns the client listeners of resolved options.
func (s launchSpec) listenersOf(o *service.Options) []Listener {
	return slices.Concat(listeners(Redis, o.Resp, s.origin), listeners(Sentinel, o.SentinelAddresses(), s.origin),
		listeners(Cluster, o.ClusterAddresses(), s.origin),
		listeners(HTTP, o.HTTP, s.origin), listeners(Metrics, strings.Fields(o.Metrics), s.origin))
}

// findings converts a startup error to findings. An error without a position is attributed to the
// source of the flags.
func (s launchSpec) findings(err error) []ccf.Finding {
	if list := (ccf.Errors)(nil); errors.As(err, &list) {
		return list
	}
	return []ccf.Finding{finding(ccf.Pos{File: s.origin}, err)}
}

func finding(at ccf.Pos, err error) ccf.Finding {
	p := console.ProblemOf(err)
	return ccf.Finding{File: at.File, Line: at.Line, Severity: ccf.Error, Saw: p.Saw,
		Why: cmp.Or(p.Why, "the service will not start"), Do: cmp.Or(p.Do, "follow the message")}
}

// Values of Listener.API.
const (
	Redis    = "redis"
	HTTP     = "http"
	Metrics  = "metrics"
	Sentinel = "sentinel"
	Cluster  = "cluster"
)

// A Listener is a socket for clients.
type Listener struct {
	API  string
	Host string // "" for all addresses; for a unix socket, its path
	Port int    // 0 for a unix socket
	At   string // where it is configured
}

func listeners(api string, addresses []string, at string) (list []Listener) {
	for _, address := range addresses {
		if strings.Contains(address, "/") {
			list = append(list, Listener{api, address, 0, at})
			continue
		}
		host, name, _ := net.SplitHostPort(address) // already validated by Resolve
		if port, _ := net.LookupPort("tcp", name); port != 0 {
			list = append(list, Listener{api, host, port, at})
		}
	}
	return list
}

func (l Listener) overlaps(other Listener) bool {
	everywhere := func(l Listener) bool { return l.Port != 0 && (l.Host == "" || net.ParseIP(l.Host).IsUnspecified()) }
	return l.Port == other.Port && (l.Host == other.Host || everywhere(l) || everywhere(other))
}

func (l Listener) String() string {
	if l.Port == 0 {
		return "socket " + l.Host
	}
	return fmt.Sprintf("port %d", l.Port)
}

// addListenerConflicts adds an error finding for each listener that conflicts with a listener of an
// earlier service in list.
func addListenerConflicts(list []Service) []Service {
	for i := range list {
		for _, earlier := range list[:i] {
			for _, l := range list[i].Listeners {
				if slices.ContainsFunc(earlier.Listeners, l.overlaps) {
					list[i].Flags = append(list[i].Flags, ccf.Finding{File: l.At, Severity: ccf.Error,
						Saw: fmt.Sprintf("%s, which service %s has too", l, earlier.Name),
						Why: "the service that starts second fails", Do: "give one of the services a different address, or disable one service"})
				}
			}
		}
	}
	return list
}

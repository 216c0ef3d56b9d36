// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/invitation"
	"lateral/internal/ops/sysinfo"
)

const (
	// DefaultName is the name of a service without --service, the same as in the library.
	DefaultName = "lateral"
	// DefaultAddress is where a server listens for Redis clients.
	DefaultAddress = "127.0.0.1:6379"
)

// builtIn is the configuration of a service that has no cache.ccf.
var builtIn = ccf.Source{Name: "built-in", Data: []byte(invitation.Regions)}

// A Plan holds what a service derives from its flags and files before it opens anything.
type Plan struct {
	// Server is set unless both a service name and a cache.ccf were given. By default, a server
	// listens for Redis clients.
	Server bool
	Files  []string    // empty if the built-in configuration applies
	Config *ccf.Config // includes the regions of the databases
	// Stored holds the cluster's saved settings, which override Config.Directives.
	Stored      map[string]string
	StoredNames []string // the names of the stored settings and of the cluster's users

	MaxMemory    int64 // 0 is no limit
	MemorySource string

	Databases databases.Plan // empty in a service without Redis clients
}

// Standalone reports whether the node opens no port for peers.
func (p *Plan) Standalone() bool { return len(ccffiles.LinkingEndpoints(p.Config)) == 0 }

// clone returns a copy of the options that Resolve can modify without affecting o.
func (o *Options) clone() Options {
	c := *o
	c.Config, c.Resp, c.HTTP = slices.Clone(o.Config), slices.Clone(o.Resp), slices.Clone(o.HTTP)
	c.Define = maps.Clone(o.Define)
	return c
}

// Resolve reads the configuration files, and updates o to the options that take effect. It opens no
// listener and writes nothing. If the files have errors (ccf.Errors), the returned plan holds what
// could be read.
func (o *Options) Resolve() (*Plan, error) {
	err := o.prepareBeside()
	if err != nil {
		return nil, err
	}
	err = o.applyRedisFlags()
	if err != nil {
		return nil, err
	}
	// Decide whether this is a Redis server, which determines the default listener.
	p := &Plan{Server: o.Service == "" || len(o.Config) == 0, Stored: o.stored, StoredNames: o.storedNames}
	o.Service = cmp.Or(o.Service, DefaultName)
	if p.Server && len(o.Resp) == 0 && !o.NoDefaultPort {
		o.Resp = []string{DefaultAddress}
	}
	err = o.checkListeners()
	if err != nil {
		return nil, err
	}
	err = o.checkClientFailover()
	if err != nil {
		return nil, err
	}
	// Read the ccf files, and check them against the flags.
	p.Files, err = o.files()
	if err != nil {
		return nil, err
	}
	p.Config, err = o.load(p.Files)
	if p.Config == nil {
		return nil, err
	}
	var machineErr error
	p.Config, machineErr = ccf.OnMachine(p.Config)
	if o.Beside {
		p.Config = ccf.AdmitJava(p.Config, "--beside")
	}
	err = cmp.Or(o.finishRedisFlags(p), machineErr, err, o.checkShadowing(p))
	if err != nil {
		return p, err
	}
	if o.redis.Persist {
		p.Config.PersistByDefault()
	}
	p.MaxMemory, p.MemorySource, err = memoryBounds(sysinfo.MemoryBounds()).choose(o.MaxMemory, p.Config)
	p.Config.Directives = o.directives(p)
	// Map the Redis databases to regions, and keep these regions on disk. The directives report that
	// setting, so they are computed again.
	if err == nil && (len(o.Resp) > 0 || p.Server) {
		p.Databases, err = databases.NewPlan(p.Config, o.RespMap)
		p.Config.PersistDatabases()
		p.Config.Directives = o.directives(p)
	}
	p.Config.Flags = o.comparedFlags()
	return p, cmp.Or(err, withFindings(p, o.checkDir(p)))
}

func (o *Options) files() ([]string, error) {
	if len(o.Config) == 0 {
		return ccffiles.Default()
	}
	return ccffiles.Expand(o.Config)
}

// load reads the files, or the built-in configuration, with the overrides of --join and -D.
func (o *Options) load(files []string) (*ccf.Config, error) {
	overrides, err := o.joinKeys()
	if err != nil {
		return nil, err
	}
	if o.Beside {
		maps.Copy(overrides, besideKeys(files))
	}
	maps.Copy(overrides, o.Define)
	if len(files) > 0 {
		return o.withHostKeys(overrides, func(with ccf.Options) (*ccf.Config, error) { return with.Load(files...) })
	}
	// The built-in configuration is standalone, unless an override configures its endpoint.
	ofEndpoint := func(key string) bool { return strings.HasPrefix(key, invitation.Endpoint) }
	if !slices.ContainsFunc(slices.Collect(maps.Keys(overrides)), ofEndpoint) {
		overrides[invitation.Endpoint+"Standalone"] = "true"
	}
	c, err := o.withHostKeys(overrides, func(with ccf.Options) (*ccf.Config, error) { return with.Parse(builtIn) })
	c.Files = []string{}
	return c, err
}

// withHostKeys reads a configuration with the host flags, such as --witness, applied to each
// endpoint. It reads twice, because the names of the endpoints are known only after the first read.
func (o hostOptions) withHostKeys(overrides map[string]string, read func(ccf.Options) (*ccf.Config, error)) (*ccf.Config, error) {
	c, err := read(ccf.Options{Overrides: overrides})
	settings := invitation.Role{Witness: o.Witness, Light: o.Light, Ephemeral: o.Ephemeral}.Settings()
	if o.FoundingHosts > 0 {
		settings = append(settings, invitation.Setting{Key: "FoundingHosts", Value: fmt.Sprint(o.FoundingHosts)})
	}
	if err != nil || len(settings) == 0 {
		return c, err
	}
	for _, a := range ccffiles.Endpoints(c) {
		prefix := "jcs.auxiliary." + a.Name + ".attributes."
		// A file in the short syntax is standalone only as long as no endpoint key is set. The
		// overrides below set such keys, so state Standalone explicitly.
		if a.Lateral.Standalone {
			overrides[prefix+"Standalone"] = "true"
		}
		for _, s := range settings {
			overrides[prefix+s.Key] = s.Value
		}
	}
	return read(ccf.Options{Overrides: overrides})
}

// joinKeys returns the ccf overrides that follow from the invitation in --join.
func (o *Options) joinKeys() (map[string]string, error) {
	if o.Join == "" {
		return map[string]string{}, nil
	}
	v, err := invitation.Read(o.Join)
	if errors.Is(err, invitation.ErrNone) {
		return nil, &console.Problem{Saw: "--join: " + err.Error(), Why: "an address is not enough: a host needs the cluster's name and secret", Err: err,
			Do: "run lateral invite on a host of the cluster, and use its invitation here; a cluster without a secret lists its hosts in TcpServers"}
	}
	if err != nil {
		return nil, &console.Problem{Saw: "--join: " + err.Error(), Do: "lateral invite on a host of the cluster prints the invitation again", Err: err}
	}
	return v.Overrides(), nil
}

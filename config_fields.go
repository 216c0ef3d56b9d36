// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/ccf"
	"lateral/internal/cluster/invitation"
)

// This file translates the fields of Config into cache.ccf keys, so that fields and files share the
// same validation and defaults.

func (c *Config) hasCluster() bool {
	return c.Join+c.Cluster+c.Secret+c.Listen != "" || len(c.Peers) > 0
}

// hostSettings returns the ccf settings for the fields Witness, Light and Ephemeral.
func (c *Config) hostSettings() []invitation.Setting {
	return invitation.Role{Witness: c.Witness, Light: c.Light, Ephemeral: c.Ephemeral}.Settings()
}

// settings returns the configuration that results from the fields of c and from c.Files. If
// files are given, and no field describes the cluster, a region or the host's role, it returns c.CCF.
// That may be nil, in which case the node loads c.Files itself.
func (c *Config) settings() (*ccf.Config, error) {
	hasFiles := c.CCF != nil || len(c.Files) > 0
	if hasFiles && !c.hasCluster() && len(c.Regions) == 0 && len(c.hostSettings()) == 0 {
		return c.CCF, nil
	}
	if c.CCF != nil {
		return nil, errors.New("lateral: Config.CCF cannot be combined with Regions, Join, Cluster, Secret, Peers, Listen, Witness, Light or Ephemeral")
	}
	keys, err := c.clusterKeys()
	if err != nil {
		return nil, err
	}
	for i, r := range c.Regions {
		if err := r.check(c.Regions[:i]); err != nil {
			return nil, fmt.Errorf("lateral: Config.Regions[%d]: %w", i, err)
		}
		maps.Copy(keys, r.keys())
	}
	// With files, the keys made from the fields override the files' lines.
	if len(c.Files) > 0 {
		return ccf.Options{Overrides: keys}.Load(c.Files...)
	}
	// Without files, parse a small built-in source that makes ordered the default mode.
	if !c.hasCluster() {
		keys[invitation.Endpoint+"Standalone"] = "true"
	}
	defaults := fmt.Sprintf("jcs.default.cacheattributes.Mode=ordered\njcs.default.cacheattributes.Persist=%t\n", c.StateDir != "")
	settings, err := ccf.Options{Overrides: keys}.Parse(ccf.Source{Name: "lateral.Config", Data: []byte(defaults)})
	if err != nil {
		return nil, err
	}
	// The built-in source is not a file, so do not report it as one.
	settings.Files = []string{}
	return settings, nil
}

// clusterKeys returns the ccf keys that configure the node's endpoint, which is its listener and
// its links to peers.
func (c *Config) clusterKeys() (map[string]string, error) {
	keys := map[string]string{}
	if c.Join != "" {
		if c.Cluster+c.Secret != "" {
			return nil, errors.New("lateral: Config.Join has the cluster's name and secret; leave Cluster and Secret empty")
		}
		v, err := invitation.Parse(c.Join)
		if err != nil {
			return nil, fmt.Errorf("lateral: Config.Join: %w", err)
		}
		keys = v.Overrides()
	}
	// Fields that are set override the keys from the invitation.
	set := func(name, value string) {
		if value != "" {
			keys[invitation.Endpoint+name] = value
		}
	}
	for _, s := range c.hostSettings() {
		set(s.Key, s.Value)
	}
	set("ClusterName", c.Cluster)
	set("ClusterSecret", c.Secret)
	set("TcpServers", strings.Join(c.Peers, ","))
	if c.Listen != "" {
		host, port, err := net.SplitHostPort(c.Listen)
		if err != nil {
			return nil, fmt.Errorf("lateral: Config.Listen: %w; write :7462, or HOST:PORT", err)
		}
		set("TcpListenerHost", host)
		set("TcpListenerPort", port)
	}
	return keys, nil
}

// check validates r. earlier holds the regions listed before it, to detect duplicate names.
func (r RegionConfig) check(earlier []RegionConfig) error {
	switch {
	case r.Name == "":
		return errors.New("it has no Name")
	case strings.Contains(r.Name, "attributes"):
		return fmt.Errorf(`the name %q contains "attributes", which is not allowed in a region name`, r.Name)
	case slices.ContainsFunc(earlier, func(e RegionConfig) bool { return e.Name == r.Name }):
		return fmt.Errorf("%s is listed twice", r.Name)
	case r.MaxObjects < 0, r.MaxBytes < 0, r.MaxLife < 0, r.MaxIdle < 0:
		return fmt.Errorf("%s has a negative limit; 0 is the default", r.Name)
	case r.MaxLife%time.Second != 0, r.MaxIdle%time.Second != 0:
		return fmt.Errorf("the TTLs of %s are not whole seconds; write 30 * time.Second, for example", r.Name)
	}
	return nil
}

func regionKey(region, attribute string) string {
	return "jcs.region." + region + ".cacheattributes." + attribute
}

func (r RegionConfig) keys() map[string]string {
	keys := map[string]string{regionKey(r.Name, "Mode"): cmp.Or(r.Mode, ccf.ModeOrdered)}
	set := func(key string, value int64) {
		if value != 0 {
			keys[key] = strconv.FormatInt(value, 10)
		}
	}
	set(regionKey(r.Name, "MaxObjects"), int64(r.MaxObjects))
	set(regionKey(r.Name, "MaxBytes"), r.MaxBytes)
	set("jcs.region."+r.Name+".elementattributes.MaxLifeSeconds", int64(r.MaxLife/time.Second))
	set("jcs.region."+r.Name+".elementattributes.IdleTime", int64(r.MaxIdle/time.Second))
	return keys
}

// SPDX-License-Identifier: Apache-2.0

package service

import (
	"os"
	"path/filepath"
	"slices"

	"lateral/ccf"
	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/app/redisconf"
)

var redisFileNames = []string{"redis.conf", "valkey.conf"}

// configDirs returns the directories that are named, or else those in which a service looks by itself.
func (o *Options) configDirs() (dirs []string) {
	for _, path := range o.Config {
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			dirs = append(dirs, path)
		}
	}
	if len(o.Config) > 0 {
		return dirs
	}
	if files, _ := ccffiles.Default(); len(files) > 0 {
		dirs = append(dirs, filepath.Dir(files[0]))
	}
	// The files of the system are another service's if this one has its own.
	if user := ccffiles.UserDir(); user != "" && len(dirs) == 0 && exists(user) {
		return []string{user}
	}
	if len(dirs) == 0 {
		return []string{ccffiles.SystemDir()}
	}
	return dirs
}

func isOwnDir(dir string) bool {
	dir = filepath.Clean(dir)
	return dir == ccffiles.UserDir() || dir == ccffiles.SystemDir() || filepath.Dir(dir) == ccffiles.SystemDir()
}

// findRedisFile reads the redis.conf of the configuration directory, unless one is named. One in the working directory
// may belong to a Redis.
func (o *Options) findRedisFile() {
	o.searched = o.configDirs()
	for _, dir := range o.searched {
		for _, name := range redisFileNames {
			path := filepath.Join(dir, name)
			if len(o.RedisFiles) == 0 && exists(path) && (len(o.Config) > 0 || isOwnDir(dir)) {
				o.RedisFiles, o.foundRedisFile = []string{path}, true
				o.Config = slices.DeleteFunc(o.Config, func(c string) bool { return c == dir && len(ccffiles.In(dir)) == 0 })
			}
		}
	}
}

// keepsStateDir reports whether a redis.conf that was only found would move a service away from its data.
func (o *Options) keepsStateDir() bool {
	dir, err := o.dirForData()
	return o.foundRedisFile && !o.redis.HasFlag("dir") && err == nil && o.hasDataIn(dir) && !o.hasDataIn(o.redis.Dir)
}

// noteIgnoredFiles names what lies in a configuration directory and is not read. In one that is not Lateral's own
// it names only Redis's files.
func (o *Options) noteIgnoredFiles(p *Plan) {
	used := slices.Concat(p.Files, o.redis.Files, []string{"flags", o.Join, o.LogLevel, o.RespPasswordFile, o.RespReadPasswordFile,
		o.RespCert, o.RespKey, o.redis.TLS.CAFile, o.HTTPTokenFile, o.HTTPReadTokenFile, o.HTTPCert, o.HTTPKey})
	for _, s := range p.Config.Effective() {
		used = append(used, s.Value)
	}
	for _, dir := range o.searched {
		if len(o.Config) == 0 && !isOwnDir(dir) && len(o.RedisFiles) > 0 && !o.foundRedisFile {
			continue // it is the working directory, and one of its files was chosen
		}
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			name := e.Name()
			if e.IsDir() || name[0] == '.' || slices.ContainsFunc(used, func(path string) bool { return filepath.Base(path) == name }) {
				continue
			}
			f := ccf.Finding{File: filepath.Join(dir, name), Severity: ccf.Note, Saw: "this file is not read",
				Do: "a directory stands for its *.ccf and its redis.conf; name other files with --config, include or aclfile"}
			if ofRedis, _ := redisconf.Recognize(f.File); ofRedis && slices.Contains([]string{".conf", ".acl"}, filepath.Ext(name)) {
				f.Severity = ccf.Warning
			}
			if f.Severity == ccf.Warning || isOwnDir(dir) {
				o.findings = append(o.findings, f)
			}
		}
	}
}

// checkShadowing refuses to open the data of a host of a cluster with a secret under a ./cache.ccf that has none.
func (o *Options) checkShadowing(p *Plan) error {
	if len(o.Config) > 0 || o.Service != DefaultName || o.StateDir != "" || isAuthenticated(p.Config) {
		return nil
	}
	hidden := ccffiles.Installed()
	if len(hidden) == 0 || slices.Equal(hidden, p.Files) {
		return nil
	}
	member, _ := ccf.Load(hidden...) // what can be read of it is enough
	dir, err := o.dirForData()
	if err != nil || member == nil || !isAuthenticated(member) || !o.hasDataIn(dir) {
		return nil
	}
	return &console.Problem{Saw: p.Files[0] + " would take the place of " + hidden[0] + ", which has the cluster of this host",
		Why: "the data of that cluster would be served without its secret, and apart from the other hosts",
		Do:  "start in another directory, or choose the file with --config; a server of its own also needs --state-dir"}
}

// SPDX-License-Identifier: Apache-2.0

package service

import (
	"os"
	"path/filepath"
	"slices"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/app/redisconf"
	"lateral/internal/base/ccf"
)

var redisFileNames = []string{"redis.conf", "valkey.conf"}

// configDirs returns the directories given with --config. Without that flag, it returns the default
// configuration directory.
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
	// If the user has a configuration directory, use it. The system-wide files then belong to
	// another service.
	if user := ccffiles.UserDir(); user != "" && len(dirs) == 0 && exists(user) {
		return []string{user}
	}
	if len(dirs) == 0 {
		return []string{ccffiles.SystemDir()}
	}
	return dirs
}

// isOwnDir reports whether dir is one of Lateral's standard configuration directories.
func isOwnDir(dir string) bool {
	dir = filepath.Clean(dir)
	return dir == ccffiles.UserDir() || dir == ccffiles.SystemDir() || filepath.Dir(dir) == ccffiles.SystemDir()
}

// findRedisFile looks for a redis.conf in the configuration directories, unless one was given
// explicitly. It does not pick one up from the working directory by default, because that file may
// belong to a Redis server.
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

// JoinedFile is the name of the file, next to the cache.ccf, in which lateral join records the settings that the
// host has adopted from its cluster. It has the syntax of a redis.conf, and every other source overrides it.
const JoinedFile = "joined.conf"

// joinedFiles returns the path of the host's JoinedFile, if it has one.
func (o *Options) joinedFiles() []string {
	files, _ := o.files() // Resolve reports the error
	if len(files) == 0 {
		return nil
	}
	path := filepath.Join(filepath.Dir(files[0]), JoinedFile)
	if !exists(path) {
		return nil
	}
	return []string{path}
}

// keepsStateDir reports whether to ignore the dir directive of a redis.conf that was found
// automatically, because it would move the service away from its existing data. A directory that
// cannot be read may hold newer data, so it is not ignored.
func (o *Options) keepsStateDir() bool {
	dir, err := o.dirForData()
	_, unreadable := os.ReadDir(o.redis.Dir)
	return o.foundRedisFile && !o.redis.HasFlag("dir") && err == nil && unreadable == nil && o.hasDataIn(dir) && !o.hasDataIn(o.redis.Dir)
}

// noteIgnoredFiles adds a finding for each file in a configuration directory that is not read. In a
// directory that is not one of Lateral's own, it reports only Redis configuration files.
func (o *Options) noteIgnoredFiles(p *Plan) {
	// Collect the files that are in use. The value of any ccf setting may be a file name.
	used := slices.Concat(p.Files, o.redis.Files, []string{"flags", ccf.SecretFileName, o.Join, o.LogLevel, o.RespPasswordFile, o.RespReadPasswordFile,
		o.redis.TLS.CertFile, o.redis.TLS.KeyFile, o.redis.TLS.CAFile, o.HTTPTokenFile, o.HTTPReadTokenFile, o.HTTPCert, o.HTTPKey})
	for _, s := range p.Config.Effective() {
		used = append(used, s.Value)
	}
	for _, dir := range o.searched {
		if len(o.Config) == 0 && !isOwnDir(dir) && len(o.RedisFiles) > 0 && !o.foundRedisFile {
			// Skip the working directory if the user has chosen a redis.conf explicitly.
			continue
		}
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			name := e.Name()
			if e.IsDir() || name[0] == '.' || slices.ContainsFunc(used, func(path string) bool { return filepath.Base(path) == name }) {
				continue
			}
			f := ccf.Finding{File: filepath.Join(dir, name), Severity: ccf.Note, Saw: "this file is not read",
				Do: "a directory stands for its *.ccf and its redis.conf; load other files with --config, include or aclfile"}
			if ofRedis, _ := redisconf.Recognize(f.File); ofRedis && slices.Contains([]string{".conf", ".acl"}, filepath.Ext(name)) {
				f.Severity = ccf.Warning
			}
			if f.Severity == ccf.Warning || isOwnDir(dir) {
				o.findings = append(o.findings, f)
			}
		}
	}
}

// checkShadowing returns an error if a ./cache.ccf without a secret would take the place of an
// installed configuration that has one. The service would then serve that cluster's data without
// authentication.
func (o *Options) checkShadowing(p *Plan) error {
	if len(o.Config) > 0 || o.Service != DefaultName || o.StateDir != "" || isAuthenticated(p.Config) {
		return nil
	}
	hidden := ccffiles.Installed()
	if len(hidden) == 0 || slices.Equal(hidden, p.Files) {
		return nil
	}
	member, _ := ccf.Load(hidden...) // a partly readable configuration is enough here
	dir, err := o.dirForData()
	if err != nil || member == nil || !isAuthenticated(member) || !o.hasDataIn(dir) {
		return nil
	}
	return &console.Problem{Saw: p.Files[0] + " would be used instead of " + hidden[0] + ", which defines this host's cluster",
		Why: "the cluster's data would be served without its secret, and disconnected from the other hosts",
		Do:  "start in another directory, or choose the file with --config; a separate server also needs --dir"}
}

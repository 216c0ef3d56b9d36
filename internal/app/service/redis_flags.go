// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"

	"lateral/internal/app/console"
	"lateral/internal/app/redisconf"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db/membership"
	"lateral/internal/db/settingstore"
	"lateral/internal/redis/resp"
	"lateral/internal/redis/setting"
	"lateral/internal/storage/vfs"
)

// redisFlags holds what Resolve derives from the Redis-style flags, the redis.conf files and the
// listener addresses.
type redisFlags struct {
	redis          *redisconf.Settings
	stored         map[string]string // the cluster's settings, as saved in the state directory
	storedNames    []string          // see Plan.StoredNames
	findings       []ccf.Finding
	password       *redisconf.Password // nil if there is none, or if it is in RespPasswordFile
	respAddresses  []address           // parsed from Resp; empty if Resp has the default address
	httpAddresses  []address           // parsed from HTTP
	searched       []string            // the directories that were searched for a redis.conf
	joined         []string            // see joinedFiles
	hasUnusableDir bool                // the dir directive names a directory that is missing, or not writable
	foundRedisFile bool                // the redis.conf was found automatically, rather than named by the user
	redisData      string              // the Redis data file that this start loads, or ""
	activated      []net.Addr          // addresses of the sockets passed by systemd
}

// origin returns the flag or environment variable that set an option, for use in messages.
func (o *Options) origin(flag string) string { return cmp.Or(o.Origins[flag], "--"+flag) }

// applyRedisFlags reads the Redis-style flags and the redis.conf files, and translates them into
// Lateral's own options.
func (o *Options) applyRedisFlags() error {
	if o.File != "" {
		o.Config, o.File = append([]string{o.File}, o.Config...), ""
	}
	if err := o.takeRedisFiles(); err != nil {
		return err
	}
	o.findRedisFile()
	lines, err := o.redisLines()
	if err != nil {
		return err
	}
	o.joined = o.joinedFiles()
	o.redis, err = redisconf.Load(slices.Concat(o.joined, o.RedisFiles), lines, o.RedisTexts)
	if err != nil {
		return err
	}
	o.findings = slices.Clone(o.redis.Findings)
	o.applyLimits()
	if err := o.applyStorage(); err != nil {
		return err
	}
	entries := o.readStored()
	o.stored, o.storedNames = resp.StoredSettings(settingstore.New(settingstore.Config{Entries: entries})), settingstore.Labels(entries)
	return o.applyListeners()
}

// readStored returns the settings that the cluster had when this host last ran. It ignores errors,
// because the node refuses to start later if the file is unreadable.
func (o *Options) readStored() []settingstore.Entry {
	dir, err := o.dirForData()
	if err != nil {
		return nil
	}
	entries, _ := membership.ReadShared(vfs.OS{}, nodeenv.DataDir(dir, cmp.Or(o.Service, DefaultName)))
	return entries
}

// takeRedisFiles moves each redis.conf from Config to RedisFiles.
func (o *Options) takeRedisFiles() error {
	var others []string
	for _, path := range o.Config {
		ofRedis, err := redisconf.Recognize(path)
		switch {
		case err != nil:
			return err
		case ofRedis:
			o.RedisFiles = append(slices.Clip(o.RedisFiles), path)
		default:
			others = append(others, path)
		}
	}
	o.Config = others
	return nil
}

// redisLines converts the Redis-style flags into lines of a redis.conf.
func (o *Options) redisLines() (lines []redisconf.Line, err error) {
	for _, text := range o.RedisLine {
		l, err := redisconf.ParseLine(ccf.Pos{}, text)
		if err != nil {
			p := console.ProblemOf(err)
			return nil, &console.Problem{Saw: o.origin("redis-line") + ": " + p.Saw, Do: p.Do}
		}
		l.Pos.File = o.origin(l.Name)
		lines = append(lines, l)
	}
	for _, name := range slices.Sorted(maps.Keys(o.SettingFlags)) {
		lines = append(lines, redisconf.Line{Pos: ccf.Pos{File: o.origin(name)}, Name: name, Args: []string{o.SettingFlags[name]}})
	}
	return lines, nil
}

var (
	logLevels  = map[string]string{"verbose": "info", "notice": "info", "warning": "warn", "nothing": "error"}
	logFormats = map[string]string{"legacy": "text", "logfmt": "text", "json": "json"}
)

// usesDirective reports whether an option takes its value from a Redis directive, that is, the
// directive is present and the option's own flag is not.
func (o *Options) usesDirective(flag, directive string) bool {
	return o.redis.Has(directive) && o.Origins[flag] == ""
}

// applyLimits applies the Redis directives for the memory limit, the log level and the log format.
func (o *Options) applyLimits() {
	s := o.redis
	if s.Has("maxmemory") && o.MaxMemory == "" {
		o.MaxMemory = strconv.FormatInt(s.MaxMemory, 10)
	}
	if o.usesDirective("log-level", "loglevel") {
		word := s.Get(setting.LogLevel).Text
		o.LogLevel = cmp.Or(logLevels[word], word)
	}
	if o.usesDirective("log", "log-format") {
		o.Log = logFormats[s.Get(setting.LogFormat).Text]
	}
}

const persistKey = "jcs.default.cacheattributes.Persist"

// applyStorage applies the Redis directives for persistence and for the data directory.
func (o *Options) applyStorage() error {
	s := o.redis
	if s.Volatile {
		define := map[string]string{persistKey: "false"}
		maps.Copy(define, o.Define)
		o.Define = define
	}
	// Use dir as the state directory, unless the service already has data elsewhere. The directory
	// must exist, as for Redis, because a missing directory may be an unmounted volume.
	switch {
	case s.Dir == "":
	case o.keepsStateDir():
		o.addFinding(ccf.Warning, "dir", "the service already has data in its default state directory, and keeps using that directory", "to use this directory instead, give --dir")
	case s.HasFlag("dir"):
		_, err := os.Stat(s.Dir)
		o.StateDir, o.hasUnusableDir = s.Dir, errors.Is(err, fs.ErrNotExist)
	case writable(s.Dir), o.hasDataIn(s.Dir):
		o.StateDir = s.Dir
	default:
		o.hasUnusableDir = true
	}
	if s.Has("dir") || len(o.RedisFiles) > 0 {
		o.findRedisData()
	}
	return nil
}

func (o *Options) hasDataIn(dir string) bool {
	return exists(nodeenv.DataDir(dir, cmp.Or(o.Service, DefaultName)))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// checkDir refuses a dir directive that names an unusable directory. Any other directory would lack
// the service's keys and its password. A service that keeps no data needs no directory.
func (o *Options) checkDir(p *Plan) error {
	if !o.hasUnusableDir || !nodeenv.Persists(p.Config) {
		return nil
	}
	dir := o.redis.Dir
	saw, repair := "this user cannot write to "+dir, "give the directory to this user"
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		saw, repair = dir+" does not exist", "create the directory"
	}
	return o.directiveError("dir", saw, "the service keeps its keys and settings there",
		"mount its volume, or "+repair+". If Lateral has never kept data there, remove this setting to use the default state directory")
}

// addFinding records a warning or note about a Redis directive.
func (o *Options) addFinding(severity ccf.Severity, directive, saw, do string) {
	o.findings = append(o.findings, o.redis.Finding(severity, directive, saw, "", do))
}

// directiveOrigin describes the flag or the file and line that set a Redis directive.
func (o *Options) directiveOrigin(directive string) string {
	if o.redis.HasFlag(directive) {
		return o.redis.Where(directive).File
	}
	return o.redis.Where(directive).String() + ": " + directive
}

// directiveError returns an error about a Redis directive.
func (o *Options) directiveError(directive, saw, why, do string) error {
	return ccf.Errors{o.redis.Finding(ccf.Error, directive, saw, why, do)}
}

// logRedisFlags applies the log settings of the redis.conf, and then logs the findings about flags
// and redis.conf once. It removes them from the node's configuration, because the node would show
// them as warnings for as long as it runs.
func (v *service) logRedisFlags() error {
	if err := v.setLevel(); err != nil {
		return err
	}
	o := v.options
	v.log = newLog(o.Log, v.logQueue, &v.level, NounsOf(v.config))
	if o.redis.Get(setting.HideUserData).Text == "yes" {
		v.log = slog.New(redactor{v.log.Handler()})
	}
	v.logStart()
	v.config.Findings = newFindings(o.findings, v.config.Findings)
	for _, f := range o.findings {
		level := slog.LevelWarn
		if f.Severity == ccf.Note {
			level = slog.LevelInfo
		}
		v.log.Log(context.Background(), level, f.String())
	}
	return nil
}

// finishRedisFlags adds the findings about flags and redis.conf to the findings about the ccf
// files.
func (o *Options) finishRedisFlags(p *Plan) error {
	o.noteIgnoredFiles(p)
	for _, f := range o.UnusedVariables {
		if f.Severity == ccf.Note {
			o.findings = append(o.findings, f)
		} else { // keep this warning in the status, since the variable may be a misspelled password or limit
			p.Config.Findings = append(p.Config.Findings, f)
		}
	}
	p.Config.Findings = append(p.Config.Findings, o.findings...)
	return withFindings(p, o.checkAgainstCCF(p))
}

// withFindings copies the findings in err into the plan, and returns err.
func withFindings(p *Plan, err error) error {
	refusals, _ := errors.AsType[ccf.Errors](err)
	p.Config.Findings = append(p.Config.Findings, refusals...)
	return err
}

// checkAgainstCCF returns an error if a redis.conf is among the ccf files, or asks for encrypted
// links between hosts that the ccf files do not provide.
func (o *Options) checkAgainstCCF(p *Plan) error {
	for _, path := range p.Files {
		ofRedis, err := redisconf.Recognize(path)
		if err != nil {
			return err
		}
		if ofRedis {
			return &console.Problem{Saw: path + " is a redis.conf", Why: "it would be read as a cache.ccf, and its lines would be skipped",
				Do: "rename the file, and pass it with --config"}
		}
	}
	inClear := func(a ccf.Auxiliary) bool { return a.Lateral != nil && !a.Lateral.Standalone && !a.Lateral.Secured() }
	if directive := o.redis.EncryptsPeers(); directive != "" && slices.ContainsFunc(p.Config.Auxiliaries, inClear) {
		return o.directiveError(directive, "the links between hosts are not encrypted", "the cluster has no secret", "create a secret with lateral invite or lateral keygen")
	}
	return nil
}

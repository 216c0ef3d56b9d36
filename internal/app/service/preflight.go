// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"crypto/tls"
	"log/slog"
	"slices"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db/membership"
	"lateral/internal/engine"
	"lateral/internal/redis/setting"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
)

// The methods in this file perform the startup steps that follow Resolve, for commands that check a
// service without running it.

// CredentialFiles returns the files that OpenCredentials reads.
func (o *Options) CredentialFiles() (paths []string) {
	for _, l := range []listenerOptions{o.respListeners(), o.httpListeners()} {
		paths = append(paths, l.fullFile, l.readOnlyFile, l.cert, l.key)
		if l.redisTLS.ClientAuth != tls.NoClientCert {
			paths = append(paths, l.redisTLS.CAFile, l.redisTLS.CADir)
		}
	}
	return slices.DeleteFunc(paths, func(path string) bool { return path == "" })
}

// OpenCredentials reads the passwords, tokens and certificates of the listeners, and returns the first error.
func (o *Options) OpenCredentials() error {
	log := slog.New(slog.DiscardHandler)
	_, err := o.respListeners().open(log)
	if err == nil {
		_, err = o.httpListeners().open(log)
	}
	return err
}

// CheckFlags returns the first error in the flags that Resolve does not interpret.
func (o *Options) CheckFlags() error {
	_, levelErr := o.readLevel()
	_, pollErr := busyPollTime(o.BusyPoll, 0)
	return cmp.Or(web.CheckServiceName(o.Service), levelErr, pollErr)
}

// BackupDir returns the value of backup-dir, or "".
func (o *Options) BackupDir() string { return o.redis.Get(setting.BackupDir).Text }

// PersistenceDirs returns the state directory and the service's data directory inside it, or
// nothing if no region is persistent. It creates no directory.
func (o *Options) PersistenceDirs(p *Plan) ([]string, error) {
	if !nodeenv.Persists(p.Config) {
		return nil, nil
	}
	dir, err := o.dirForData()
	if err == nil {
		err = o.checkMounted(dir)
	}
	return []string{dir, nodeenv.DataDir(dir, o.Service)}, err
}

// CheckWitness returns the error with which a host that has data refuses to start as a witness.
func (o *Options) CheckWitness(p *Plan) error {
	dir, err := o.FilesDir()
	if err != nil {
		return nil // there is no directory that could hold data
	}
	return membership.CheckWitness(vfs.OS{}, p.Config, dir)
}

// CheckModeChange returns the error with which a running service would refuse to restart with the configuration
// next, because a replicated region becomes ordered while another host may lack its writes.
func CheckModeChange(running *cache.Status, next *ccf.Config) error {
	becomesOrdered := func(r cache.RegionStatus) bool {
		settings, _ := next.Region(r.Region)
		return r.Mode == string(ccf.ModeReplicate) && settings.Mode == ccf.ModeOrdered
	}
	isWitness := slices.ContainsFunc(next.Auxiliaries, func(a ccf.Auxiliary) bool { return a.Lateral != nil && a.Lateral.Witness })
	if running.Persistence == nil || isWitness || !slices.ContainsFunc(running.Regions, becomesOrdered) {
		return nil
	}
	var linked []string
	for _, e := range running.Endpoints {
		for _, link := range e.Links {
			linked = append(linked, link.To.Host+"/"+link.To.Service)
		}
	}
	// Files that cannot be read have no notes. The start then makes the check.
	loaded, _, _ := persist.Inspect(vfs.OS{}, running.Persistence.Dir, func(string) persist.Target { return nil })
	return engine.CheckModeNotes(loaded.Notes, next, linked)
}

// MapWarnings returns a warning for each region in --resp-map that no file declares.
func (p *Plan) MapWarnings() (texts []string) {
	for _, x := range p.Databases.Mapped {
		if text := undeclaredRegion(p.Config, x.Region); text != "" {
			texts = append(texts, text)
		}
	}
	return texts
}

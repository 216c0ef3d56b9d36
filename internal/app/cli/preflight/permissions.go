// SPDX-License-Identifier: Apache-2.0

package preflight

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/secret"
	"lateral/internal/storage/remote/masters"
)

// Mode bits for access(2): X_OK and W_OK.
const (
	traverse = 1
	write    = 2
)

func (s launchSpec) user() string {
	if s.account == nil {
		return "this user"
	}
	return "user " + s.account.Name
}

// sandboxed reports whether the service runs as an installed unit, whose sandbox settings restrict
// its access to files.
func (s launchSpec) sandboxed() bool { return s.unit != nil && s.unit.installed() }

// forOtherHost reports whether the files belong to a unit that is not installed here, such as a
// copy that will be deployed to another host.
func (s launchSpec) forOtherHost() bool { return s.unit != nil && !s.unit.installed() }

// checkReachable returns an error if the service cannot reach a path because of the unit's sandbox
// or the permissions of a parent directory. It does not check the permissions of the file itself.
func (s launchSpec) checkReachable(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	if s.sandboxed() && s.unit.hides(path) {
		return &console.Problem{Saw: s.unit.name() + " cannot see " + path,
			Why: "the unit hides home and temporary directories (ProtectHome, PrivateTmp)", Do: "move it to " + s.unit.dir}
	}
	closed := "" // topmost directory that the service cannot enter
	for dir := filepath.Dir(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if !isFile(dir) && errors.Is(access(dir, traverse), fs.ErrPermission) {
			closed = dir
		}
	}
	if closed == "" {
		return nil
	}
	do := "run: chmod o+x " + closed
	if s.account != nil {
		do = fmt.Sprintf("run: chgrp %d %s && chmod g+rx %s", s.account.GID, closed, closed)
	}
	return &console.Problem{Saw: fmt.Sprintf("%s: permission denied: %s may not enter %s", path, s.user(), closed), Do: do}
}

// checkWritable returns an error if the service can neither write to a directory nor create it.
func (s launchSpec) checkWritable(dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	// If the directory does not exist, the service must be able to write to its closest existing
	// ancestor.
	existing := dir
	for missing(existing) && existing != filepath.Dir(existing) {
		existing = filepath.Dir(existing)
	}
	if s.sandboxed() {
		made := s.unit.writableDirs()
		if !within(dir, made...) {
			return &console.Problem{Saw: s.unit.name() + " cannot write to " + dir,
				Do: fmt.Sprintf("choose a directory in %s, or run systemctl edit %s and add:\n    [Service]\n    ReadWritePaths=%s",
					s.unit.stateDir(), s.unit.name(), dir)}
		}
		if slices.Contains(made, existing) || !within(existing, made...) {
			return nil // systemd creates the directory and sets its owner
		}
	}
	if err := s.checkReachable(dir); err != nil {
		return err
	}
	if err := access(existing, write|traverse); err != nil {
		do := "choose a directory that this user can write to"
		if s.account != nil {
			do = fmt.Sprintf("run: mkdir -p %s && chown -R %s: %s", dir, s.account.Name, dir)
		}
		return &console.Problem{Saw: fmt.Sprintf("%s cannot write to %s: %v", s.user(), existing, err), Do: do}
	}
	return nil
}

func missing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// CodeCertificate marks a finding about a certificate with which the service still starts.
const CodeCertificate = "certificate"

// checkSecrets opens the secret, certificate and password files as the service would, and adds the
// failures to v.Secrets.
func (s launchSpec) checkSecrets(v *Service, o *service.Options) {
	check := func(at ccf.Pos, open func() error, paths ...string) {
		if err := s.openAll(open, paths); err != nil {
			f := finding(at, err)
			// A file that is missing here may exist on the host that the configuration is meant
			// for.
			if s.forOtherHost() && errors.Is(err, fs.ErrNotExist) {
				f.Severity = ccf.Warning
			}
			v.Secrets = append(v.Secrets, f)
		}
	}
	for _, a := range v.Config.Auxiliaries {
		if l := a.Lateral; l != nil && l.ClusterSecretFile != "" {
			open := func() error { return errorOf(secret.Read(l.ClusterSecretFile)) }
			check(ccffiles.Position(a, "ClusterSecretFile"), open, l.ClusterSecretFile)
		}
		if l := a.Lateral; l != nil && l.CertFile != "" {
			open := func() error { return errorOf(secret.OpenPKI(l.CertFile, l.KeyFile, l.CAFile, nil)) }
			check(ccffiles.Position(a, "CertFile"), open, l.CertFile, l.KeyFile, l.CAFile)
		}
		if r := a.Remote; r != nil && r.UseTLS {
			paths := slices.DeleteFunc([]string{r.CertFile, r.KeyFile, r.CAFile}, func(path string) bool { return path == "" })
			check(a.Where, func() error { return errorOf(masters.OpenDialer(r, "")) }, paths...)
		}
		if r := a.Remote; r != nil && r.PasswordFile != "" {
			check(a.Where, func() error { return errorOf(secret.ReadPassword(r.PasswordFile)) }, r.PasswordFile)
		}
	}
	check(ccf.Pos{File: s.origin}, o.OpenCredentials, o.CredentialFiles()...)
	for _, text := range o.TLSWarnings() {
		v.Secrets = append(v.Secrets, ccf.Finding{File: s.origin, Severity: ccf.Warning, Code: CodeCertificate, Saw: text,
			Why: "TLS clients cannot connect without valid certificates", Do: "renew or repair the files; a running service reloads them"})
	}
}

func errorOf[T any](_ T, err error) error { return err }

func (s launchSpec) openAll(open func() error, paths []string) error {
	for _, path := range paths {
		if err := s.checkReachable(path); err != nil {
			return err
		}
	}
	return open()
}

// checkDirectories checks that the service can write to its state directory, the directories of its
// unix sockets, and its disk tiers.
func (s launchSpec) checkDirectories(v *Service, o *service.Options, plan *service.Plan) {
	if s.forOtherHost() {
		return
	}
	flags := ccf.Pos{File: s.origin}
	dirs, err := o.PersistenceDirs(plan)
	for _, dir := range dirs {
		err = cmp.Or(err, s.checkWritable(dir))
	}
	if err != nil {
		f := finding(flags, err)
		f.Why = "the service does not start without its state directory"
		v.State = append(v.State, f)
	}
	if err := o.CheckWitness(plan); err != nil {
		v.State = append(v.State, finding(flags, err))
	}
	// Listeners without a port are unix sockets.
	for _, l := range v.Listeners {
		if l.Port != 0 {
			continue
		}
		if err := s.checkWritable(filepath.Dir(l.Host)); err != nil {
			f := finding(flags, err)
			f.Why = "the service does not start without its " + l.String()
			if s.sandboxed() {
				f.Do = "put the socket into " + clientsDir
			}
			v.Flags = append(v.Flags, f)
		}
	}
	// The service starts even if a disk tier is unusable, so that is only a warning.
	for _, a := range v.Config.Auxiliaries {
		uses := func(r ccf.Region) bool { return slices.Contains(r.Auxiliaries, a.Name) }
		if a.Disk == nil || a.Disk.Path == "" || !(uses(v.Config.Default) || slices.ContainsFunc(v.Config.Regions, uses)) {
			continue
		}
		if err := s.checkWritable(a.Disk.Path); err != nil {
			f := finding(a.Where, err)
			f.Severity, f.Why = ccf.Warning, "the regions that use "+a.Name+" keep their data only in memory"
			v.Disks = append(v.Disks, f)
		}
	}
}

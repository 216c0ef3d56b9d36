// SPDX-License-Identifier: Apache-2.0

package service

import (
	"slices"

	"lateral/internal/cluster/local"
)

// The methods in this file perform the startup steps that follow Resolve, for commands that check a
// service without running it.

// CredentialFiles returns the files that OpenCredentials reads.
func (o *Options) CredentialFiles() (paths []string) {
	for _, l := range []listenerOptions{o.respListeners(), o.httpListeners()} {
		paths = append(paths, l.fullFile, l.readOnlyFile, l.cert, l.key)
	}
	return slices.DeleteFunc(paths, func(path string) bool { return path == "" })
}

// OpenCredentials reads the passwords, tokens and certificates of the listeners, and returns the first error.
func (o *Options) OpenCredentials() error {
	for _, l := range []listenerOptions{o.respListeners(), o.httpListeners()} {
		if _, err := l.open(); err != nil {
			return err
		}
	}
	return nil
}

// PersistenceDirs returns the state directory and the service's data directory inside it, or
// nothing if no region is persistent. It creates no directory.
func (o *Options) PersistenceDirs(p *Plan) ([]string, error) {
	if !local.Persists(p.Config) {
		return nil, nil
	}
	dir, err := o.dirForData()
	return []string{dir, local.DataDir(dir, o.Service)}, err
}

// MapWarnings returns a warning for each region in --resp-map that no file declares.
func (p *Plan) MapWarnings() (texts []string) {
	for _, x := range p.databases.Mapped {
		if text := undeclaredRegion(p.Config, x.Region); text != "" {
			texts = append(texts, text)
		}
	}
	return texts
}

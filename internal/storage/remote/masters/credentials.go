// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"crypto/tls"
	"crypto/x509"

	"golang.org/x/crypto/x509roots/fallback/bundle"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/tlsfiles"
	"lateral/internal/cluster/secret"
)

// This file reads the passwords and certificates that a cache.ccf names for a remote tier.

// RemoteConfig builds a Config from the settings in a ccf file. It reads the password and
// certificate files at once, so that an unusable file is reported here and not at the first
// connection. ca, unless it is "", holds PEM certificates that replace the settings' CAFile.
//
// The Dialer is nil without TLS. The caller must run it to keep the certificates up to date.
func RemoteConfig(c *ccf.Remote, ca string) (rc Config, dialer *tlsfiles.Dialer, err error) {
	rc = Config{Addrs: c.Servers, Master: c.MasterName, Username: c.UserName, Database: c.Database, Prefix: c.KeyPrefix, Timeout: c.GetTimeout, Heartbeat: c.HeartbeatInterval,
		Silent: c.LinkTimeout, GetOnly: c.GetOnly, MaxQueued: c.ZombieQueueMaxSize, MaxQueuedBytes: c.MaxQueuedBytes, MaxValue: int(min(c.MaxValueBytes, cache.MaxValue))}
	rc.Password, err = passwordReader(c.PasswordFile)
	if err != nil {
		return rc, nil, err
	}
	rc.SentinelPassword, err = passwordReader(c.SentinelPasswordFile)
	if err != nil {
		return rc, nil, err
	}
	if !c.UseTLS {
		return rc, nil, nil
	}
	dialer, err = OpenDialer(c, ca)
	if err != nil {
		return rc, nil, err
	}
	rc.TLS, rc.DialTLS = &tls.Config{MinVersion: tls.VersionTLS12}, dialer.Dial
	return rc, dialer, nil
}

// OpenDialer loads the TLS files of a tier. ca, unless it is "", replaces the settings' CAFile.
func OpenDialer(c *ccf.Remote, ca string) (*tlsfiles.Dialer, error) {
	files, err := tlsfiles.Open(tlsfiles.Config{Use: cache.TLSForTier, Cert: c.CertFile, Key: c.KeyFile, CAFile: c.CAFile, CAText: ca,
		Verifies: true, CheckKey: secret.Me().CheckPrivate})
	if err != nil {
		return nil, err
	}
	dialer := &tlsfiles.Dialer{Files: files}
	if files.Current().Roots != nil {
		return dialer, nil
	}
	if system, err := x509.SystemCertPool(); err == nil && !system.Equal(x509.NewCertPool()) {
		return dialer, nil
	}
	dialer.DefaultRoots, err = publicRoots()
	return dialer, err
}

// passwordReader returns a function that reads the password in the file at path, or nil if path is
// empty. It reads the file once itself, to report an unusable file.
func passwordReader(path string) (func() (string, error), error) {
	if path == "" {
		return nil, nil
	}
	read := func() (string, error) { return secret.ReadPassword(path) }
	_, err := read()
	return read, err
}

// publicRoots returns the built-in list of CAs that browsers trust. It is for systems without a CA
// store, such as a container image that holds only the program.
func publicRoots() (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	for root := range bundle.Roots() {
		cert, err := x509.ParseCertificate(root.Certificate)
		if err != nil {
			return nil, err
		}
		if root.Constraint == nil {
			pool.AddCert(cert)
		} else {
			pool.AddCertWithConstraint(cert, root.Constraint)
		}
	}
	return pool, nil
}

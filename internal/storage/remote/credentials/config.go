// SPDX-License-Identifier: Apache-2.0

// Package credentials reads the passwords and certificates that a cache.ccf names for a remote tier.
package credentials

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"golang.org/x/crypto/x509roots/fallback/bundle"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/storage/remote"
	"lateral/secret"
)

// RemoteConfig builds a remote.Config from the settings in a ccf file. It reads the password and
// certificate files at once, so that an unusable file is reported here and not at the first
// connection.
func RemoteConfig(c *ccf.Remote) (rc remote.Config, cert *secret.Certificate, err error) {
	rc = remote.Config{Addrs: c.Servers, Master: c.MasterName, Username: c.UserName, Database: c.Database, Prefix: c.KeyPrefix, Timeout: c.GetTimeout, Heartbeat: c.HeartbeatInterval,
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
	rc.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	if c.CAFile != "" {
		pem, err := os.ReadFile(c.CAFile)
		if err != nil {
			return rc, nil, err
		}
		rc.TLS.RootCAs, err = Authorities(pem)
		if err != nil {
			return rc, nil, fmt.Errorf("%s: %w", c.CAFile, err)
		}
	} else if system, err := x509.SystemCertPool(); err != nil || system.Equal(x509.NewCertPool()) {
		rc.TLS.RootCAs, err = publicRoots()
		if err != nil {
			return rc, nil, err
		}
	}
	if c.CertFile != "" {
		cert, err = secret.OpenCertificate(c.CertFile, c.KeyFile)
		if err != nil {
			return rc, nil, err
		}
		get := cert.Config().GetCertificate
		rc.TLS.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return get(nil) }
	}
	return rc, cert, nil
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

// Authorities parses PEM-encoded CA certificates. It fails if there are none.
func Authorities(pem []byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	found := pool.AppendCertsFromPEM(pem)
	if !found {
		return nil, errors.New("no certificate (PEM) in it, so no server can be verified; specify the CA's certificate")
	}
	return pool, nil
}

// KeepCertificate keeps a client certificate up to date with its files, until ctx ends. cert may be
// nil.
func KeepCertificate(ctx context.Context, cert *secret.Certificate, log *slog.Logger) {
	if cert == nil {
		return
	}
	if err := cert.Run(ctx, log); err != nil && ctx.Err() == nil {
		log.Error("the certificate cannot be reloaded", "error", err)
	}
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

// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"context"
	"crypto/tls"
	"io/fs"
	"log/slog"

	"lateral/internal/base/cache"
	"lateral/internal/base/tlsfiles"
)

// A Certificate is the TLS certificate that an API listener presents to its clients. The operator
// provides it, and clients verify it by host name as usual. Its methods are safe for concurrent
// use.
type Certificate struct{ files *tlsfiles.Set }

// OpenCertificate reads a certificate with its chain, and its key. The key file must not be
// accessible to other users.
func OpenCertificate(cert, key string) (*Certificate, error) {
	files, err := tlsfiles.Open(tlsfiles.Config{Use: cache.TLSForHTTP, Cert: cert, Key: key, CheckKey: Me().CheckPrivate})
	return &Certificate{files}, err
}

// CheckPrivate returns an error unless the file at path, which info describes, is private to user u.
func (u User) CheckPrivate(path string, info fs.FileInfo) error { return u.checkPrivate(path, info) }

// Reload reads the files again. After an error the old ones stay in use. Existing connections
// are kept.
func (c *Certificate) Reload() error { return c.files.Reload() }

// Run reads the files again whenever one changes, until ctx ends.
func (c *Certificate) Run(ctx context.Context, log *slog.Logger) error {
	c.files.Run(ctx, log)
	return nil
}

// Config returns the TLS configuration for a listener, with the given ALPN protocols. It allows TLS
// 1.2, for which Go offers only ciphers with forward secrecy.
func (c *Certificate) Config(protocols ...string) *tls.Config {
	// Links between nodes require TLS 1.3, but API clients are other programs, which may support
	// only 1.2.
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: protocols,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.files.Current().Certificate, nil }}
}

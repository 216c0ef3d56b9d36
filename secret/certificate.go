// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"context"
	"crypto/tls"
	"log/slog"
	"sync/atomic"
)

// A Certificate is the TLS certificate that an API listener presents to its clients. The operator
// provides it, and clients verify it by host name as usual. Its methods are safe for concurrent
// use.
type Certificate struct {
	cert, key string // paths of the PEM files
	shown     atomic.Pointer[loadedCertificate]
}

type loadedCertificate struct {
	stamps [2]fileVersion
	cert   tls.Certificate
}

// OpenCertificate reads a certificate with its chain, and its key. The key file must not be
// accessible to other users.
func OpenCertificate(cert, key string) (*Certificate, error) {
	c := &Certificate{cert: cert, key: key}
	return c, c.Reload()
}

// Reload reads the files again. After an error the old ones stay in use. Existing connections
// are kept.
func (c *Certificate) Reload() error {
	n := &loadedCertificate{stamps: c.stamps()}
	var err error
	if n.cert, err = Me().readKey(c.cert, c.key); err != nil {
		return err
	}
	c.shown.Store(n)
	return nil
}

func (c *Certificate) stamps() [2]fileVersion {
	return [2]fileVersion{fileVersionOf(c.cert), fileVersionOf(c.key)}
}

// Run reads the files again whenever one changes, until ctx ends.
func (c *Certificate) Run(ctx context.Context, log *slog.Logger) error {
	return whenChanged(ctx, c.shown.Load().stamps, c.stamps, func() {
		if err := c.Reload(); err != nil {
			log.Error("certificate not reloaded", "error", err)
		} else {
			log.Info("certificate reloaded", "file", c.cert, "until", c.shown.Load().cert.Leaf.NotAfter)
		}
	})
}

// Config returns the TLS configuration for a listener, with the given ALPN protocols. It allows TLS
// 1.2, for which Go offers only ciphers with forward secrecy.
func (c *Certificate) Config(protocols ...string) *tls.Config {
	// Links between nodes require TLS 1.3, but API clients are other programs, which may support
	// only 1.2.
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: protocols,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &c.shown.Load().cert, nil }}
}

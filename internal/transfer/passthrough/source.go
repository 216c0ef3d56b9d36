// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net"
	"time"

	"lateral/internal/db/shared"
)

// A Source describes how to connect to the Redis or Valkey server that is imported.
type Source struct {
	Address  string `json:"address"`
	TLS      *TLS   `json:"tls,omitempty"` // nil for a plain connection
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
}

// TLS holds the contents of PEM files, because the other hosts cannot read the files themselves.
type TLS struct {
	CA   []byte `json:"ca,omitempty"` // if empty, the system's authorities are trusted
	Cert []byte `json:"cert,omitempty"`
	Key  []byte `json:"key,omitempty"`
}

// ErrNoAuthority is returned for a TLS.CA without a certificate.
var ErrNoAuthority = errors.New("it has no certificate in PEM")

// Config parses the certificates.
func (t *TLS) Config() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if t.CA != nil {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(t.CA) {
			return nil, ErrNoAuthority
		}
	}
	if t.Cert != nil {
		pair, err := tls.X509KeyPair(t.Cert, t.Key)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

const dialTimeout = 10 * time.Second

// Connect opens a connection to the source, without logging in.
func (s *Source) Connect(ctx context.Context) (net.Conn, error) {
	dialer := &net.Dialer{Timeout: dialTimeout}
	if s.TLS == nil {
		return dialer.DialContext(ctx, "tcp", s.Address)
	}
	config, err := s.TLS.Config()
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{NetDialer: dialer, Config: config}).DialContext(ctx, "tcp", s.Address)
}

// Greeting returns the first request of a connection, which logs in if the source has credentials.
func (s *Source) Greeting() []string {
	switch {
	case s.User != "":
		return []string{"AUTH", s.User, s.Password}
	case s.Password != "":
		return []string{"AUTH", s.Password}
	}
	return []string{"PING"}
}

const entryName = "import/source"

// A state is the value of the shared entry. The zero state means that Lateral serves its clients itself.
type state struct {
	// Source has a password only if that belongs to the user default; see relay.translate.
	Source Source `json:"source"`
	// Name is the address that the operator gave, which may be a Sentinel's.
	Name string `json:"name"`
	// Import identifies the command that keeps Lateral's keys up to date.
	Import string `json:"import"`
	// Pause identifies the current attempt to switch. It is empty while clients are relayed.
	Pause string `json:"pause,omitempty"`
}

func (s state) isOn() bool { return s.Name != "" }

func storedState(store *shared.Store) (s state) {
	if text, found := store.Get(entryName); found {
		json.Unmarshal([]byte(text), &s) // only entry writes the value
	}
	return s
}

func (s state) entry() shared.Entry {
	if !s.isOn() {
		return shared.Entry{Name: entryName, Unset: true}
	}
	text, _ := json.Marshal(s) // cannot fail for strings and bytes
	return shared.Entry{Name: entryName, Value: string(text)}
}

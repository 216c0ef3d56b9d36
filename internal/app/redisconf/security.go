// SPDX-License-Identifier: Apache-2.0

package redisconf

import (
	"crypto/sha256"
	"crypto/tls"
	"maps"
	"slices"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/base/ccf"
	"lateral/internal/redis/setting"
)

// A Password is the SHA-256 hash of a password. The plain text is not kept, because an ACL rule may
// supply only the hash.
type Password = [sha256.Size]byte

// TLS holds the settings for the TLS port. All fields are zero if tls-port is 0.
type TLS struct {
	Port              int
	CertFile, KeyFile string
	CAFile, CADir     string
	ClientAuth        tls.ClientAuthType
	MinVersion        uint16
	NoResumption      bool
}

var errCertificateUsers = &console.Problem{Saw: "this rule cannot be applied", Why: "Lateral does not log users in by their certificate",
	Do: "remove it, and have the clients send AUTH"}

var clientAuth = map[string]tls.ClientAuthType{
	"yes": tls.RequireAndVerifyClientCert, "optional": tls.VerifyClientCertIfGiven, "no": tls.NoClientCert,
}

// finishTLS derives r.TLS from the tls-* directives. As in Redis, clients get no TLS unless
// tls-port is set.
func (r *reader) finishTLS() {
	r.TLS.Port = int(r.Get(setting.TLSPort).Number)
	if r.TLS.Port == 0 {
		for _, name := range slices.Sorted(maps.Keys(r.last)) {
			if strings.HasPrefix(name, "tls-") && !slices.Contains([]string{"tls-port", "tls-replication", "tls-cluster"}, name) {
				r.Findings = append(r.Findings, r.Finding(ccf.Warning, name, "this has no effect without tls-port, so clients get no TLS", "", "set tls-port"))
				return
			}
		}
		return
	}
	t := &r.TLS
	t.CertFile, t.KeyFile = r.Get(setting.TLSCertFile).Text, r.Get(setting.TLSKeyFile).Text
	t.CAFile, t.CADir = r.Get(setting.TLSCAFile).Text, r.Get(setting.TLSCADir).Text
	t.ClientAuth = clientAuth[r.Get(setting.TLSAuthClients).Text]
	t.NoResumption = r.is("tls-session-caching", "no") || r.Has("tls-session-cache-timeout")
	if t.ClientAuth != tls.NoClientCert && t.CAFile+t.CADir == "" {
		r.fail(r.last["tls-port"], errorWithRemedy("clients must present a certificate, as in Redis, but no CA is configured",
			"set tls-ca-cert-file or tls-auth-clients no, in addition to tls-cert-file and tls-key-file"))
	}
	r.chooseVersion()
	// Reject the security settings that cannot be honoured, rather than silently ignoring them.
	for _, name := range []string{"tls-ciphers", "tls-ciphersuites"} {
		if r.lastValue(name) != "" {
			r.fail(r.last[name], errorWithRemedy("ciphers cannot be chosen; all have forward secrecy", `remove it; tls-protocols "TLSv1.3" allows only the newest ciphers`))
		}
	}
	if r.lastValue("tls-key-file-pass") != "" {
		r.fail(r.last["tls-key-file-pass"], errorWithRemedy("encrypted keys are not supported", "decrypt it with openssl pkey, into a file of mode 600"))
	}
	if r.Has("tls-auth-clients-user") && !r.is("tls-auth-clients-user", "off") {
		r.fail(r.last["tls-auth-clients-user"], errCertificateUsers)
	}
}

// chooseVersion applies tls-protocols. Versions before 1.2 are never offered.
func (r *reader) chooseVersion() {
	versions := strings.Fields(strings.ToLower(r.Get(setting.TLSProtocols).Text))
	for _, version := range versions {
		if !slices.Contains([]string{"tlsv1", "tlsv1.1", "tlsv1.2", "tlsv1.3"}, version) {
			r.fail(r.last["tls-protocols"], errorWithRemedy("unknown version of TLS", `write "TLSv1.2 TLSv1.3" or "TLSv1.3"`))
			return
		}
	}
	if slices.Contains(versions, "tlsv1.3") && !slices.Contains(versions, "tlsv1.2") {
		r.TLS.MinVersion = tls.VersionTLS13
	}
}

// EncryptsPeers returns the directive that asks for TLS between servers, or "".
func (s *Settings) EncryptsPeers() string {
	for _, name := range []string{"tls-replication", "tls-cluster"} {
		if s.Has(name) && strings.EqualFold(s.last[name].Args[0], "yes") {
			return name
		}
	}
	return ""
}

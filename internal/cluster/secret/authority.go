// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"sync"
	"time"
)

// Certificates are valid at all times, so that authentication does not depend on clocks. An expiry
// date would protect nothing, because a process's key exists only in its memory, where the secret
// is too.
var (
	validFrom  = time.Unix(0, 0)
	validUntil = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC) // RFC 5280: no expiry
)

// authorityName is the start of the issuer's name. The secret's fingerprint follows it.
const authorityName = "lateral secret "

// An authority is a certificate authority whose key is derived from a secret. Its own certificate
// is identical on all nodes, byte for byte.
type authority struct {
	secret Secret
	key    ed25519.PrivateKey
	cert   *x509.Certificate
	roots  *x509.CertPool

	certificate func() *tls.Certificate // returns this process's certificate, which is issued on first use
}

func newAuthority(s Secret) *authority {
	key := ed25519.NewKeyFromSeed(s.derive(forAuthority, ed25519.SeedSize))
	t := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: authorityName + s.Fingerprint()},
		NotBefore:             validFrom,
		NotAfter:              validUntil,
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	a := &authority{secret: s, key: key, cert: sign(t, t, key.Public(), key), roots: x509.NewCertPool()}
	a.roots.AddCert(a.cert)
	a.certificate = sync.OnceValue(a.issue)
	return a
}

// sign makes a certificate. It fails only if the template is wrong.
func sign(t, parent *x509.Certificate, public any, key ed25519.PrivateKey) *x509.Certificate {
	der, err := x509.CreateCertificate(rand.Reader, t, parent, public, key)
	if err == nil {
		var c *x509.Certificate
		if c, err = x509.ParseCertificate(der); err == nil {
			return c
		}
	}
	panic(fmt.Sprintf("secret: a certificate cannot be made: %v", err))
}

// issue generates a key for this process, and signs a certificate for it.
func (a *authority) issue() *tls.Certificate {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil { // crypto/rand does not fail
		panic(err)
	}
	serial := make([]byte, 16)
	rand.Read(serial)
	c := sign(&x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(serial),
		Subject:      pkix.Name{CommonName: "lateral node"}, // anonymous, because any host that connects can read it
		NotBefore:    validFrom,
		NotAfter:     validUntil,
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}, a.cert, public, a.key)
	return &tls.Certificate{Certificate: [][]byte{c.Raw}, PrivateKey: key, Leaf: c}
}

// check verifies the peer's certificate for the given role, and returns the authority that signed
// it.
func (k *derivedKeys) check(shown []*x509.Certificate, role x509.ExtKeyUsage) (*authority, error) {
	if len(shown) == 0 {
		return nil, errors.New("it presents no certificate")
	}
	leaf := shown[0]
	// Ignore the validity period by verifying at the certificate's own expiry time. The secret alone
	// decides who may link, so a wrong clock must not refuse a peer.
	now := leaf.NotAfter
	for _, a := range k.authorities {
		if leaf.Issuer.CommonName != a.cert.Subject.CommonName {
			continue
		}
		_, err := leaf.Verify(x509.VerifyOptions{Roots: a.roots, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{role}})
		if err != nil {
			return nil, certificateError(err, leaf, now)
		}
		return a, nil
	}
	if f, ok := strings.CutPrefix(leaf.Issuer.CommonName, authorityName); ok && isFingerprint(f) {
		return nil, &Other{f}
	}
	return nil, fmt.Errorf("its certificate is from %.64q, not derived from a cluster secret: it has CertFile, or is not a Lateral node", leaf.Issuer.CommonName)
}

// certificateError turns a verification error into a message that says what is wrong with the
// certificate.
func certificateError(err error, leaf *x509.Certificate, now time.Time) error {
	if e := (x509.CertificateInvalidError{}); errors.As(err, &e) && e.Reason == x509.Expired {
		return fmt.Errorf("its certificate is good from %s to %s, and here it is %s: it has expired, or the clocks differ",
			leaf.NotBefore.UTC().Format(time.RFC3339), leaf.NotAfter.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	if e := (x509.UnknownAuthorityError{}); errors.As(err, &e) {
		return errors.New("its certificate is forged: it claims an authority that did not sign it")
	}
	return fmt.Errorf("its certificate cannot be accepted: %w", err)
}

// isFingerprint reports whether s has the form of a fingerprint. The check keeps arbitrary bytes
// from unauthenticated peers out of logs and terminals.
func isFingerprint(s string) bool {
	return len(s) == 2*fingerprintSize && strings.Trim(s, "0123456789abcdef") == ""
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/ccf"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/doctor"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// selfSigned writes a self-signed certificate that is valid for a duration, and
// its key.
func selfSigned(t *testing.T, dir string, long time.Duration) (cert, key string) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	noError(t, err)
	c := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().AddDate(0, -3, 0), NotAfter: time.Now().Add(long), IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}}
	der, err := x509.CreateCertificate(rand.Reader, c, c, public, private)
	noError(t, err)
	secretDER, err := x509.MarshalPKCS8PrivateKey(private)
	noError(t, err)
	cert, key = filepath.Join(dir, "node.pem"), filepath.Join(dir, "node.key")
	noError(t, os.WriteFile(cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	noError(t, os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secretDER}), 0o600))
	return cert, key
}

// The doctor warns two weeks before a certificate expires, and suggests chmod for a key that other users can read.
func TestCertificateExpiryAndKeyMode(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, x := range []struct {
		long  time.Duration
		mode  os.FileMode
		worst doctor.Severity
		text  string
	}{
		{30 * day, 0o600, doctor.Ok, ""},
		{13 * day, 0o600, doctor.Warning, "node.pem expires at "},
		{-time.Minute, 0o600, doctor.Failure, "node.pem: "},
		{30 * day, 0o640, doctor.Failure, "chmod 600 "},
	} {
		dir := t.TempDir()
		cert, key := selfSigned(t, dir, x.long)
		noError(t, os.Chmod(key, x.mode))
		f := checkEndpoint(ccf.Auxiliary{Name: "A", Lateral: &ccf.Lateral{CertFile: cert, KeyFile: key, CAFile: cert, Receive: true}}, secret.Me(), false)
		switch {
		case f == nil && x.worst != doctor.Ok:
			t.Errorf("valid for %v, mode %o: no finding, want %v", x.long, x.mode, x.worst)
		case f == nil:
		case f.Severity != x.worst || !strings.Contains(f.Saw+"\n"+strings.Join(f.Run, "\n"), x.text) || f.Why == "" || f.Do == "":
			t.Errorf("valid for %v, mode %o: finding = %+v, want %v with %q", x.long, x.mode, f, x.worst, x.text)
		}
	}
}

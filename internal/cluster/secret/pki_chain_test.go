// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
)

// A certificate from an intermediate CA is accepted if the intermediate follows it in CertFile, even
// though CAFile has only the root.
func TestCertificateOfAnIntermediateCA(t *testing.T) {
	root := newCA(t)
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: root.cert.SerialNumber, Subject: pkix.Name{CommonName: "intermediate"},
		NotBefore: root.cert.NotBefore, NotAfter: root.cert.NotAfter, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	intermediate := &testCA{sign(template, root.cert, public, root.key), key}

	dir := t.TempDir()
	intermediate.write(t, dir, root, x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth)
	certFile := filepath.Join(dir, "cert")
	open := func() (*PKI, error) {
		return OpenPKI(certFile, filepath.Join(dir, "key"), filepath.Join(dir, "ca"), nil)
	}
	if _, err := open(); err == nil {
		t.Error("a certificate without its intermediate is accepted")
	}

	leaf, err := os.ReadFile(certFile)
	if err != nil {
		t.Fatal(err)
	}
	chain := append(leaf, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: intermediate.cert.Raw})...)
	if err := os.WriteFile(certFile, chain, 0o600); err != nil {
		t.Fatal(err)
	}
	pki, err := open()
	if err != nil {
		t.Fatalf("the complete chain is refused: %v", err)
	}
	if _, _, clientErr, serverErr := tryHandshake(t, pki, pki); clientErr != nil || serverErr != nil {
		t.Errorf("the handshake fails: client: %v; server: %v", clientErr, serverErr)
	}
}

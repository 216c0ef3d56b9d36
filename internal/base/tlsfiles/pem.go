// SPDX-License-Identifier: Apache-2.0

package tlsfiles

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"strings"

	"lateral/internal/base/textfmt"
)

// A certificate is a parsed certificate with the file or server that it comes from.
type certificate struct {
	*x509.Certificate
	source string
}

// text returns the file's contents without byte order marks. A bundle that was joined with cat has a mark
// from each of its parts, and OpenSSL accepts those.
func (f file) text() []byte { return bytes.ReplaceAll(textfmt.Decode(f.data), []byte("\ufeff"), nil) }

// blocks returns the PEM blocks of a file. Package pem silently skips a damaged block, such as the end of a
// half-written renewal. In that case, blocks returns the other blocks with an error.
func (f file) blocks() (list []*pem.Block, err error) {
	if f.err != nil {
		return nil, f.err
	}
	text := f.text()
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		list = append(list, block)
	}
	switch {
	case len(list) < max(bytes.Count(text, []byte("-----BEGIN")), bytes.Count(text, []byte("-----END"))):
		err = fmt.Errorf("%s: a PEM block is damaged or cut off; its BEGIN and END lines must stand alone, unindented, and end in LF or CRLF", f.path)
	case len(text) == 0:
		err = fmt.Errorf("%s: the file is empty", f.path)
	case len(list) == 0:
		err = fmt.Errorf("%s: it is not PEM in UTF-8; if it is DER or PKCS#12, convert it to PEM with openssl x509, pkey or pkcs12", f.path)
	}
	return list, err
}

// certificates returns the certificates of a file. If some are unusable, it returns the others with an
// error. It never returns neither. CertPool.AppendCertsFromPEM would hide the certificates, whose expiry
// lateral status reports.
func (f file) certificates() (list []certificate, err error) {
	blocks, err := f.blocks()
	for _, block := range blocks {
		if !strings.HasSuffix(block.Type, "CERTIFICATE") {
			continue
		}
		if c, parseErr := x509.ParseCertificate(block.Bytes); parseErr != nil {
			err = cmp.Or(err, fmt.Errorf("%s: a certificate cannot be used: %w; rewrite it with openssl x509", f.path, parseErr))
		} else {
			list = append(list, certificate{c, f.path})
		}
	}
	if len(list) == 0 && err == nil {
		err = fmt.Errorf("%s: there is no certificate in it", f.path)
	}
	return list, err
}

// matchKey returns the key of a file, and the certificate that belongs to it, wherever it is in the list.
func matchKey(listed []certificate, keyFile file) (_ certificate, _ crypto.PrivateKey, firstError error) {
	if _, err := keyFile.blocks(); err != nil {
		return certificate{}, nil, err
	}
	for _, c := range listed {
		pair, err := tls.X509KeyPair(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}), keyFile.text())
		if err == nil {
			return c, pair.PrivateKey, nil
		}
		firstError = cmp.Or(firstError, err)
	}
	return certificate{}, nil, fmt.Errorf("the key %s cannot be used with %s: %s; it must come from the same renewal, and be unencrypted PEM as openssl pkey writes it",
		keyFile.path, listed[0].source, textfmt.Escape(firstError.Error()))
}

// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

// A tlsMode has the meaning of PostgreSQL's sslmode of the same name.
type tlsMode int

const (
	tlsUnset tlsMode = iota
	tlsDisable
	tlsPrefer
	tlsRequire
	tlsVerifyCA
	tlsVerifyFull
)

// tlsModes lists the values of each option that selects a mode. The names are in the form of optionKey.
var tlsModes = map[string]map[string]tlsMode{
	"sslmode": {
		"disable": tlsDisable, "allow": tlsPrefer, "prefer": tlsPrefer, "require": tlsRequire, "verify-ca": tlsVerifyCA, "verify-full": tlsVerifyFull,
		"disabled": tlsDisable, "preferred": tlsPrefer, "required": tlsRequire, "verify-identity": tlsVerifyFull,
	},
	"tls":        {"false": tlsDisable, "preferred": tlsPrefer, "skip-verify": tlsRequire, "true": tlsVerifyFull},
	"ssl":        {"false": tlsDisable, "true": tlsVerifyFull},
	"usessl":     {"false": tlsDisable, "true": tlsRequire},
	"requiressl": {"true": tlsRequire},
	"sslaccept":  {"accept-invalid-certs": tlsRequire, "strict": tlsVerifyFull},
}

// systemRoots is the value of sslrootcert that selects the operating system's certificate authorities.
const systemRoots = "system"

type tlsOptions struct {
	mode                      tlsMode
	caFile, certFile, keyFile string
}

// set applies one option. Its error continues a sentence that begins with the option's name.
func (o *tlsOptions) set(key, value string, isPostgres bool) error {
	switch key {
	case "sslrootcert", "sslca":
		o.caFile = value
	case "sslcert":
		o.certFile = value
	case "sslkey":
		o.keyFile = value
	default:
		// These values of two JDBC options only repeat the default.
		if (key == "requiressl" || key == "verifyservercertificate") && strings.EqualFold(value, "false") {
			return nil
		}
		modes := tlsModes[key]
		mode := modes[strings.ReplaceAll(strings.ToLower(value), "_", "-")]
		if isPostgres && key == "ssl" && mode == tlsVerifyFull {
			mode = tlsRequire // as in libpq
		}
		switch {
		case modes == nil:
			return errors.New("is not supported")
		case mode == tlsUnset:
			return fmt.Errorf("must be one of %s", strings.Join(slices.Sorted(maps.Keys(modes)), ", "))
		case o.mode != tlsUnset && o.mode != mode:
			return errors.New("contradicts an earlier TLS option")
		}
		o.mode = mode
	}
	return nil
}

// complete chooses the mode that the options imply. A certificate authority turns verification on.
func (o *tlsOptions) complete() error {
	switch {
	case (o.certFile == "") != (o.keyFile == ""):
		return errors.New("a client certificate needs both sslcert and sslkey")
	case o.mode == tlsDisable:
	case o.caFile == systemRoots:
		o.mode = tlsVerifyFull
	case o.caFile != "":
		o.mode = max(o.mode, tlsVerifyCA)
	case o.mode == tlsVerifyCA:
		return errors.New("verify-ca needs the certificate authority's file in sslrootcert or ssl-ca")
	case o.mode == tlsUnset:
		o.mode = tlsPrefer
	}
	return nil
}

// tlsConfig reads the certificate files. It returns nil if the connection does not use TLS.
func (t Target) tlsConfig() (*tls.Config, error) {
	o := t.tls
	if o.mode == tlsDisable || t.socket != "" {
		return nil, nil
	}
	config := &tls.Config{ServerName: t.host, InsecureSkipVerify: o.mode != tlsVerifyFull}
	if o.caFile != "" && o.caFile != systemRoots {
		pem, err := os.ReadFile(o.caFile)
		if err != nil {
			return nil, fmt.Errorf("read the certificate authority: %w", err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s contains no certificate in PEM format", o.caFile)
		}
	}
	if o.certFile != "" {
		certificate, err := tls.LoadX509KeyPair(o.certFile, o.keyFile)
		if err != nil {
			return nil, fmt.Errorf("read the client certificate: %w", err)
		}
		config.Certificates = []tls.Certificate{certificate}
	}
	if o.mode == tlsVerifyCA {
		config.VerifyConnection = func(state tls.ConnectionState) error { return verifyChain(state.PeerCertificates, config.RootCAs) }
	}
	return config, nil
}

// verifyChain checks that one of roots has signed the server's certificate, whatever name the certificate has.
func verifyChain(chain []*x509.Certificate, roots *x509.CertPool) error {
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, certificate := range chain[1:] {
		options.Intermediates.AddCert(certificate)
	}
	_, err := chain[0].Verify(options)
	return err
}

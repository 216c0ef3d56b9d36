// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"fmt"
	"time"
)

// Values of TLSStatus.Use.
const (
	TLSForClients = "clients" // the ports for Redis, Sentinel and Cluster clients
	TLSForHTTP    = "http"    // the HTTP API and the dashboard
	TLSForPeers   = "peers"   // links that are authenticated with the operator's certificates
	TLSForTier    = "tier"    // connections to a remote tier
)

// TLSStatus describes one set of TLS files that a node uses.
type TLSStatus struct {
	Use string `json:"use"`
	// Certificates holds, for each role, the certificate that expires first. The node's own comes first.
	Certificates []CertificateStatus `json:"certificates,omitempty"`
	// LoadError says why the files cannot be used as they are now. The node keeps using what it has
	// loaded earlier, but only until it restarts.
	LoadError string `json:"load_error,omitempty"`
	// Defect says why clients that verify the certificate in use refuse it, apart from its dates.
	Defect string `json:"defect,omitempty"`
	// AnnouncedName is the host name or IP address at which Sentinel and Cluster clients are told to
	// connect with TLS. CoversName is true if the certificate is valid for it.
	AnnouncedName string `json:"announced_name,omitempty"`
	CoversName    bool   `json:"covers_name,omitempty"`
	// RecentlyRefused is true if a client seems to have refused the certificate in the last minute.
	RecentlyRefused bool `json:"recently_refused,omitempty"`
	// FailedHandshakes is counted only for TLSForClients and TLSForHTTP. RecentFailure has the address
	// and the reason of the latest one, if it happened in the last minute.
	FailedHandshakes uint64 `json:"failed_handshakes,omitempty"`
	RecentFailure    string `json:"recent_failure,omitempty"`
}

// Values of CertificateStatus.Role.
const (
	CertificateOwn       = "own"       // the certificate that the node presents
	CertificateIssuer    = "issuer"    // an intermediate or root certificate above the node's own
	CertificateAuthority = "authority" // a CA with which the node verifies the other side
	CertificateServer    = "server"    // a certificate in the chain of a server to which the node connects
)

// CertificateStatus describes a certificate that a node depends on.
type CertificateStatus struct {
	Role      string    `json:"role"`
	Source    string    `json:"source"` // the file, or the address of the server
	Subject   string    `json:"subject,omitempty"`
	Serial    string    `json:"serial"` // in hexadecimal
	NotBefore time.Time `json:"not_before"`
	NotAfter  time.Time `json:"not_after"`
}

// IsValid reports whether now is within the certificate's validity period.
func (c CertificateStatus) IsValid(now time.Time) bool {
	return !now.Before(c.NotBefore) && now.Before(c.NotAfter)
}

// Warning describes a certificate that is not valid or expires soon, and is "" for any other.
//
// Soon means within two weeks, or within the last 30% of the validity period if that is shorter. Tools
// that renew short-lived certificates do so when a third of the period is left.
func (c CertificateStatus) Warning(now time.Time) string {
	const twoWeeks = 14 * 24 * time.Hour
	state, at := "expires at", c.NotAfter
	switch {
	case now.Before(c.NotBefore):
		state, at = "is not valid before", c.NotBefore
	case !c.IsValid(now):
		state = "is no longer valid: it expired at"
	case c.NotAfter.Sub(now) > min(twoWeeks, c.NotAfter.Sub(c.NotBefore)/10*3):
		return ""
	}
	name := "the certificate " + c.Source
	switch c.Role {
	case CertificateIssuer, CertificateAuthority:
		name = fmt.Sprintf("the CA certificate (%s) in %s", c.Subject, c.Source)
	case CertificateServer:
		name = fmt.Sprintf("the certificate (%s) of the server %s", c.Subject, c.Source)
	}
	return name + " " + state + " " + at.UTC().Format(time.RFC3339)
}

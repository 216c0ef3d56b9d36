// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

// TestDiscoveryWithTLSAndNAT checks the addresses that clients are told when the hosts have both a plain
// and a TLS port, and when one of them announces another address than its own.
func TestDiscoveryWithTLSAndNAT(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	cli, openssl := tool(t, "redis-cli", "apt-get install redis-tools"), tool(t, "openssl", "apt-get install openssl")
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	c := process.New(t, process.Options{Program: binary, Flags: []string{"--requirepass", failoverPassword, "--sentinel-port", viaSentinel,
		"--cluster-enabled", "yes", "--cluster-client-port", viaCluster, "--tls-port", "6380", "--tls-cert-file", cert, "--tls-key-file", key, "--tls-auth-clients", "no",
		"--announce-check", "no"}}) // web2.example does not resolve, so a check would soon send clients elsewhere
	asked, behindNAT := c.Hosts[0], c.Hosts[1]
	asked.Run(openssl, "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=lateral", "-keyout", key, "-out", cert)
	behindNAT.Flags = append(behindNAT.Flags, "--announce-ip", "web2.example", "--announce-tls-port", "16380", "--announce-sentinel-port", "36379",
		"--announce-cluster-client-port", "17379")
	invitation := asked.Invite()
	asked.Boot()
	behindNAT.Type(invitation)
	behindNAT.Boot()

	const secure, login = "--tls --insecure ", "--no-auth-warning -a " + failoverPassword + " "
	expect := func(from *process.Host, request, want string) {
		t.Helper()
		eventually(t, func() error {
			out, _ := from.Command(cli, strings.Fields("-h "+asked.Addr.String()+" "+request)...).CombinedOutput()
			if got := strings.Join(strings.Fields(string(out)), " "); !strings.Contains(got, want) {
				return fmt.Errorf("%s: got %q, want %q", request, got, want)
			}
			return nil
		})
	}
	expect(asked, secure+"-p 26379 sentinel get-master-addr-by-name shop", asked.Addr.String()+" 6380")
	expect(behindNAT, secure+"-p 26379 sentinel get-master-addr-by-name shop", "web2.example 16380")
	expect(asked, secure+"-p 26379 sentinel sentinels shop", "ip web2.example port 36379")
	// The hosts also have a plain port, so a plain client gets the plain addresses.
	expect(behindNAT, "-p 26379 sentinel get-master-addr-by-name shop", "web2.example 6379")
	expect(behindNAT, login+"-p 7379 cluster slots", "0 16383 web2.example 17379")
	expect(behindNAT, secure+login+"-p 6380 cluster slots", "0 16383 web2.example 16380")
	expect(behindNAT, secure+login+"-p 7379 cluster slots", "0 16383 web2.example 17379")
	expect(behindNAT, login+"cluster slots", "0 16383 web2.example 6379")

	// Clients cannot fail over to a host that listens only on loopback, and lateral status must report
	// that.
	asked.AwaitHealthy()
	behindNAT.Flags = []string{"--requirepass", failoverPassword, "--bind", "127.0.0.1", "--sentinel-port", viaSentinel}
	behindNAT.Restart()
	asked.AwaitOutput("status", 1, "its Redis port listens only on loopback")
}

// SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"lateral/internal/redis/topology"
)

func TestSentinelPortFollowsTheDataPort(t *testing.T) {
	inScratch(t)
	for words, want := range map[string]string{
		"":                                 "",
		"cluster-enabled=yes":              "",
		"sentinel-port=26379":              "127.0.0.1:26379",
		"sentinel-port=26379 bind=0.0.0.0": "0.0.0.0:26379",
		"sentinel-port=26379 resp=6379 resp=6380":                          "127.0.0.1:26379",
		"sentinel-port=26379 resp=6379 resp=0.0.0.0:6380 requirepass=word": "0.0.0.0:26379",
	} {
		o, _ := resolved(t, words)
		if got := strings.Join(o.SentinelAddresses(), " "); got != want {
			t.Errorf("%s: the Sentinel port is at %q, want %q", words, got, want)
		}
	}
}

func TestClientFailoverMistakes(t *testing.T) {
	inScratch(t)
	for words, want := range map[string]string{
		"sentinel-port=26379":                      "cannot fail over",
		"cluster-enabled=yes":                      "cannot fail over",
		"sentinel-port=26379 bind=0.0.0.0":         "unless the cluster has a password",
		"cluster-client-port=6379":                 "use the same port",
		"cluster-client-port=7 sentinel-port=7":    "use the same port",
		"cluster-client-port=7379":                 "cannot fail over",
		"sentinel-port=6379":                       "use the same port",
		"sentinel-port=26379 port=0 unixsocket=/s": "no TCP port",
	} {
		p, err := optionsOf(words).Resolve()
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(p.Config.Findings)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q", words, got, want)
		}
	}
	_, p := resolved(t, "sentinel-port=26379 bind=0.0.0.0 requirepass=word")
	if got := fmt.Sprint(p.Config.Findings); strings.Contains(got, "cannot fail over") {
		t.Errorf("correct settings get %s", got)
	}
}

func TestAnnouncedPorts(t *testing.T) {
	inScratch(t)
	for _, c := range []struct {
		words      string
		open, want [2]uint16 // the plain port and the TLS port
	}{
		{"announce-port=7001", [2]uint16{6379, 0}, [2]uint16{7001, 0}},
		{"announce-port=7001", [2]uint16{0, 6380}, [2]uint16{0, 7001}},
		{"announce-port=7001", [2]uint16{6379, 6380}, [2]uint16{7001, 6380}},
		{"announce-port=7001 announce-tls-port=7002", [2]uint16{6379, 6380}, [2]uint16{7001, 7002}},
		{"announce-tls-port=7002", [2]uint16{6379, 0}, [2]uint16{6379, 0}},
	} {
		o, _ := resolved(t, "cluster-enabled=yes "+c.words)
		config := topology.Config{Port: c.open[0], TLSPort: c.open[1]}
		o.applyAnnounceSettings(&config)
		if got := [2]uint16{config.Port, config.TLSPort}; got != c.want {
			t.Errorf("%s: the ports %v are announced as %v, want %v", c.words, c.open, got, c.want)
		}
	}
}

func TestWildcardsCoverOneIPVersion(t *testing.T) {
	inScratch(t)
	for bind, want := range map[string][2]bool{"0.0.0.0": {true, false}, "::": {false, true}} {
		o, _ := resolved(t, "sentinel-port=26379 requirepass=word bind="+bind)
		got := [2]bool{o.listensOnFamilyOf(netip.MustParseAddr("192.0.2.1")), o.listensOnFamilyOf(netip.MustParseAddr("2001:db8::1"))}
		if got != want {
			t.Errorf("bind %s: IPv4 and IPv6 are served: %v, want %v", bind, got, want)
		}
	}
}

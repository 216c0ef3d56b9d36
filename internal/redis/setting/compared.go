// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"cmp"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/base/agreement"
)

// Compared returns the settings of a host that the other hosts compare with their own. given holds the
// host's flags and configuration lines. takesClients is false for a light host or a witness, to which
// no client fails over.
func Compared(given map[string]cache.Setting, takesClients bool) (list []cache.ComparedSetting) {
	host := hostSettings(given)
	for _, s := range table {
		if s.Hosts != agreement.Free && host.compares(s, takesClients) {
			list = append(list, cache.ComparedSetting{Name: s.Name, Rule: string(s.Hosts), Setting: host.comparedValue(s)})
		}
	}
	return list
}

// OffersFailover reports whether a host with the given settings serves Sentinel or Cluster clients.
func OffersFailover(given map[string]cache.Setting) bool {
	return slices.ContainsFunc(failoverSwitches, hostSettings(given).isOn)
}

var failoverSwitches = []*Setting{SentinelPort, ClusterClientPort, ClusterEnabled}

type hostSettings map[string]cache.Setting

func (h hostSettings) get(s *Setting) cache.Setting {
	return cmp.Or(h[s.Name], cache.Setting{Value: s.initial.Text, Where: "default"})
}

func (h hostSettings) isOn(s *Setting) bool {
	return !slices.Contains([]string{"", "0", "no"}, h.get(s).Value)
}

// compares reports whether the setting matters to the clients of other hosts.
func (h hostSettings) compares(s *Setting, takesClients bool) bool {
	switch {
	case s == Databases, s == ProtectedMode:
		return false // the Redis server sends these with the settings in force, as older releases expect
	case s == SentinelMasterName:
		return h.isOn(SentinelPort)
	case !takesClients:
		return false
	case s == TLSAuthClients:
		return OffersFailover(h) && h.isOn(TLSPort)
	case s == TLSCAFile:
		return h.compares(TLSAuthClients, takesClients) && h.isOn(TLSAuthClients) && !h.isOn(TLSCADir) && h.comparedValue(s).Value != ""
	case s == Port, s == TLSPort, s == AnnounceIP:
		return OffersFailover(h)
	}
	return true
}

// comparedValue returns a setting in a form that is equal on hosts that clients cannot tell apart.
func (h hostSettings) comparedValue(s *Setting) cache.Setting {
	v := h.get(s)
	switch {
	case s == SentinelMasterName:
		v.Value = strings.Join(slices.Compact(slices.Sorted(strings.FieldsSeq(v.Value))), " ")
	case s == TLSCAFile:
		v.Value = describeCertificates(v.Value)
	// Hosts behind one NAT gateway announce the same address with different ports.
	case s == AnnounceIP && v.Value != "":
		ports := []*Setting{AnnouncePort, Port, AnnounceTLSPort, TLSPort}
		if i := slices.IndexFunc(ports, h.isOn); i >= 0 {
			v.Value = net.JoinHostPort(v.Value, h.get(ports[i]).Value)
		}
	}
	return v
}

// describeCertificates identifies the certificates in a PEM file, regardless of their order and of the
// file's name. It returns "" if it finds none.
func describeCertificates(path string) string {
	text, _ := os.ReadFile(path) // the TLS listener reports an unreadable file
	var all []string
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			all = append(all, string(block.Bytes))
		}
	}
	if len(all) == 0 {
		return ""
	}
	slices.Sort(all)
	return fmt.Sprintf("certificates with the checksum %.4x", sha256.Sum256([]byte(strings.Join(slices.Compact(all), ""))))
}

// SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"
	"strings"
	"testing"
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

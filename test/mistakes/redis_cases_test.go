// SPDX-License-Identifier: Apache-2.0

//go:build ci

package mistakes

import (
	"testing"

	"lateral/internal/redis/setting"
)

// absent is the value of a flag that the second host lacks.
const absent = "(absent)"

// wrongSettings has mistakes for each setting that a host can have for itself. Both hosts otherwise
// have the flags of docs/guide/failover.md. If the name contains "tls", they also have a TLS port, which
// the clients use.
var wrongSettings = map[string][]wrongValue{
	"maxclients":              {{"100", harmless}},
	"maxmemory":               {{"128mb", harmless}},
	"backup-dir":              {{".", harmless}},
	"appendonly":              {{"no", harmless}},
	"dir":                     {{".", harmless}},
	"databases":               {{absent, reported("databases")}},
	"loglevel":                {{"warning", harmless}},
	"log-format":              {{"json", harmless}},
	"hide-user-data-from-log": {{"yes", harmless}},

	"port":            {{"6390", harmless}, {"0", reported("port")}},
	"bind":            {{"127.0.0.1", reported("loopback")}, {"10.77.0.1", reported("10.77.0.1")}, {"10.77.0.2", harmless}},
	"protected-mode":  {{"no", latent("protected-mode", "it matters once the password is removed")}},
	"aclfile":         {{"missing.acl", reported("missing.acl")}},
	"unixsocket":      {{"/missing/redis.sock", reported("redis.sock")}},
	"unixsocketperm":  {{"770", reported("unixsocketperm")}},
	"unixsocketgroup": {{"root", reported("unixsocketgroup")}},

	"tls-port":         {{absent, reported("tls-port")}, {"6391", harmless}},
	"tls-cert-file":    {{"missing.pem", reported("missing.pem")}, {"expired.pem", reported("valid")}, {"foreign.pem", reportedAfterUse("not valid for")}},
	"tls-key-file":     {{"missing.key", reported("missing.key")}},
	"tls-ca-cert-file": {{"foreign.pem", harmless}},
	"tls-ca-cert-dir":  {{"missing", harmless}},
	"tls-auth-clients": {{absent, reported("tls-auth-clients")}},
	"tls-protocols":    {{"TLSv1.3", harmless}},

	"sentinel-port":        {{absent, reported("sentinel-port")}, {"26380", harmless}},
	"sentinel-master-name": {{absent, reported("sentinel-master-name")}, {"jobs,shop", harmless}},
	"cluster-enabled":      {{absent, reported("cluster-enabled")}},
	"cluster-client-port":  {{absent, reported("cluster-client-port")}},
	"announce-ip": {{"10.77.0.1", reported("10.77.0.1:6379")}, {"127.0.0.1", reported("127.0.0.1:6379")}, {"10.77.0.99", reported("10.77.0.99")},
		{"10.77.0.256", reported("announce-ip")}, {"oxgw02", harmless}},
	"announce-check":               {{"no", harmless}},
	"announce-port":                {{"6390", reported(":6390")}, {"26379", reported(":26379")}},
	"announce-tls-port":            {{"6379", reported(":6379")}},
	"announce-sentinel-port":       {{"26390", reported(":26390")}},
	"announce-cluster-client-port": {{"7390", reported(":7390")}},

	"requirepass": {{"another", reported("password")}},
}

// Every per-host setting needs a case in wrongSettings, which tests what happens if hosts disagree on it.
func TestEverySettingHasACase(t *testing.T) {
	for _, s := range setting.All() {
		if s.Scope != setting.Cluster && len(wrongSettings[s.Name]) == 0 {
			t.Errorf("the setting %s has no case in wrongSettings", s.Name)
		}
	}
}

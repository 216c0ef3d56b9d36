// SPDX-License-Identifier: Apache-2.0

//go:build ci

package mistakes

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"lateral/ccf/stock"
	"lateral/internal/base/ccf"
)

const (
	sessionFile   = "groupware/sessioncache.ccf"
	groupwareFile = "groupware/cache.ccf"
	adminFile     = "admindaemon/cache.ccf"

	sessionRegion   = "jcs.region.SessionCache.cacheattributes."
	sessionElements = "jcs.region.SessionCache.elementattributes."
	sessionEndpoint = "jcs.auxiliary.SessionLTCP.attributes."
	cacheEndpoint   = "jcs.auxiliary.LTCP.attributes."
)

// A wrongValue is a setting's value that only the second host gets, with the expected outcome.
type wrongValue struct {
	value string
	want  outcome
}

// wrongKeys maps each ccf key to a mistaken value for the second host's sessioncache.ccf.
var wrongKeys = map[string]wrongValue{
	"lateral.MaxMemory": {"64M", harmless},

	sessionRegion + "Mode":                     {"invalidate", reported("Mode")},
	sessionRegion + "MaxObjects":               {"3", reported("MaxObjects")},
	sessionRegion + "MaxBytes":                 {"100", reported("MaxBytes")},
	sessionRegion + "Persist":                  {"true", harmless},
	sessionRegion + "PersistWait":              {"1s", harmless},
	sessionRegion + "Acks":                     {"all", reported("Acks")},
	sessionRegion + "AckTimeout":               {"2s", harmless},
	sessionRegion + "WhenLinkDown":             {"drop", harmless},
	sessionRegion + "StaleMax":                 {"1s", harmless},
	sessionRegion + "Founders":                 {"3", harmless},
	sessionRegion + "LocalReads":               {"true", harmless},
	sessionRegion + "Witness":                  {"true", harmless},
	sessionRegion + "Strict":                   {"true", reported("Strict")},
	sessionRegion + "Lease":                    {"5s", harmless},
	sessionRegion + "RespMap":                  {"3", harmless},
	sessionRegion + "RespNotify":               {"Egx", harmless},
	sessionRegion + "MemoryCacheName":          {"org.apache.jcs.engine.memory.mru.MRUMemoryCache", harmless},
	sessionRegion + "UseMemoryShrinker":        {"false", harmless},
	sessionRegion + "ShrinkerIntervalSeconds":  {"1", harmless},
	sessionRegion + "MaxMemoryIdleTimeSeconds": {"360", harmless},
	sessionRegion + "MaxSpoolPerRun":           {"1", harmless},
	sessionRegion + "SpoolChunkSize":           {"100", harmless},
	sessionRegion + "DiskUsagePatternName":     {"UPDATE", harmless},
	sessionRegion + "UseLateral":               {"false", reported("Mode")},
	sessionRegion + "UseRemote":                {"false", harmless},
	sessionRegion + "UseDisk":                  {"false", harmless},

	sessionElements + "IsEternal":                 {"true", harmless},
	sessionElements + "MaxLifeSeconds":            {"600", harmless},
	sessionElements + "IdleTime":                  {"360", harmless},
	sessionElements + "IsSpool":                   {"true", harmless},
	sessionElements + "IsLateral":                 {"false", reported("Mode")},
	sessionElements + "IsRemote":                  {"true", harmless},
	sessionElements + "Size":                      {"1", harmless},
	sessionElements + "TimeFactorForMilliseconds": {"1", harmless},

	sessionEndpoint + "TransmissionTypeName":      {"UDP", harmless},
	sessionEndpoint + "TcpServers":                {"127.0.0.1:58849", harmless},
	sessionEndpoint + "TcpListenerPort":           {"58850", harmless},
	sessionEndpoint + "TcpListenerHost":           {"10.77.0.1", reported("TcpListenerHost")},
	sessionEndpoint + "Receive":                   {"false", reported("Receive")},
	sessionEndpoint + "AllowGet":                  {"true", harmless},
	sessionEndpoint + "PutOnlyMode":               {"false", harmless},
	sessionEndpoint + "AllowPut":                  {"false", reported("Mode")},
	sessionEndpoint + "IssueRemoveOnPut":          {"true", reported("Mode")},
	sessionEndpoint + "FilterRemoveByHashCode":    {"true", harmless},
	sessionEndpoint + "SocketTimeOut":             {"100", harmless},
	sessionEndpoint + "OpenTimeOut":               {"20000", harmless},
	sessionEndpoint + "ZombieQueueMaxSize":        {"0", harmless},
	sessionEndpoint + "UdpDiscoveryEnabled":       {"false", reported("UdpDiscoveryEnabled")},
	sessionEndpoint + "UdpDiscoveryAddr":          {"224.0.0.2", reported("UdpDiscoveryAddr")},
	sessionEndpoint + "UdpDiscoveryPort":          {"6798", reported("UdpDiscoveryPort")},
	sessionEndpoint + "UdpDiscoveryInterface":     {"eth9", reported("eth9")},
	sessionEndpoint + "UdpTTL":                    {"4", harmless},
	sessionEndpoint + "ClusterName":               {"staging", reported("ClusterName")},
	sessionEndpoint + "Interface":                 {"eth9", reported("eth9")},
	sessionEndpoint + "AdvertiseHost":             {"10.77.0.99", harmless},
	sessionEndpoint + "DnsPeers":                  {"oxgw01:58849", harmless},
	sessionEndpoint + "InvitedBy":                 {"10.77.0.1:58849", harmless},
	sessionEndpoint + "FoundingHosts":             {"3", harmless},
	sessionEndpoint + "Standalone":                {"true", reported("Standalone")},
	sessionEndpoint + "Witness":                   {"true", harmless},
	sessionEndpoint + "Light":                     {"true", harmless},
	sessionEndpoint + "Ephemeral":                 {"true", harmless},
	sessionEndpoint + "LogBytes":                  {"64K", harmless},
	sessionEndpoint + "HeartbeatInterval":         {"10s", reported("LinkTimeout")},
	sessionEndpoint + "MaxClockSkew":              {"0", harmless},
	sessionEndpoint + "LinkTimeout":               {"50s", harmless},
	sessionEndpoint + "AnnounceInterval":          {"100s", harmless},
	sessionEndpoint + "ForgetAfter":               {"1h", harmless},
	sessionEndpoint + "MemberTimeout":             {"18s", harmless},
	sessionEndpoint + "ReconnectPorts":            {"57460-57469", reported("ReconnectPorts")},
	sessionEndpoint + "Bridge":                    {"true", harmless},
	sessionEndpoint + "ListenOnly":                {"true", reported("ListenOnly")},
	sessionEndpoint + "ClusterSecretFile":         {"missing.secret", reported("ClusterSecretFile")},
	sessionEndpoint + "ClusterSecret":             {"password", reported("ClusterSecret")},
	sessionEndpoint + "CertFile":                  {"missing.pem", reported("CertFile")},
	sessionEndpoint + "KeyFile":                   {"missing.key", reported("KeyFile")},
	sessionEndpoint + "CAFile":                    {"missing.pem", reported("CAFile")},
	sessionEndpoint + "AllowUnauthenticatedPeers": {"true", harmless},
	sessionEndpoint + "AllowUnauthenticatedJCS":   {"true", harmless},
	sessionEndpoint + "AllowJCSFrom":              {"127.0.0.1", harmless},
	sessionEndpoint + "DrainTimeout":              {"0", harmless},
}

// networkKeys lists the ccf keys that refer to addresses or interfaces, and so cannot be tested on the simulated network.
var networkKeys = []string{"TcpServers", "TcpListenerHost", "UdpDiscoveryInterface", "Interface", "AdvertiseHost", "DnsPeers", "InvitedBy"}

// files holds the ccf files of one host, by path.
type files map[string]string

func stockFiles() files {
	f := files{}
	for _, service := range stock.Services {
		for _, source := range stock.Files(service) {
			f[source.Name] = string(source.Data)
		}
	}
	return f
}

func (f files) unset(file, key string) {
	f[file] = regexp.MustCompile(`(?m)^`+regexp.QuoteMeta(key)+`=.*$`).ReplaceAllString(f[file], "")
}

func (f files) set(file, key, value string) {
	f.unset(file, key)
	f[file] += "\n" + key + "=" + value + "\n"
}

// keepLocalServers applies the single-host configuration: static peers on loopback, and no discovery.
func (f files) keepLocalServers() {
	for file, peer := range map[string]string{groupwareFile: "127.0.0.1:57461", adminFile: "127.0.0.1:57462"} {
		f.set(file, cacheEndpoint+"TcpServers", peer)
		f.set(file, cacheEndpoint+"UdpDiscoveryEnabled", "false")
	}
}

// A fileCase is a mistake in the ccf files of the second host.
type fileCase struct {
	name           string
	edit           func(files)
	want           outcome
	needsRealHosts bool
}

func withKey(file, key, value string) func(files) { return func(f files) { f.set(file, key, value) } }

const looksLikeOneHost = "hosts that never hear each other look like two installations of one host"

var otherFileCases = []fileCase{
	{name: "no mistake", edit: func(files) {}},
	{name: "sessioncache.ccf is missing", edit: func(f files) { delete(f, sessionFile) }, want: reported("SessionCache")},
	{name: "mailcache.ccf is missing", edit: func(f files) { delete(f, "groupware/mailcache.ccf") }},
	{name: "sessions have no auxiliary", edit: withKey(sessionFile, "jcs.region.SessionCache", ""), want: reported("SessionCache")},
	{name: "users have no auxiliary", edit: withKey(groupwareFile, "jcs.region.User", ""), want: reported("User")},
	{name: "misspelled auxiliary", edit: withKey(adminFile, "jcs.region.User", "LTPC"), want: reported("LTPC")},
	{name: "misspelled region", want: reported("SessionCache"),
		edit: func(f files) { f[sessionFile] = strings.ReplaceAll(f[sessionFile], "SessionCache", "Sessioncache") }},
	{name: "renamed auxiliary", edit: func(f files) { f[sessionFile] = strings.ReplaceAll(f[sessionFile], "SessionLTCP", "Sessions") }},
	{name: "group is missing", edit: func(f files) { f.unset(sessionFile, sessionEndpoint+"UdpDiscoveryAddr") }, want: reported("UdpDiscoveryAddr")},
	{name: "UDP port of the admindaemon", edit: withKey(adminFile, cacheEndpoint+"UdpDiscoveryPort", "6781"), want: reported("UdpDiscoveryPort")},
	{name: "cluster name of the admindaemon", edit: withKey(adminFile, cacheEndpoint+"ClusterName", "staging"),
		want: undetectable("no-other-host", "another ClusterName is how a host runs a separate cluster")},
	{name: "puts do not invalidate", edit: withKey(groupwareFile, "jcs.default.elementattributes.IsLateral", "false"), want: reported("IsLateral")},
	{name: "TcpServers is left in", edit: files.keepLocalServers, want: reported("TcpServers"), needsRealHosts: true},
	{name: "both services have one TCP port", edit: withKey(adminFile, cacheEndpoint+"TcpListenerPort", "57462"), want: reported("57462")},
}

// fileCases returns a case for each key in package ccf's table that affects the cluster, and the other
// mistakes in files.
func fileCases(t *testing.T) []fileCase {
	prefixes := map[string]string{"The process": "lateral.", "Regions": sessionRegion, "Elements": sessionElements, "Peers": sessionEndpoint}
	var cases []fileCase
	for _, k := range ccf.Reference() {
		if prefixes[k.Scope] == "" || k.Status != "honoured" {
			continue
		}
		key := prefixes[k.Scope] + k.Name
		wrong, listed := wrongKeys[key]
		if !listed {
			t.Fatalf("the key %s has no case in wrongKeys", key)
		}
		cases = append(cases, fileCase{k.Scope + " " + k.Name, withKey(sessionFile, key, wrong.value), wrong.want, slices.Contains(networkKeys, k.Name)})
	}
	if len(cases) != len(wrongKeys) {
		t.Fatalf("wrongKeys has %d cases for %d keys", len(wrongKeys), len(cases))
	}
	return append(cases, otherFileCases...)
}

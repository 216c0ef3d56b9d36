// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

const (
	ofDefault = "jcs.default.cacheattributes."
	ordered   = ofDefault + "Mode=ordered\n"
	replicate = ofDefault + "Mode=replicate\n"
)

// parseTexts parses texts as files named f, g and so on.
func parseTexts(texts ...string) *Config {
	var files []Source
	for i, text := range texts {
		files = append(files, Source{Name: string(rune('f' + i)), Data: []byte(text)})
	}
	c, _ := Parse(files...)
	return c
}

// wantShown checks that an effective setting contains a text, in the form key=value # source.
func wantShown(t *testing.T, c *Config, want string) {
	t.Helper()
	if !slices.ContainsFunc(c.Effective(), func(s Setting) bool { return strings.Contains(s.Key+"="+s.Value+" # "+s.Source, want) }) {
		t.Errorf("effective settings lack %q", want)
	}
}

func TestShortKeys(t *testing.T) {
	for name, x := range map[string]struct{ text, shown, finding string }{
		"beside a Mode":         {replicate + "MaxBytes=256M", ofDefault + "MaxBytes=256M # f:2", ""},
		"any case":              {"mode = Replicate\nPERSIST: yes", ofDefault + "Persist=true", ""},
		"lifetime":              {"maxlife=2h", "jcs.default.elementattributes.IsEternal=false", ""},
		"process":               {"maxmemory 1gb", "lateral.MaxMemory=1G", ""},
		"ordered by default":    {"TcpServers=a:1", ofDefault + "Mode=ordered", ""},
		"alone by default":      {"MaxBytes=1M", ofPeers + "Standalone=true", ""},
		"linked by its peers":   {"MaxBytes=1M\nTcpServers=a:1", ofPeers + "Standalone=false", ""},
		"linked by a Mode":      {"Mode=ordered", ofPeers + "Standalone=false", ""},
		"UTF-8":                 {"\ufeffClusterName=Köln", "ClusterName=Köln", ""},
		"Mode for full keys":    {"Mode=replicate\n" + ofRegion + "MaxObjects=5", ofRegion + "Mode=replicate", ""},
		"after an empty list":   {ordered + "jcs.region.r=\nMaxBytes 1M", ofDefault + "MaxBytes=1M", ""},
		"twice":                 {"MaxBytes=1M\nmaxbytes=2M", "MaxBytes=2M", "warning: f:2|already set"},
		"the full key wins":     {"MaxLife=5\n" + ordered + "jcs.default.elementattributes.MaxLifeSeconds=7", "MaxLifeSeconds=7", "warning: f:1|at f:3"},
		"a variable":            {replicate + "MaxObjects=5\n" + ofRegion + "MaxObjects=${MaxObjects}", ofDefault + "MaxObjects=-1", ""},
		"an unused variable":    {"jcs.default=\nmode=production", ofDefault + "MaxObjects=100 ", "warning|unknown key"},
		"in a file of JCS":      {base(g13) + "TcpServers=a:1", "TcpServers= #", "warning|write " + ofPeers + "TcpServers"},
		"beside Java nodes":     {base(g13) + withMode + "MaxBytes=1M", ofDefault + "MaxBytes=0", "warning|write " + ofDefault + "MaxBytes"},
		"misspelt":              {ordered + "MaxByte=1M", "", "warning|did you mean " + ofDefault + "MaxBytes?"},
		"another word":          {ordered + "peers=a", "", "warning|did you mean " + ofPeers + "TcpServers?"},
		"another program's":     {"maxmemory 1gb\nprotected-mode yes", "", "error: f:2|unknown key"},
		"bad value":             {"MaxBytes=lots", "", "error|not a size"},
		"value on the next":     {"MaxBytes=\n1M", "", "error|next line"},
		"the listener's port":   {"TcpServers=10.0.0.1,b,[::1],fd00::5,c:1", "=10.0.0.1:7462,b:7462,[::1]:7462,[fd00::5]:7462,c:1 ", ""},
		"a port that follows":   {"TcpServers=a\nDnsPeers=b\nTcpListenerPort=9", "DnsPeers=b:9 ", ""},
		"a port after a blank":  {"TcpServers=a 7462", "", `error|peer "7462"`},
		"disk":                  {"Mode=replicate\nDiskPath=/d", "jcs.default=DC,LTCP", ""},
		"disk alone":            {"jcs.auxiliary.DC.attributes.DiskPath=/d", "MaxKeySize=-1", ""},
		"disk where it is used": {ordered + "jcs.region.r=DC\njcs.auxiliary.DC.attributes.DiskPath=/d", "jcs.default=LTCP ", ""},
		"no disk if exact":      {ofRegion + "Mode=exact\nDiskPath=/d", "jcs.region.r=LTCP ", ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := parseTexts(x.text)
			wantOne(t, c, x.finding)
			wantShown(t, c, x.shown)
		})
	}
}

// Options.Overrides can be combined with unprefixed keys such as MaxBytes, and take precedence over them.
func TestOverridesCombineWithShortKeys(t *testing.T) {
	o := Options{Overrides: map[string]string{ofPeers + "ClusterName": "shop", ofDefault + "MaxBytes": "2M"}}
	c, _ := o.Parse(Source{Name: "f", Data: []byte("MaxBytes=1M\nMaxObjects=5")})
	wantOne(t, c, "")
	for _, want := range []string{"MaxBytes=2M", "MaxObjects=5", "Mode=ordered", "Standalone=false"} {
		wantShown(t, c, want)
	}
}

func TestEnvironment(t *testing.T) {
	const hidden = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"
	for name, value := range map[string]string{"PEERS": "a,b", "EMPTY": "", "ClusterName": "shop", "SECRET": hidden} {
		t.Setenv(name, value)
	}
	for name, x := range map[string]struct{ text, shown, finding string }{
		"names its source":    {"TcpServers=${PEERS}", "TcpServers=a:7462,b:7462 # f:1, environment PEERS", ""},
		"the file is first":   {"PEERS=c\nTcpServers=${PEERS}", "TcpServers=c:7462 # f:2", ""},
		"the key's own name":  {"ClusterName=${ClusterName}", "ClusterName=shop", ""},
		"blanks are dropped":  {"d=/a \nDiskPath=${d}/b", "DiskPath=/a/b", ""},
		"JCS keeps blanks":    {"d=/a \n" + diskFile(g3, "indexed", diskAttr+"DiskPath=${d}/b"), "DiskPath=/a /b", "warning: f:1|blanks"},
		"empty":               {"TcpServers=${EMPTY}", "TcpServers= #", ""},
		"undefined":           {"TcpServers=${NONE}", "", "error|${NONE} is not defined|environment"},
		"an empty secret":     {"ClusterSecretFile=${EMPTY}", "", "error|is empty"},
		"a secret":            {"ClusterSecret=${SECRET}", "ClusterSecret=" + notShown, ""},
		"a nested secret":     {"s=${SECRET}\nClusterSecret=${s}", "", "error: f:2|not expanded"},
		"a misplaced secret":  {ordered + "jcs.region.r.ClusterSecret=${SECRET}", "", "error: f:2|no effect"},
		"a secret in a class": {ordered + "jcs.auxiliary.LTCP.ClusterSecret=${SECRET}", "", "error: f:2|no effect"},
	} {
		t.Run(name, func(t *testing.T) {
			c := parseTexts(x.text)
			wantOne(t, c, x.finding)
			wantShown(t, c, x.shown)
			if text, _ := json.Marshal([]any{c, c.errs, c.Effective()}); strings.Contains(string(text), hidden[:12]) {
				t.Error("the secret is shown")
			}
		})
	}
	t.Setenv("SHOP", "real")
	wantShown(t, parse("ClusterName=${SHOP}"), "ClusterName=real")
}

// A security setting is never ignored. Even if its key is misplaced or misspelt, it either takes
// effect or the configuration is rejected.
func TestGuardsAreNeverIgnored(t *testing.T) {
	prefixes := []string{"", ofPeers, ofRegion, ofDefault, "jcs.", "jcs.default.", "jcs.region.r.", "jcs.region.", "lateral.", "LTCP.",
		"jcs.auxiliary.", "jcs.auxiliary.LTCP.", "jcs.auxiliary.ltcp.attributes.", "jcs.auxiliary.DC.attributes.", "jcs.auxiliary.LTCP.attribute.",
		"jcs.auxilary.LTCP.attributes.", "jcs.auxiliary.LTCP.serializer.attributes.", "thread_pool.default.", "jcs.default.elementattributes."}
	names := []string{"ClusterSecretFile", "clustersecretfile", "ClusterSecertFile", "cluster_secret_file", "cluster.secret.file",
		"ClusterSecret", "ClusterName", "Clustername", "ClustrName", "CertFile", "KeyFile", "CaFile", "requirepass"}
	value := strings.Repeat("x", 40)
	for _, head := range []string{ordered, base(g4), "TcpServers=a\n"} {
		for _, prefix := range prefixes {
			for _, name := range names {
				line := prefix + name + "=" + value
				configs := []*Config{parseTexts(head + line)}
				if name == names[0] {
					configs = append(configs, parseTexts(head, line))
				}
				for _, c := range configs {
					open := func(a Auxiliary) bool { return !a.Lateral.Secured() && a.Lateral.ClusterName != value }
					if len(c.errs) == 0 && slices.ContainsFunc(c.Auxiliaries, open) {
						t.Errorf("%s after %.30q is accepted but leaves the endpoint unprotected; findings: %v", line, head, c.Findings)
					}
				}
			}
		}
	}
}

func TestGuards(t *testing.T) {
	const secret = ofPeers + "ClusterSecretFile=/s\n"
	unused := strings.NewReplacer("jcs.default=LTCP", "", "jcs.region.r=LTCP", "", "LTCP", "B", "57462", "1").Replace(base(g13) + secret)
	remote := "jcs.auxiliary.VC=" + valkeyFactory + "\njcs.auxiliary.VC.attributes.CAFile=/ca\n"
	for name, x := range map[string]struct{ first, second, finding string }{
		"unused endpoint":           {base(g13) + unused, "", "error|no region uses B"},
		"unused beside a secret":    {base(g13) + secret + unused, "", ""},
		"no endpoint at all":        {ofDefault + "Mode=local\n" + secret, "", ""},
		"unused remote tier":        {base(g13) + remote, "", ""},
		"a backup":                  {base(g13) + secret, secret, "warning|already set"},
		"another secret later":      {base(g13) + secret, ofPeers + "ClusterSecretFile=/t", "error: g:1|no effect"},
		"emptied by an earlier":     {base(g13) + ofPeers + "ClusterSecretFile=\n", secret, "error: g:1"},
		"emptied by a later line":   {base(g13) + secret + ofPeers + "ClusterSecretFile=", "", "error: f:6"},
		"replaced by a later line":  {base(g13) + secret + ofPeers + "ClusterSecretFile=/t", "", "warning|already set"},
		"short beside another":      {ordered + secret + "ClusterSecretFile=/t", "", "error: f:3"},
		"short and empty":           {"ClusterSecretFile=", "", "error|missing"},
		"short in a file of JCS":    {base(g13) + "ClusterSecretFile=/s", "", "error|write " + ofPeers + "ClusterSecretFile"},
		"a variable":                {base(g13) + "secret=/s\n" + ofPeers + "ClusterSecretFile=${secret}", "", ""},
		"a variable for other uses": {ordered + "ClusterName=a\nDiskPath=/${ClusterName}", "", "warning|does not set ClusterName"},
		"a region of that name":     {base(g13) + "jcs.region.Secret=LTCP\njcs.region.KeyFile=", "", ""},
		"meant as a comment":        {base(g13) + "//" + secret, "", "warning|start a comment"},
	} {
		t.Run(name, func(t *testing.T) {
			got := report(parseTexts(x.first, x.second))
			refused := slices.ContainsFunc(got, func(s string) bool { return strings.HasPrefix(s, "error") })
			matches := func(s string) bool {
				return !slices.ContainsFunc(strings.Split(x.finding, "|"), func(part string) bool { return !strings.Contains(s, part) })
			}
			if refused != strings.HasPrefix(x.finding, "error") || slices.ContainsFunc(got, matches) != (x.finding != "") {
				t.Errorf("findings %q, want %q", got, x.finding)
			}
		})
	}
	for key, value := range map[string]string{"ClusterSecretFile": "/s", ofPeers + "ClusterSecretFile": "${lateral.none}"} {
		if _, err := (Options{Overrides: map[string]string{key: value}}).Parse(Source{Name: "f", Data: []byte(ordered)}); err == nil {
			t.Errorf("-D %s=%s is accepted, want an error because no secret takes effect", key, value)
		}
	}
}

func TestSharing(t *testing.T) {
	const local = ofRegion + "Mode=local\n"
	for name, x := range map[string]struct{ text, finding string }{
		"Acks if local":           {local + ofRegion + "Acks=1", "error: f:2|no peer can acknowledge"},
		"Acks if JCS invalidates": {base(g13) + ofPeers + "IssueRemoveOnPut=true\n" + ofRegion + "Acks=all", "error: f:7|no peer can"},
		"Acks in a new file":      {ordered + ofRegion + "Mode=invalidate\n" + ofRegion + "Acks=1", "error: f:3|no peer can"},
		"linked invalidations":    {ordered + ofRegion + "Mode=invalidate\n" + ofRegion + "Acks=linked", ""},
		"Acks for other regions":  {ofDefault + "Mode=invalidate\n" + ofDefault + "Acks=1\n" + withMode, ""},
		"inherited Acks":          {replicate + ofDefault + "Acks=1\n" + local, ""},
		"keeps nothing":           {local + ofRegion + "MaxObjects=0", "warning: f:2|keeps nothing"},
		"keeps all on disk":       {local + ofRegion + "MaxObjects=0\nDiskPath=/d", ""},
		"case":                    {replicate + withMode + "jcs.region.R.cacheattributes.Acks=1", "warning: f:3|R differs from r only by case"},
		"case of a database":      {replicate + "jcs.region.respdb0.cacheattributes.MaxBytes=1M", "warning|from RespDB0"},
	} {
		t.Run(name, func(t *testing.T) { wantOne(t, parseTexts(x.text), x.finding) })
	}
	for text, want := range map[string]bool{local: true, "jcs.default=": true, ordered: false, "Standalone=true": false} {
		said := fmt.Sprint(CheckHost(Service{"s", parseTexts(text)}))
		if strings.Contains(said, "no region is shared") != want {
			t.Errorf("findings for %q = %s, want 'no region is shared': %t", text, said, want)
		}
	}
	if f, ok := parseTexts().Unlinked(); !ok || f.Severity != Warning {
		t.Errorf("Unlinked without a file = %v, want a warning", f)
	}
}

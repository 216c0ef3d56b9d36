// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package interop

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"text/template"

	"lateral/internal/testutil/lab"
	"lateral/test/interop/jdk"
)

// A keyClass fills in testdata/key.java.tmpl.
type keyClass struct{ Package, Class, Type, Field string }

var (
	stringKeys  = keyClass{"com.openexchange.caching.internal", "CacheKeyImpl", "String[]", "keyObjs"}
	earlierKeys = map[string]keyClass{
		"objects":       {"com.openexchange.caching.internal", "CacheKeyImpl", "Serializable[]", "keyObjs"},
		"one object":    {"com.openexchange.caching.internal", "CacheKeyImpl", "Serializable", "keyObj"},
		"public class":  {"com.openexchange.caching", "CacheKeyImpl", "Serializable[]", "keyObjs"},
		"earliest name": {"com.openexchange.cache", "CacheKey", "Serializable", "keyObj"},
	}
)

// An installation is a set of hosts that run JCS 1.3 with Open-Xchange's stock files. Commands run on the first host.
type installation struct {
	*lab.Lab
	t            *testing.T
	key          keyClass
	classes, etc string
	env          []string
	java         []*jvm
}

func newInstallation(t *testing.T, hosts int, key keyClass) *installation {
	program := needProgram(t)
	x := &installation{Lab: lab.New(t, lab.Options{Hosts: hosts}), t: t, key: key, classes: t.TempDir(), etc: t.TempDir()}
	x.env = append(os.Environ(), "PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"), "HOME="+x.Hosts[0].Dir, "LATERAL_RUNTIME_DIR="+t.TempDir())
	x.check(os.CopyFS(x.etc, os.DirFS("../../ccf/stock")))
	var source bytes.Buffer
	x.check(template.Must(template.ParseFiles("testdata/key.java.tmpl")).Execute(&source, key))
	file := filepath.Join(t.TempDir(), key.Class+".java")
	x.check(os.WriteFile(file, source.Bytes(), 0o644))
	x.check(jdk.Compile(x.classes, file))
	return x
}

func (x *installation) check(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

func (x *installation) read(path string) string {
	b, err := os.ReadFile(path)
	x.check(err)
	return string(b)
}

// startJava starts a Java node for a service. It concatenates the service's ccf files, because plain JCS reads only
// one.
func (x *installation) startJava(h *lab.Host, service string) {
	dir, text := x.t.TempDir(), ""
	files, err := filepath.Glob(filepath.Join(x.etc, service, "*.ccf"))
	x.check(err)
	for _, file := range files {
		text += x.read(file)
	}
	x.check(os.CopyFS(dir, os.DirFS(x.classes)))
	x.check(os.WriteFile(filepath.Join(dir, "cache.ccf"), []byte(text), 0o644))
	g := generations[0]
	g.flags = "-Dkey.class=" + x.key.Package + "." + x.key.Class
	x.java = append(x.java, listening(x.t, func() *jvm { return launchIn(x.t, g, dir, wrap(h)...) }))
}

// shell runs a command line of the manual, or starts it if it ends in &.
func (x *installation) shell(line string) (out string, status int) {
	line, background := strings.CutSuffix(strings.ReplaceAll(line, "/opt/open-xchange/etc", x.etc), "&")
	cmd := x.Hosts[0].Command("sh", "-c", "exec "+line)
	cmd.Env = x.env
	if background {
		_, err := x.Hosts[0].StartCmd(cmd)
		x.check(err)
		return "", 0
	}
	b, _ := cmd.CombinedOutput()
	return string(b), cmd.ProcessState.ExitCode()
}

// try runs a command, and returns an error unless its exit status and output match. In text, … is a wildcard.
func (x *installation) try(line string, status int, text string) error {
	out, got := x.shell(line)
	pattern := "(?s)" + strings.ReplaceAll(regexp.QuoteMeta(text), "…", ".*")
	if got != status || !regexp.MustCompile(pattern).MatchString(out) {
		return fmt.Errorf("%s: status %d, want %d and %q:\n%s", line, got, status, text, out)
	}
	return nil
}

func (x *installation) want(line string, status int, text string) {
	x.t.Helper()
	x.check(x.try(line, status, text))
}

func (x *installation) await(line string, status int, text string) {
	x.t.Helper()
	lab.Eventually(x.t, lab.MaxWait, func() error { return x.try(line, status, text) })
}

// drops stores a key in the Java processes, and checks that a command removes it from all of them. The key argument
// consists of a region, an optional group, and a driver literal.
func (x *installation) drops(key, line, text string) {
	x.t.Helper()
	verb, holders := "", x.java
	if len(strings.Fields(key)) == 3 { // JCS 1.3 sends a removal before each put into a group, so only one process can hold the key
		verb, holders = "g", x.java[len(x.java)-1:]
	}
	holds := func(j *jvm) bool { return strings.HasPrefix(j.ask("%sget %s", verb, key), "s:loaded") }
	for _, j := range holders {
		j.want("ok", "%sput %s s:loaded", verb, key)
	}
	for i, j := range holders {
		if !holds(j) {
			x.t.Fatalf("Java process %d lacks %s before the removal", i, key)
		}
	}
	x.want(line, 0, text)
	for _, j := range holders {
		eventually(x.t, line+" removes "+key, func() bool { return !holds(j) })
	}
}

// manualSteps returns the manual's commands for a host of Open-Xchange, each with its output, by subcommand.
func (x *installation) manualSteps() map[string][2]string {
	_, block, _ := strings.Cut(x.read("../../docs/jcs/open-xchange.md"), "TestOpenXchange")
	steps := map[string][2]string{}
	for _, step := range strings.Split(strings.Split(block, "```")[1], "\n$ ")[1:] {
		line, out, _ := strings.Cut(step, "\n")
		steps[strings.Fields(line)[1]] = [2]string{line, out}
	}
	if len(steps) != 4 {
		x.t.Fatalf("the manual has other commands than run, mesh, keys and rm: %q", steps)
	}
	return steps
}

// TestOpenXchange runs the manual's commands and the examples of lateral rm --help against two hosts with Open-Xchange's stock JCS configuration.
//
//ci:release
func TestOpenXchange(t *testing.T) {
	x := newInstallation(t, 2, stringKeys)
	for _, h := range x.Hosts {
		x.startJava(h, "groupware")
		x.startJava(h, "admindaemon")
	}
	x.want("lateral run --service groupware --config /opt/open-xchange/etc/groupware", 2, "57462…lateral run --beside "+x.etc+"/groupware")
	steps := x.manualSteps()
	x.want(steps["run"][0], 0, steps["run"][1])
	x.want(steps["mesh"][0], 0, steps["mesh"][1])
	x.await("lateral mesh", 0, ":6780 in cluster default: 4 Java nodes…:6789 in cluster default: 2 Java nodes")
	x.await("lateral status", 0, "the loss of 1 host,…healthy")
	for _, j := range x.java {
		j.want("ok", "put User key:424242,#4 s:stays")
	}
	x.drops("User key:424242,#3", steps["rm"][0], steps["rm"][1]) // no Java node has sent a key yet

	lab.Eventually(t, lab.MaxWait, func() error { // Java sends nothing before it has discovered the node
		x.java[3].want("ok", "remove User key:424242,#7")
		return x.try(steps["keys"][0], 0, steps["keys"][1])
	})
	x.want("lateral keys User --removed --pattern '.*contextId=424242,.*'", 0, `["7"]`)
	x.removesLikeTheHelp()
	x.want("lateral rm User --prefix 424242:", 1, "cannot match…prefix")
	x.want("lateral rm User 3", 1, "cannot match…CONTEXT:USER")
	x.want("lateral rm User 'java:Unknown{id=3}'", 1, "cannot match…no key of that name")
	x.readsSessions(x.java[2])
	for i, j := range x.java {
		if j.get("User", "key:424242,#4") != "s:stays" {
			t.Errorf("Java process %d has lost another user", i)
		}
	}
	doctor, status := x.shell("lateral doctor")
	if status != 1 || strings.Contains(doctor, "✗") { // it warns that the stock files have no secret
		t.Errorf("the doctor finds a failure, or exits with %d:\n%s", status, doctor)
	}
	x.Hosts[0].DropRoute(lab.PageRoute)
	x.await("lateral status", 1, "no multicast route…ip route add 224.0.0.0/8 dev eth0")
	x.Hosts[0].AddRoute(lab.PageRoute)
	x.await("lateral status", 0, "healthy")
}

func (x *installation) removesLikeTheHelp() {
	for line, key := range map[string]string{
		"lateral rm User 424242:3":                    "User key:424242,#3",
		"lateral rm MailAccount 424242:0:3":           "MailAccount key:424242,#0,#3",
		"lateral rm UserConfiguration '[424242,3]'":   "UserConfiguration key:424242,#3",
		"lateral rm Context 424242":                   "Context i:424242",
		"lateral rm GlobalFolderCache --group 424242": "GlobalFolderCache 424242 key:1,0,25",
	} {
		if help, _ := x.shell("lateral rm --help"); !strings.Contains(help, line+" ") {
			x.t.Errorf("the help lacks %s", line)
		}
		x.drops(key, line, "the removal goes to")
	}
	x.drops("GlobalFolderCache 424242 key:1,0,26", "lateral rm GlobalFolderCache 424242:0:26", "")
	x.drops("Filestore i:4", "lateral rm Filestore 4", "")
	x.drops("OXFolderCache key:424242,#25", "lateral rm OXFolderCache 424242:25", "")
	x.drops("MailAccount key:424242,#3,#3", "lateral rm MailAccount 424242:3:3", "")
	x.drops("User key:424242,#5", "lateral put User 424242:5 changed --update", "")
}

// readsSessions reads and removes keys in SessionCache, the only region that replicates values. A lookup by context
// and ID succeeds only if Lateral serializes the key as Java does.
func (x *installation) readsSessions(groupware *jvm) {
	lab.Eventually(x.t, lab.MaxWait, func() error {
		groupware.want("ok", "put SessionCache key:1,4c1f s:session")
		return x.try("lateral get SessionCache 1:4c1f", 0, "session")
	})
	groupware.want("ok", "put SessionCache key:424242,#3 s:4c1f")
	x.await("lateral get SessionCache 424242:3", 0, "4c1f")
	x.want("lateral touch SessionCache 1:4c1f", 0, "")
	x.want("lateral why User 424242:3", 0, "contextId=424242")
	listed, _ := x.shell("lateral keys SessionCache --pattern '.*contextId=424242,.*'")
	name := "'" + strings.TrimSpace(listed) + "'"
	x.want("lateral get SessionCache "+name, 0, "4c1f")
	x.want("lateral rm SessionCache "+name, 0, "removed 1 here")
	x.want("lateral take SessionCache 1:4c1f", 0, "session")
	eventually(x.t, "Java drops the session", func() bool { return groupware.ask("size SessionCache") == "0" })
}

// Removals work with each earlier version of Open-Xchange's cache key class, both before and after Lateral has received a key of that class.
func TestOpenXchangeForms(t *testing.T) {
	for name, key := range earlierKeys {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x := newInstallation(t, 1, key)
			x.startJava(x.Hosts[0], "groupware")
			x.want("lateral run --beside /opt/open-xchange/etc/groupware &", 0, "")
			x.await("lateral mesh", 0, "default: 1 Java node…default: 1 Java node…2 nodes (1 Java)")
			x.drops("User key:424242,#3", "lateral rm User 424242:3", "1 Java node")
			x.readsSessions(x.java[0])
			x.drops("User key:424242,1234", "lateral rm User 424242:1234", "1 Java node") // a login that looks like a number
			if key.Field == "keyObjs" {
				x.removesLikeTheHelp()
			}
		})
	}
}

// TestOpenXchangeListed covers a single-host configuration with discovery off and an unknown key class.
func TestOpenXchangeListed(t *testing.T) {
	x := newInstallation(t, 1, keyClass{"com.example", "Key", "String[]", "keyObjs"})
	for _, service := range []string{"groupware", "admindaemon"} {
		file := filepath.Join(x.etc, service, "cache.ccf")
		text := strings.NewReplacer("# jcs.auxiliary", "jcs.auxiliary", "UdpDiscoveryEnabled=true", "UdpDiscoveryEnabled=false").Replace(x.read(file))
		x.check(os.WriteFile(file, []byte(text), 0o644))
		x.startJava(x.Hosts[0], service)
	}
	x.want("lateral run --beside /opt/open-xchange/etc/groupware &", 0, "")
	x.want("lateral mesh --wait 60s --nodes 3", 0, "3 nodes (2 Java)")
	x.want("lateral mesh", 0, "known only from TcpServers, has not connected")
	x.want("lateral rm User 424242:3", 1, "cannot match…no known version")
	x.want("lateral rm CalendarCache 424242:3", 1, "cannot match…no Java node that shares")
	x.drops("Context i:424242", "lateral rm Context 424242", "2 Java nodes")
}

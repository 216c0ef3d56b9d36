// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package interop

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/test/interop/jdk"
)

// newModifiedInstallation returns two hosts whose JCS 1.3 behaves like Open-Xchange's modified build,
// because the classes in testdata/modified precede it in the class path. The groupware has the
// additional regions of later versions.
func newModifiedInstallation(t *testing.T) *installation {
	x := newInstallation(t, 2, stringKeys)
	sources, err := filepath.Glob("testdata/modified/*.java")
	x.check(err)
	for _, file := range sources {
		x.read(file) // so that changing the file invalidates the test cache
	}
	jar := filepath.Join(tools.dir, generations[0].profile, "jcs-1.3.jar")
	x.check(jdk.Compile(x.classes, append([]string{"-cp", jar}, sources...)...))
	file := filepath.Join(x.etc, "groupware", "cache.ccf")
	text := x.read(file)
	for _, region := range []string{"UserPermissionBits", "Group", "Resource", "Unlisted"} {
		text += "jcs.region." + region + "=LTCP\njcs.region." + region + ".elementattributes.IsLateral=false\n"
		text += "jcs.region." + region + ".elementattributes=org.apache.jcs.engine.ElementAttributes\n"
	}
	x.check(os.WriteFile(file, []byte(text), 0o644))
	for _, h := range x.Hosts {
		x.startJava(h, "groupware")
	}
	return x
}

// startBeside starts Lateral on the first host, and returns a function that kills it.
func (x *installation) startBeside(flags ...string) (kill func()) {
	cmd := x.Hosts[0].Command(needProgram(x.t), append([]string{"run", "--beside", filepath.Join(x.etc, "groupware")}, flags...)...)
	cmd.Env = x.env
	p, err := x.Hosts[0].StartCmd(cmd)
	x.check(err)
	return p.Kill
}

// receivesFromAll waits until a removal from each Java process has arrived.
func (x *installation) receivesFromAll(login string) {
	for i, j := range x.java {
		id := login + strconv.Itoa(i)
		lab.Eventually(x.t, lab.MaxWait, func() error {
			j.want("ok", "remove User key:424242,%s", id)
			return x.try("lateral keys User --removed", 0, `["`+id+`"]`)
		})
	}
}

// TestOpenXchangeModifiedBuild covers the keys, attributes and redialing of Open-Xchange 8.19.
func TestOpenXchangeModifiedBuild(t *testing.T) {
	t.Parallel()
	x := newModifiedInstallation(t)
	kill := x.startBeside()
	x.await("lateral mesh", 0, "default: 2 Java nodes…default: 2 Java nodes…mesh complete")

	// Removals must work even in regions for which Lateral has not yet seen a Java key.
	x.drops("Unlisted key:424242,a:b,#2,#3,#4,#5", "lateral rm Unlisted '[424242,a:b,2,3,4,5]'", "2 Java nodes")
	x.want("lateral rm Unlisted 424242:3", 1, "may not match…keys in Unlisted is unknown")
	for _, c := range [][2]string{
		{"UserConfiguration key:424242,#3", "UserConfiguration 424242:3"},
		{"UserConfiguration key:424242,#3,false", "UserConfiguration 424242:3"},
		{"UserConfiguration key:424242,#3,false", "UserConfiguration 424242:3:false"},
		{"UserPermissionBits key:424242,#3", "UserPermissionBits 424242:3"},
		{"OXFolderCache 424242 key:424242,#25", "OXFolderCache 424242:25"},
		{"OXDBPoolCache key:424242", "OXDBPoolCache 424242"},
		{"OXDBPoolCache key:424242", "OXDBPoolCache 424242:2"},
		{"OXDBPoolCache key:4,oxdb_5", "OXDBPoolCache 4:oxdb_5"},
		{"Group key:424242,#1", "Group 424242:1"},
		{"Group key:424242,#-1", "Group 424242:1"},
		{"Resource key:424242,#1", "Resource 424242:1"},
		{"Resource key:424242,*", "Resource 424242:1"},
		{"MailAccount key:424242,#3", "MailAccount 424242:0:3"},
		{"MailAccount 424242 key:0,login", "MailAccount 424242:0:3"},
	} {
		x.drops(c[0], "lateral rm "+c[1], "2 Java nodes")
	}

	// TTLs replicate in both directions. Lateral writes first, so it cannot have learned the attribute format from a Java put.
	x.want("lateral put SessionCache ours v --max-life 500s --max-idle 400s", 0, "")
	for _, j := range x.java {
		eventually(t, "Java has Lateral's put", func() bool { return j.get("SessionCache", "s:ours") == "s:v" })
		j.want("false 500 400", "ttls SessionCache s:ours")
	}
	x.java[1].want("ok", "lives SessionCache s:theirs s:v 700 600")
	x.await("lateral get SessionCache theirs --json", 0, `"eternal": false…"max_life_s": 700…"max_idle_s": 600`)
	x.await("lateral status", 0, "healthy")

	// Kill Lateral to cause an outage, after which the Java processes stop reconnecting.
	// The firewall admits only the ports that the manual lists.
	kill()
	x.Hosts[0].Run("iptables", "-w", "-A", "INPUT", "-i", "eth0", "-p", "tcp", "--syn", "-m", "multiport", "!", "--dports", "57462,58849,57562,58949,57600:57639", "-j", "DROP")
	// Without ReconnectPorts, Lateral must not announce an extra port for Java to reconnect to.
	// The firewall would drop those connection attempts, which would delay Java's links with its other peers.
	kill = x.startBeside()
	x.want("lateral mesh --wait 35s --nodes 4", 1, "has not connected")
	if rules := x.Hosts[0].Run("iptables", "-w", "-v", "-S", "INPUT"); !strings.Contains(rules, "-c 0 0 -j DROP") {
		t.Errorf("firewall rules with counters = %s, want no dropped connection", rules)
	}
	kill()
	x.startBeside("-D", "jcs.auxiliary.LTCP.attributes.ReconnectPorts=57600-57619", "-D", "jcs.auxiliary.SessionLTCP.attributes.ReconnectPorts=57620-57639")
	x.await("lateral mesh", 1, "has not connected…mesh incomplete")
	x.want("lateral status", 1, "has not connected")
	x.want("lateral mesh --wait 90s --nodes 3", 0, "mesh complete")
	x.receivesFromAll("after")
}

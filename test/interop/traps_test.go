// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package interop

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/cluster/secret"
	"lateral/internal/ops/doctor"
	"lateral/internal/testutil/lab"
)

// A javaTrap is a misconfiguration of a Java node, and the finding that the doctor must report for it.
type javaTrap struct {
	check  string
	g      generation
	nodes  []string // one additional ccf line for each Java node to start
	setUp  string
	taken  bool // another process holds the first node's port
	runs   bool // a service runs on the host
	texts  []string
	also   string // another check that may report the underlying cause
	remedy string // the prefix of the suggested lines to add to the last node's ccf
}

var javaTraps = []javaTrap{
	{check: "jcs-address", g: generations[0], nodes: []string{""}, setUp: `printf '127.0.0.1 localhost\n127.0.1.1 %s\n' $(hostname) >names && mount --bind names /etc/hosts`,
		texts: []string{"announces 127.0.1.1, a loopback address", "see hostname", "restart the Java process"}, also: "hostname"},
	{check: "jcs-listener", g: generations[0], nodes: []string{""}, taken: true, texts: []string{"port 22001 of this host, but the port is held by", "keeps running without a listener", "restart the Java process"}},
	{check: "jcs-regions", g: generations[2], nodes: []string{"jcs.region.gamma=LTCP", ""}, texts: []string{"1 of 3 regions are missing", "restart the Java process"}, remedy: "jcs.region."},
	{check: "jcs-nodes", g: generations[1], nodes: []string{""}, runs: true, texts: []string{"has sent service web nothing", "JCS 2 finds no nodes by discovery", "restart the Java process"}, remedy: "jcs.auxiliary."},
}

const javaPort = 22001

// A javaPatient is a misconfigured host and its Java nodes.
type javaPatient struct {
	javaTrap
	t      *testing.T
	h      *lab.Host
	binary string
	group  int // UDP port
	dirs   []string
	java   []*jvm
	taker  *exec.Cmd
}

// trapFile returns the ccf lines of one Lateral auxiliary. It uses the class names of the Java nodes' generation,
// which selects the format of its discovery requests.
func trapFile(g generation, name string, port, group int, keys string) string {
	a := "jcs.auxiliary." + name
	return strings.Join([]string{a + "=" + g.root + lateralFactory, a + ".attributes=" + g.root + ".auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes",
		fmt.Sprintf("%s.attributes.TcpListenerPort=%d", a, port), a + ".attributes.UdpDiscoveryAddr=224.0.0.1", fmt.Sprintf("%s.attributes.UdpDiscoveryPort=%d", a, group),
		a + ".attributes.UdpDiscoveryEnabled=true", a + ".attributes.AllowUnauthenticatedJCS=true", a + ".attributes.ClusterSecretFile=" + keys, ""}, "\n")
}

// TestJavaTraps checks that the doctor reports each misconfiguration of a real Java node, and that it passes after the
// printed fix has been applied and the node restarted.
func TestJavaTraps(t *testing.T) {
	needJava(t)
	t.Parallel()
	l := lab.New(t, lab.Options{Hosts: 1 + len(javaTraps)})
	binary := needProgram(t)
	helper := l.Hosts[0]
	keys := filepath.Join(helper.Dir, "cluster.secret")
	if _, err := secret.Create(keys, time.Now()); err != nil {
		t.Fatal(err)
	}
	text, names := "", []string{}
	for i, x := range javaTraps {
		names = append(names, string(rune('A'+i)))
		text += trapFile(x.g, names[i], 57462+i, 6780+i, keys)
	}
	file := filepath.Join(helper.Dir, "cache.ccf")
	write(t, file, "jcs.default="+strings.Join(names, ",")+"\n"+text)
	helper.Run("ip", "route", "replace", "224.0.0.0/8", "dev", "eth0")
	helper.Start(binary, "run", "--service", "helper", "--config", file, "--runtime-dir", helper.Dir+"/run").WaitLine("msg=started", time.Minute)
	for i, x := range javaTraps {
		t.Run(x.check, func(t *testing.T) {
			t.Parallel()
			p := &javaPatient{javaTrap: x, t: t, h: l.Hosts[1+i], binary: binary, group: 6780 + i}
			write(t, filepath.Join(p.h.Dir, "cache.ccf"), "jcs.default=LTCP\njcs.region.alpha=LTCP\n"+trapFile(x.g, "LTCP", 57462, p.group, keys))
			p.treat()
		})
	}
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (p *javaPatient) treat() {
	p.h.Run("sh", "-c", "mount -t tmpfs none /run; "+p.setUp)
	if p.taken {
		p.taker = p.take()
	}
	for i, line := range p.nodes {
		dir := p.t.TempDir()
		n := node{g: p.g, port: javaPort + i, more: []string{line, ".UdpDiscoveryEnabled=true", ".UdpDiscoveryAddr=224.0.0.1", fmt.Sprint(".UdpDiscoveryPort=", p.group)}}
		write(p.t, filepath.Join(dir, "cache.ccf"), n.ccf())
		p.dirs = append(p.dirs, dir)
		p.java = append(p.java, launchIn(p.t, p.g, dir, wrap(p.h)...))
	}
	for _, j := range p.java {
		j.open()
	}
	if p.runs {
		p.h.Start(p.binary, "run", "--service", "web", "--config", "cache.ccf", "--runtime-dir", p.h.Dir+"/run").WaitLine("msg=started", time.Minute)
	}
	var run, lines []string
	p.until("the cause is named", func(r doctor.Report) (ok bool) {
		run, lines, ok = p.named(r)
		return ok
	})
	last := len(p.java) - 1
	for _, l := range lines {
		file := filepath.Join(p.dirs[last], "cache.ccf")
		b, err := os.ReadFile(file)
		if err != nil {
			p.t.Fatal(err)
		}
		write(p.t, file, string(b)+strings.ReplaceAll(l, "AUX", "LTCP")+"\n") // fill in the auxiliary's name, as a user would
	}
	for _, c := range run {
		p.h.Run("sh", "-c", c)
	}
	if p.taker != nil {
		p.taker.Wait()
	}
	p.java[last].kill()
	p.java[last] = launchIn(p.t, p.g, p.dirs[last], wrap(p.h)...).open()
	p.until("all is well", func(r doctor.Report) bool {
		p.java[last].want("ok", "put alpha s:key s:value") // repeat the put, because JCS sends only to peers that are already connected
		return r.ExitCode == 0 && slices.ContainsFunc(r.Findings, p.isNode)
	})
}

// isNode reports whether a finding is about Java nodes. A clean report without such a finding would prove nothing.
func (*javaPatient) isNode(f doctor.Finding) bool { return f.Check == "jcs-nodes" }

// take has another process hold the first node's port.
func (p *javaPatient) take() *exec.Cmd {
	cmd := p.h.Command("sleep", "300")
	p.h.Do(func() {
		ln, err := net.Listen("tcp4", fmt.Sprint(":", javaPort))
		if err != nil {
			p.t.Fatal(err)
		}
		f, err := ln.(*net.TCPListener).File()
		if err != nil {
			p.t.Fatal(err)
		}
		cmd.ExtraFiles = []*os.File{f}
		err = cmd.Start()
		f.Close()
		ln.Close()
		if err != nil {
			p.t.Fatal(err)
		}
	})
	p.t.Cleanup(func() { cmd.Process.Kill() })
	return cmd
}

// until reruns the doctor until right accepts the report. It allows two minutes, because Java nodes announce
// themselves infrequently.
func (p *javaPatient) until(what string, right func(r doctor.Report) bool) {
	p.t.Helper()
	var out []byte
	for began := time.Now(); time.Since(began) < 2*time.Minute; pace(began) {
		args := []string{"doctor", "--json", "--runtime-dir", p.h.Dir + "/run"}
		if !p.runs {
			args = append(args, "--config", "cache.ccf")
		}
		out, _ = p.h.Command(p.binary, args...).Output() // warnings and failures cause a non-zero exit status
		var r doctor.Report
		if err := json.Unmarshal(out, &r); err != nil {
			p.t.Fatalf("parsing the doctor's report: %v\n%s", err, out)
		}
		if right(r) {
			return
		}
	}
	p.t.Fatalf("not within two minutes: %s\n%s", what, out)
}

// named returns the suggested commands and ccf lines, if the report has the expected finding and no unrelated problem.
func (p *javaPatient) named(r doctor.Report) (run, lines []string, found bool) {
	for _, f := range r.Findings {
		whole := strings.Join(append([]string{f.Saw, f.Why, f.Do}, f.Details...), "\n")
		switch {
		case f.Severity == doctor.Ok || f.Because != "":
			continue
		case f.Check == p.also:
			run = append(run, f.Run...)
			continue
		case f.Check != p.check || slices.ContainsFunc(p.texts, func(text string) bool { return !strings.Contains(whole, text) }):
			return nil, nil, false
		}
		found = true
		run = append(run, f.Run...)
		for line := range strings.Lines(f.Do) {
			line = strings.TrimSpace(line)
			switch {
			case strings.HasPrefix(line, "kill "): // a user would first check that the process is not needed
				run = append(run, line)
			case p.remedy != "" && strings.HasPrefix(line, p.remedy):
				lines = append(lines, line)
			}
		}
	}
	return run, lines, found && len(run)+len(lines) > 0
}

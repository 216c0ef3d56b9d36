// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/test/interop/jdk"
)

// A profile is a Maven profile of java/pom.xml, together with the directory of its programs.
type profile struct {
	once
	name string
	path string // of classes and jars
}

var jedis, lettuce, spring = profile{name: "jedis"}, profile{name: "lettuce"}, profile{name: "spring"}

// need fetches the jars and compiles the programs, once.
func (p *profile) need(t *testing.T) {
	t.Helper()
	const install = "install a JDK and Maven"
	tool(t, "java", install)
	tool(t, "javac", install)
	tool(t, "mvn", install)
	files, err := filepath.Glob("java/" + p.name + "/*.java")
	if err != nil {
		t.Fatal(err)
	}
	for i := range files {
		files[i] = source(t, files[i])
	}
	p.do(t, func() error {
		dir := filepath.Join(filepath.Dir(binary), p.name)
		jars, err := jdk.Jars(manifest(t, "java/pom.xml"), p.name)
		if err != nil {
			return err
		}
		p.path = dir + ":" + jars + "/*"
		return jdk.Compile(dir, append([]string{"-cp", jars + "/*"}, files...)...)
	})
}

func (p *profile) command(class string, args ...string) *exec.Cmd {
	return jdk.Java(append([]string{"-cp", p.path, class}, args...)...)
}

// javaWeb builds the Spring Session application. It needs 17 MB of jars, so ordinary runs skip it.
func javaWeb(t *testing.T) func(h *lab.Host) *exec.Cmd {
	lab.Heavy(t)
	spring.need(t)
	inSource(t, "Sessions.java", "java/spring/Web.java")
	return func(h *lab.Host) *exec.Cmd { return spring.command("Web", h.Addr.String(), webPort) }
}

// A driver is a client program that answers each request line "#N …" with a line that has the same number.
type driver struct {
	t  *testing.T
	in io.Writer
	p  *lab.Proc
	n  int
}

// drive starts a driver on a host.
func (s *site) drive(h *lab.Host, cmd *exec.Cmd) *driver {
	s.t.Helper()
	in, err := cmd.StdinPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	p, err := h.StartCmd(cmd)
	if err != nil {
		s.t.Fatal(err)
	}
	p.WaitLine("ready", time.Minute)
	return &driver{t: s.t, in: in, p: p}
}

func (d *driver) ask(line string) string {
	d.t.Helper()
	d.n++
	if _, err := fmt.Fprintf(d.in, "#%d %s\n", d.n, line); err != nil {
		d.t.Fatalf("%s: %v", line, err)
	}
	mark := fmt.Sprintf("#%d ", d.n)
	return strings.TrimPrefix(d.p.WaitLine(mark, time.Minute), mark)
}

func (d *driver) want(answer, line string) {
	d.t.Helper()
	if got := d.ask(line); got != answer {
		d.t.Errorf("%s: %s, want %s", line, got, answer)
	}
}

// driver compiles the profile's Java programs, and returns a function that builds the command to run Driver
// on a database.
func (p *profile) driver(t *testing.T) func(db string) *exec.Cmd {
	p.need(t)
	return func(db string) *exec.Cmd { return p.command("Driver", db) }
}

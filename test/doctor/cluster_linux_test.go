// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/internal/cluster/secret"
	"lateral/internal/ops/doctor"
	"lateral/internal/testutil/lab"
)

// members is a test cluster with one service on each host.
type members struct {
	t     *testing.T
	bin   string
	lab   *lab.Lab
	hosts []*patient
	procs []*lab.Proc
}

func newMembers(t *testing.T, n int) *members {
	l := lab.New(t, lab.Options{Hosts: n})
	m := &members{t: t, lab: l, bin: binaries(t)}
	for _, h := range l.Hosts {
		p := &patient{t: t, h: h, fill: strings.NewReplacer("@DIR", h.Dir)}
		m.hosts = append(m.hosts, p)
		p.write("cache.ccf", with("HeartbeatInterval=300ms")+"jcs.region.Differs=A\n")
		must(t, os.Mkdir(filepath.Join(h.Dir, "bin"), 0o755))
		for _, c := range clockIs("0s") {
			p.shell(m.bin, c)
		}
	}
	key := filepath.Join(l.Hosts[0].Dir, "cluster.secret")
	_, err := secret.Create(key, time.Now())
	must(t, err)
	b, err := os.ReadFile(key)
	must(t, err)
	for _, p := range m.hosts[1:] {
		p.write("cluster.secret", string(b))
	}
	m.procs = make([]*lab.Proc, n)
	for i := range m.hosts {
		m.start(i)
	}
	m.whole()
	return m
}

func (m *members) start(host int) {
	m.procs[host] = m.hosts[host].start(m.bin, "run", "--service", "groupware", "--config", "cache.ccf", "--runtime-dir", "run")
}

func (m *members) anew(host int) {
	m.procs[host].Signal(syscall.SIGTERM)
	must(m.t, m.procs[host].Wait(lab.MaxWait))
	m.start(host)
	m.whole()
}

// whole waits until every host reports a complete mesh.
func (m *members) whole() {
	m.t.Helper()
	for i := range m.hosts {
		m.shell(i, fmt.Sprintf("lateral mesh --wait 1m --nodes %d", len(m.hosts)))
	}
}

func (m *members) shell(host int, line string) { m.t.Helper(); m.hosts[host].shell(m.bin, line) }

// survey reruns lateral doctor --cluster until the exit status matches (-1 accepts any) and right returns nil. It
// retries because a stalled host misses probes. With --json, right gets the report and its tables, and otherwise the
// text output.
func (m *members) survey(host, exit int, flags string, right func(r doctor.Report, out string) error) {
	m.t.Helper()
	lab.Eventually(m.t, lab.MaxWait, func() error {
		cmd := m.hosts[host].command(m.bin, "exec lateral doctor --cluster --runtime-dir run "+flags)
		b, err := cmd.Output()
		if e := (*exec.ExitError)(nil); !errors.As(err, &e) {
			must(m.t, err)
		}
		if got := cmd.ProcessState.ExitCode(); exit >= 0 && got != exit {
			return fmt.Errorf("exit %d, want %d:\n%s", got, exit, b)
		}
		var r doctor.Report
		if flags != "--json" {
			return right(r, string(b))
		}
		if err := json.Unmarshal(b, &r); err != nil {
			return fmt.Errorf("%w in %q", err, b)
		}
		var table strings.Builder
		must(m.t, doctor.WriteTable(&table, r.Surveys))
		return right(r, table.String())
	})
}

// healthy waits until lateral doctor --cluster exits with status 0 on the host.
func (m *members) healthy(host int) {
	m.t.Helper()
	m.survey(host, 0, "--json", func(doctor.Report, string) error { return nil })
}

// bad returns the report's warnings and failures, and the lines of their remedies that start with one of the prefixes.
func bad(r doctor.Report, begins ...string) (said []string, remedies []string) {
	for _, f := range r.Findings {
		if f.Severity == doctor.Ok || f.Because != "" {
			continue
		}
		said = append(said, f.Check+": "+f.Saw)
		for line := range strings.Lines(f.Do) {
			if line = strings.TrimSpace(line); slices.ContainsFunc(begins, func(word string) bool { return strings.HasPrefix(line, word) }) {
				remedies = append(remedies, line)
			}
		}
	}
	return said, remedies
}

// TestClusterDoctor checks that doctor --cluster locates one-way packet loss and other faults between three hosts, and
// that its remedies fix them.
func TestClusterDoctor(t *testing.T) {
	t.Parallel()
	m := newMembers(t, 3)
	m.survey(0, 0, "", func(_ doctor.Report, out string) error {
		for _, want := range []string{
			"224.0.0.1:6780\n", "  1  oxgw01/groupware  10.77.0.1 port 57462\n",
			"  1    · eth0 eth0\n  2 eth0    · eth0\n  3 eth0 eth0    ·\n", "  1   ·  ok  ok\n  2  ok   ·  ok\n  3  ok  ok   ·\n", "  1    · 1500 1500\n  2 1500    · 1500\n  3 1500 1500    ·\n", "full-size packets, 1500 bytes, arrive (6 directions)",
			"every host hears every other in 224.0.0.1:6780", "every host can connect to every other (6 directions)", "0 failures, 0 warnings"} {
			if !strings.Contains(out, want) {
				return fmt.Errorf("healthy: no %q in\n%s", want, out)
			}
		}
		return nil
	})
	for i, p := range m.procs { // the doctor's probes must not cause errors in the logs
		if out := strings.Join(p.Lines(), "\n"); strings.Contains(out, "connection refused") {
			t.Errorf("host %d logged a refused connection:\n%s", i+1, out)
		}
	}
	// Two simultaneous faults are reported separately.
	const multicast, tcp = "iptables -A INPUT -s 10.77.0.1 -p udp -j DROP", "iptables -A INPUT -s 10.77.0.1 -p tcp --syn --dport 57462 -j DROP"
	m.shell(1, multicast)
	m.shell(2, tcp)
	var said, remedies []string
	pg := &trapPage{said: map[string]string{}}
	m.survey(0, 1, "--json", func(r doctor.Report, table string) error {
		said, remedies = bad(r, "iptables ")
		want := []string{"multicast: oxgw02/groupware does not hear oxgw01/groupware by multicast; the other direction works",
			"tcp: oxgw01/groupware can't connect to oxgw03/groupware at 10.77.0.3:57462: i/o timeout; the other direction works"}
		if !slices.Equal(said, want) || len(remedies) != 2 || !strings.Contains(table, "  1    ·   NO eth0\n  2 eth0    · eth0\n") || !strings.Contains(table, "  1   ·  ok  NO\n  2  ok   ·  ok\n  3  ok  ok   ·\n") {
			return fmt.Errorf("the doctor says %q, remedies %q, want %q\n%s", said, remedies, want, table)
		}
		return pg.offer(clusterBlock, clockText.ReplaceAllString(clockNoise.ReplaceAllString(table, "<10ms")+text(r), "differ by 1ms at most"))
	})
	pg.compare(t)
	m.shell(1, remedies[0])
	m.shell(2, remedies[1])
	m.healthy(2)
	m.otherwise()
	m.narrow()
	m.cut()
}

var (
	clockText  = regexp.MustCompile(`differ by \S+ at most`)
	clockNoise = regexp.MustCompile(`[+-]\d\dms`) // measurement noise between identical clocks on a busy machine
)

// otherwise changes one host's MTU and region settings, and another host's clock. It checks that the doctor attributes
// each fault to the right host, and that the remedies work.
func (m *members) otherwise() {
	m.t.Helper()
	m.shell(1, "echo jcs.region.Differs.elementattributes.IsLateral=false >>cache.ccf")
	m.anew(1)
	m.shell(1, "ip link set dev eth0 mtu 4000")
	m.shell(2, "echo -300ms >clock")
	var remedies []string
	pg := &trapPage{said: map[string]string{}}
	m.survey(0, -1, "--json", func(r doctor.Report, table string) error { // clock and interface changes take a while to be noticed
		var said []string
		said, remedies = bad(r, "ip link ", "chronyc ")
		for i := range said {
			said[i] = offBys.ReplaceAllString(said[i], "300ms $1")
		}
		want := []string{"mtu: eth0 of oxgw02 has an MTU of 4000, others in 224.0.0.1:6780 have 1500", "clocks: the clock of oxgw03 is 300ms behind those of 2 other hosts",
			"regions: region Differs is invalidate on oxgw02/groupware, and replicate on oxgw01/groupware, oxgw03/groupware"}
		if !slices.Equal(said, want) || !clockMatrix.MatchString(table) {
			return fmt.Errorf("the doctor says %q, want %q\n%s", said, want, table)
		}
		r.Findings = slices.DeleteFunc(r.Findings, func(f doctor.Finding) bool { return f.Severity == doctor.Ok })
		whole := table[strings.Index(table, "clocks: "):] + text(r)
		return pg.offer(otherwiseBlock, beforeSum.ReplaceAllString(aboutOff.ReplaceAllString(offBys.ReplaceAllString(whole, "300ms $1"), "${1}300ms"), ""))
	})
	pg.compare(m.t)
	m.shell(1, remedies[0])
	m.shell(2, remedies[1])
	// The command that fixes the region comes from the doctor on the affected host.
	m.hosts[1].eventually(m.bin, func(r doctor.Report) error {
		i := slices.IndexFunc(r.Findings, func(f doctor.Finding) bool { return f.Check == "regions" && len(f.Run) == 1 })
		if i < 0 {
			return fmt.Errorf("no command for the region:\n%s", text(r))
		}
		remedies = r.Findings[i].Run
		return nil
	})
	m.shell(1, remedies[0])
	m.anew(1)
	m.healthy(2)
}

var (
	aboutOff  = regexp.MustCompile(`([+-])(29|30).ms`)
	beforeSum = regexp.MustCompile(`[^\n]*\n$`)
)

// clockMatrix matches the table of clock offsets when the third host is 300 ms behind.
var clockMatrix = regexp.MustCompile(`(?s)clocks: .*  1 +· +<10ms +-(29|30).ms\n  2 +<10ms +· +-(29|30).ms\n  3 +\+(29|30).ms +\+(29|30).ms +·\n`)

// narrow makes one host's switch port drop packets over 1400 bytes, while all interfaces keep the same MTU. It checks
// that the doctor finds the limit, and that the remedy works when run on every host.
func (m *members) narrow() {
	m.t.Helper()
	m.lab.Hosts[2].SwitchMTU(1400)
	var said, remedies []string
	pg := &trapPage{said: map[string]string{}}
	m.survey(0, 1, "--json", func(r doctor.Report, table string) error {
		said, remedies = bad(r, "ip link ")
		want := []string{"mtu: between oxgw03 and all others packets of 1400 bytes arrive, and none of 1420 or more, though both ends allow them"}
		if !slices.Equal(said, want) || len(remedies) != 1 || !strings.Contains(table, "  1     ·  1500 ≤1400\n  2  1500     · ≤1400\n  3 ≤1400 ≤1400     ·\n") {
			return fmt.Errorf("the doctor says %q, remedies %q, want %q\n%s", said, remedies, want, table)
		}
		r.Findings = slices.DeleteFunc(r.Findings, func(f doctor.Finding) bool { return f.Severity == doctor.Ok })
		begin, end := strings.Index(table, "packets: "), strings.Index(table, "clocks: ")
		return pg.offer(narrowBlock, beforeSum.ReplaceAllString(table[begin:end]+text(r), ""))
	})
	pg.compare(m.t)
	for i := range m.hosts {
		m.shell(i, remedies[0])
	}
	m.survey(1, -1, "--json", func(r doctor.Report, table string) error { // interface changes take a while to be noticed
		if r.ExitCode != 0 || strings.Count(table, " 1400") < 6 {
			return errors.New(table + text(r))
		}
		return nil
	})
}

// cut blocks traffic between two hosts in one direction and then in both, and finally kills one. It checks the reports
// for a host that is reachable only indirectly, and for an unreachable host.
func (m *members) cut() {
	m.lab.Block(m.lab.Hosts[0], m.lab.Hosts[2])
	m.missing(0)
	m.survey(0, 2, "--json", func(r doctor.Report, _ string) error {
		said, _ := bad(r)
		for _, want := range []string{"multicast: oxgw03/groupware does not hear oxgw01/groupware by multicast; the other direction works",
			"tcp: oxgw01/groupware can't connect to oxgw03/groupware at 10.77.0.3:57462: i/o timeout; the other direction fails too"} {
			if !slices.Contains(said, want) || !strings.Contains(text(r), "Only the multicast from oxgw01/groupware is lost between them") {
				return fmt.Errorf("cut one way: the doctor says %q, not %q\n%s", said, want, text(r))
			}
		}
		return nil
	})
	m.lab.Partition(m.lab.Hosts[0], m.lab.Hosts[2])
	m.survey(0, 2, "--json", func(r doctor.Report, table string) error {
		said, _ := bad(r)
		for _, want := range []string{"multicast: oxgw03/groupware does not hear oxgw01/groupware by multicast; the other direction fails too",
			"tcp: oxgw03/groupware can't connect to oxgw01/groupware at 10.77.0.1:57462: i/o timeout; the other direction fails too"} {
			if !slices.Contains(said, want) || !strings.Contains(table, "asked through oxgw02/groupware") {
				return fmt.Errorf("cut off: the doctor says %q, not %q\n%s", said, want, table)
			}
		}
		return nil
	})
	m.procs[2].Kill()
	m.survey(1, 2, "--json", func(r doctor.Report, table string) error {
		said, _ := bad(r)
		if len(said) == 0 || !strings.HasPrefix(said[0], "members: oxgw03/groupware could not be asked: ") || !strings.Contains(table, "not asked: ") {
			return fmt.Errorf("killed: the doctor says %q\n%s", said, table)
		}
		return nil
	})
}

// missing waits until lateral mesh reports a missing link on the host.
func (m *members) missing(host int) {
	lab.Eventually(m.t, lab.MaxWait, func() error {
		out, _ := m.hosts[host].command(m.bin, "lateral mesh").CombinedOutput()
		if !strings.Contains(string(out), "missing") {
			return fmt.Errorf("the mesh is complete:\n%s", out)
		}
		return nil
	})
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package interop

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
	"lateral/internal/ops/doctor"
	"lateral/internal/testutil/lab"
)

// watched is a network of three hosts: two with a Java node of each generation,
// and one with a Lateral program that observes them all.
type watched struct {
	*lab.Lab
	t      *testing.T
	binary string
	pairs  map[generation][2]*jvm
}

const observerPort = 22100

// wrap returns the command prefix that runs a program on a lab host.
func wrap(h *lab.Host) []string {
	args := h.Command("true").Args
	return args[:len(args)-1]
}

// twins starts two Java nodes of a generation, which discover each other when the observer requests announcements.
// Discovery does not work in JCS 2, so those nodes list only the observer and never link with each other.
func (w *watched) twins(g generation, port int) {
	var j [2]*jvm
	for i := range j {
		more := []string{".UdpDiscoveryEnabled=true", ".UdpDiscoveryAddr=224.0.0.1", ".UdpDiscoveryPort=6780"}
		if deaf(g) {
			more = append(more, fmt.Sprintf(".TcpServers=%s:%d", w.Hosts[2].Addr, observerPort))
		}
		j[i] = launch(w.t, node{g: g, port: port, more: more}, wrap(w.Hosts[i])...)
	}
	w.pairs[g] = j
}

func deaf(g generation) bool { return g.profile == "jcs2" }

// lateral runs the program with the observer's directory, and returns what it
// printed and its exit status.
func (w *watched) lateral(args ...string) (string, int) {
	w.t.Helper()
	cmd := exec.Command(w.binary, args...)
	cmd.Env = append(os.Environ(), "LATERAL_RUNTIME_DIR="+w.Hosts[2].Dir+"/run")
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		w.t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func (w *watched) json(to any, args ...string) {
	w.t.Helper()
	out, _ := w.lateral(append(args, "--json")...)
	if err := json.Unmarshal([]byte(out), to); err != nil {
		w.t.Fatalf("%v: %v\n%s", args, err, out)
	}
}

func (w *watched) status() cache.EndpointStatus {
	w.t.Helper()
	var st []cache.Status
	w.json(&st, "stats")
	return st[0].Endpoints[0]
}

// TestObserver checks that a ListenOnly node discovers two Java nodes of each generation, sends them only discovery
// packets, and reports the keys on which they disagree.
func TestObserver(t *testing.T) {
	t.Parallel()
	needJava(t)
	w := &watched{Lab: lab.New(t, lab.Options{Hosts: 3}), t: t, pairs: map[generation][2]*jvm{}}
	w.binary = needProgram(t)
	h := w.Hosts[2]
	seen := h.Capture(nil)
	file := filepath.Join(h.Dir, "cache.ccf")
	const a = "jcs.auxiliary.LTCP.attributes"
	text := "jcs.default=LTCP\njcs.default.cacheattributes.MaxObjects=10000\njcs.auxiliary.LTCP=org.apache.jcs" + lateralFactory + "\n" +
		a + "=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes\n" + a + ".ListenOnly=true\n" +
		a + fmt.Sprintf(".TcpListenerPort=%d\n", observerPort) + a + ".UdpDiscoveryAddr=224.0.0.1\n" + a + ".UdpDiscoveryPort=6780\n"
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	p := h.Start(w.binary, "run", "--service", "observer", "--config", file, "--runtime-dir", h.Dir+"/run")
	for i, g := range generations {
		w.twins(g, 22001+i)
	}
	for _, pair := range w.pairs {
		for _, j := range pair {
			j.open()
		}
	}
	for _, g := range generations {
		w.heard(g)
	}
	truth := map[string]bool{}
	for _, g := range generations {
		w.turns(g)
		w.fight(g, "cross"+g.profile+"-", truth)
	}
	w.named(truth)
	w.shown()
	w.refuses()
	w.diagnosed(file)
	p.Signal(syscall.SIGTERM)
	if err := p.Wait(20 * time.Second); err != nil {
		t.Error(err)
	}
	seen.Stop()
	w.sentNothing(seen)
}

// heard waits until puts from both Java nodes reach the observer and, except in JCS 2, each other.
func (w *watched) heard(g generation) {
	for i, j := range w.pairs[g] {
		reaches(w.t, fmt.Sprintf("JCS %s on host %d to the observer", g.name, i+1), i+1, func(k string) { j.want("ok", "put alpha s:%s%s s:v", g.profile, k) },
			func(k string) bool { _, status := w.lateral("get", "alpha", g.profile+k); return status == 0 })
		if deaf(g) {
			j.want("ok", "put beta s:%s s:v", g.profile)
			continue
		}
		reaches(w.t, "the other Java node", i+1, func(k string) { j.want("ok", "put beta s:%s%s s:v", g.profile, k) },
			func(k string) bool { return w.pairs[g][1-i].get("beta", "s:"+g.profile+k) == "s:v" })
	}
}

// crossings is the number of conflicting keys per generation. It is small enough for verify to list them all.
const crossings = 20

// both runs one driver command on each node concurrently.
func both(j [2]*jvm, lines ...string) {
	for i, l := range lines {
		fmt.Fprintln(j[i].in, l)
	}
	for i := range lines {
		j[i].line()
	}
}

// fight makes both nodes write different values to the same keys concurrently, and records in truth the keys on which
// they end up disagreeing.
func (w *watched) fight(g generation, prefix string, truth map[string]bool) {
	w.t.Helper()
	j := w.pairs[g]
	both(j, fmt.Sprintf("fill alpha %s %d 1", prefix, crossings), fmt.Sprintf("fill alpha %s %d 2", prefix, crossings))
	for i := range crossings {
		key := fmt.Sprint(prefix, i)
		eventually(w.t, key+" is on both", func() bool { return j[0].get("alpha", "s:"+key) != "null" && j[1].get("alpha", "s:"+key) != "null" })
	}
	both(j, "put alpha s:same"+g.profile+" s:v", "put alpha s:same"+g.profile+" s:v")
	// Messages arrive in order, so the conflicting writes have arrived once these markers have.
	both(j, "put alpha s:fence0"+prefix+" s:v", "put alpha s:fence1"+prefix+" s:v")
	eventually(w.t, "each has heard the other", func() bool {
		return deaf(g) || j[0].get("alpha", "s:fence1"+prefix) == "s:v" && j[1].get("alpha", "s:fence0"+prefix) == "s:v"
	})
	for i := range crossings {
		key := fmt.Sprint(prefix, i)
		if j[0].get("alpha", "s:"+key) != j[1].get("alpha", "s:"+key) {
			truth[key] = true
		}
	}
}

// turns makes both nodes write the same key more than a second apart, which is not a conflict.
func (w *watched) turns(g generation) {
	w.t.Helper()
	j, key := w.pairs[g], "turn"+g.profile
	j[0].want("ok", "put alpha s:%s s:first", key)
	eventually(w.t, "the observer has the first value", func() bool { _, status := w.lateral("get", "alpha", key); return status == 0 })
	began := time.Now()
	eventually(w.t, "the first value is old", func() bool {
		return time.Since(began) > time.Second && (deaf(g) || j[1].get("alpha", "s:"+key) == "s:first")
	})
	j[1].want("ok", "put alpha s:%s s:second", key)
	eventually(w.t, "the second value is there", func() bool { return deaf(g) || j[0].get("alpha", "s:"+key) == "s:second" })
}

// named checks that lateral verify reports the keys on which the Java nodes really disagree.
func (w *watched) named(truth map[string]bool) {
	w.t.Helper()
	for round := 0; w.status().Observed.Crossed+w.status().Observed.Unsettled == 0 || len(truth) == 0; round++ { // on a busy machine the writes may not have overlapped
		w.fight(generations[2], fmt.Sprintf("cross%d-", round), truth)
	}
	var v cache.Verification
	got := map[string]cache.Dispute{}
	eventually(w.t, "all keys in dispute are named", func() bool {
		v, got = cache.Verification{}, map[string]cache.Dispute{}
		w.json(&v, "verify", "alpha")
		for _, d := range v.Regions[0].Disputes {
			got[d.Key] = d
		}
		for key := range truth {
			if got[key].Kind == "" && len(got) < cache.MaxDifferences {
				return false
			}
		}
		return w.status().Observed.Unsettled == 0
	})
	w.t.Logf("the Java nodes disagree on %d keys; of %d the observer says that they crossed", len(truth), v.Regions[0].Total)
	if v.Verdict != cache.Different || v.Regions[0].Total == 0 {
		w.t.Errorf("verify = %s with %d disputes, want a difference", v.Verdict, v.Regions[0].Total)
	}
	for key, d := range got {
		switch {
		case strings.HasPrefix(key, "cross"): // concurrent writes may be reported even if the nodes agree
		case strings.HasPrefix(key, "turn") && d.Kind == cache.InTurn:
		default:
			w.t.Errorf("%s has an unexpected dispute of kind %s", key, d.Kind)
		}
		if len(d.Said) != 2 || d.Said[0].ID == d.Said[1].ID || d.Said[0].Value == d.Said[1].Value || d.Said[0].At.IsZero() {
			w.t.Errorf("%s: %+v, want different values from two nodes", d.Key, d.Said)
		}
	}
}

// shown checks the output of stats, mesh and verify.
func (w *watched) shown() {
	w.t.Helper()
	e := w.status()
	gens := map[string]int{}
	for _, n := range e.Observed.Nodes {
		if len(n.Regions) != 2 || n.Regions[0].Region != "alpha" || n.Regions[0].Puts < crossings || n.Regions[0].PerSecond <= 0 || n.Regions[0].Bytes == 0 || n.Regions[1].Puts == 0 {
			w.t.Errorf("observed node = %+v, want puts in regions alpha and beta", n)
		}
		gens[n.Generation]++
	}
	for _, g := range generations {
		if gens[g.family] != 2 {
			w.t.Errorf("%d nodes of JCS %s, want 2", gens[g.family], g.name)
		}
	}
	if len(e.JavaNodes) != 6 || len(e.JavaDown) > 0 || e.Counters["jcs_dialled"]+e.Counters["jcs_messages_out"]+e.Counters["jcs_skipped"]+e.Counters["jcs_refused"]+e.Counters["jcs_unapplied"] > 0 {
		w.t.Errorf("Java nodes = %+v, down = %v, counters = %v; want 6 nodes up, and nothing sent or dropped", e.JavaNodes, e.JavaDown, e.Counters)
	}
	for name, want := range map[string][]string{
		"stats":  {"observes (ListenOnly)", "per second", "keys are crossed", "replicate with jcs-1.3, jcs-2, jcs-3", "no versions and no authentication"},
		"mesh":   {"(observer)", "jcs-1.3", "2 jcs-2", "no versions", "no authentication"},
		"verify": {"region alpha: ", "crossed", w.Hosts[0].Addr.String() + ":22003"},
	} {
		out, _ := w.lateral(name)
		for _, text := range want {
			if !strings.Contains(out, text) {
				w.t.Errorf("%s does not say %q:\n%s", name, text, out)
			}
		}
	}
	if _, status := w.lateral("verify", "alpha"); status != 1 {
		w.t.Errorf("verify of a region with disputes exited with %d, want 1", status)
	}
	if _, status := w.lateral("verify", "beta"); status != 2 {
		w.t.Errorf("verify of a region without disputes exited with %d, want 2", status)
	}
}

// diagnosed checks the doctor's findings about Java nodes. On the observer's host, the doctor uses the observer's
// data. On a host without a service it listens itself, and must report a node whose port the test has occupied.
func (w *watched) diagnosed(file string) {
	w.t.Helper()
	found := w.doctor(w.Hosts[2], file, "LATERAL_RUNTIME_DIR="+w.Hosts[2].Dir+"/run")
	if f := found["jcs-nodes"]; len(f) != 1 || !strings.Contains(f[0].Saw, "6 Java nodes") || !strings.Contains(strings.Join(f[0].Details, "\n"), "jcs-3, regions alpha, beta; observer: only the node writes to the service") {
		w.t.Errorf("jcs-nodes findings = %+v, want one that lists 6 Java nodes", f)
	}
	for _, check := range []string{"jcs-address", "jcs-regions"} {
		if f := found[check]; len(f) != 1 || f[0].Severity != doctor.Ok {
			w.t.Errorf("findings = %+v, want one that is ok for %s", f, check)
		}
	}
	h := w.Hosts[0]
	var taken net.Listener
	var err error
	h.Do(func() { taken, err = net.Listen("tcp4", "0.0.0.0:22009") })
	if err != nil {
		w.t.Fatal(err)
	}
	defer taken.Close()
	g := generations[0]
	launch(w.t, node{g: g, port: 22009, more: []string{"jcs.region.gamma=LTCP", ".UdpDiscoveryEnabled=true", ".UdpDiscoveryAddr=224.0.0.1", ".UdpDiscoveryPort=6780"}}, wrap(h)...).open()
	eventually(w.t, "the deaf node is named", func() bool {
		found = w.doctor(h, file)
		return len(found["jcs-listener"]) == 1 && found["jcs-listener"][0].Severity == doctor.Failure && found["jcs-regions"][0].Severity == doctor.Warning
	})
	if f := found["jcs-listener"][0]; !strings.Contains(f.Saw, fmt.Sprintf("port 22009 of this host, but the port is held by %d/", os.Getpid())) {
		w.t.Errorf("jcs-listener finding = %+v, want this process reported as holding port 22009", f)
	}
	if f := found["jcs-regions"][0]; !strings.Contains(strings.Join(f.Details, "\n"), "region gamma: on "+h.Addr.String()+":22009") {
		w.t.Errorf("jcs-regions finding = %+v, want region gamma reported", f)
	}
}

// doctor runs lateral doctor on a host, and returns its findings by check.
func (w *watched) doctor(h *lab.Host, file string, env ...string) map[string][]doctor.Finding {
	w.t.Helper()
	cmd := h.Command(w.binary, "doctor", "--json", "--config", file)
	cmd.Env = append(append(os.Environ(), "LATERAL_RUNTIME_DIR="+h.Dir+"/run"), env...)
	out, _ := cmd.Output() // warnings and failures cause a non-zero exit status
	var r doctor.Report
	if err := json.Unmarshal(out, &r); err != nil {
		w.t.Fatalf("parsing the doctor's report: %v\n%s", err, out)
	}
	found := map[string][]doctor.Finding{}
	for _, f := range r.Findings {
		found[f.Check] = append(found[f.Check], f)
	}
	return found
}

// refuses checks that put, rm, clear and take fail on the ListenOnly node.
func (w *watched) refuses() {
	w.t.Helper()
	for _, args := range [][]string{{"put", "alpha", "k", "v"}, {"rm", "alpha", "same" + generations[0].profile}, {"clear", "alpha", "--yes"}, {"take", "alpha", "k"}} {
		if out, status := w.lateral(args...); status == 0 || !strings.Contains(out, "ListenOnly") && args[0] != "clear" {
			w.t.Errorf("%v exited with %d, want a ListenOnly error:\n%s", args, status, out)
		}
	}
	for g, pair := range w.pairs {
		for _, j := range pair {
			if got := j.get("alpha", "s:same"+g.profile); got != "s:v" {
				w.t.Errorf("JCS %s holds %s, want s:v", g.name, got)
			}
		}
	}
}

// sentNothing checks in the packet capture that the observer opened no connection, sent no TCP data, and sent only
// discovery datagrams.
func (w *watched) sentNothing(seen *lab.Capture) {
	w.t.Helper()
	kinds := map[jcs.Kind]int{}
	heard := 0
	for _, p := range seen.Packets() {
		if p.Src.Addr() != w.Hosts[2].Addr {
			if p.Proto == lab.TCP && len(p.Payload) > 0 {
				heard++
			}
			continue
		}
		switch {
		case p.Proto == lab.TCP && p.Src.Port() != observerPort:
			w.t.Fatalf("the observer connected to %s", p.Dst)
		case p.Proto == lab.TCP && len(p.Payload) > 0:
			w.t.Fatalf("the observer sent data to %s: %q", p.Dst, p.Payload)
		case p.Proto == lab.UDP:
			d, rest, err := jcs.DecodePacket(p.Payload, &jcs.Serializer{})
			if err != nil || len(rest) > 0 {
				w.t.Fatalf("a datagram to %s is not a plain discovery packet: %v, % x", p.Dst, err, rest)
			}
			kinds[d.Kind]++
			if d.Kind == jcs.Passive && !slices.Equal(slices.Sorted(slices.Values(d.Regions)), d.Regions) {
				w.t.Logf("regions %v", d.Regions)
			}
		}
	}
	w.t.Logf("sent: %v, and %d segments heard", kinds, heard)
	if kinds[jcs.Passive] == 0 || kinds[jcs.Request] == 0 || kinds[jcs.Withdrawal] == 0 || heard == 0 {
		w.t.Error("the capture lacks an announcement, a request, a withdrawal or incoming data")
	}
}

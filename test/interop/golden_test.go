// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package interop

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
	"lateral/test/interop/jdk"
)

var update = flag.Bool("update", false, "regenerate the golden files of jcs and javaser, from what real Java nodes send")

// TestGoldens captures the traffic of real nodes with java/Capture.java, and compares it with
// internal/cluster/jcs/testdata/golden, ignoring IDs, times and ports.
func TestGoldens(t *testing.T) {
	if !inside(t) {
		return
	}
	for _, g := range generations { // in turn, since all captures use one multicast group
		golden := filepath.Join("../../internal/cluster/jcs/testdata/golden", "jcs-"+g.name)
		fresh := capture(t, g)
		if *update {
			put := exec.Command("sh", "-c", `rm -rf "$2" && mkdir -p "$2" && cp "$1"/* "$2"`, "", fresh, golden)
			if out, err := put.CombinedOutput(); err != nil {
				t.Fatalf("updating the golden files: %v: %s", err, out)
			}
		}
		same(t, golden, fresh, func(name string, b []byte) []byte { return neutral(t, g, name, b) })
	}
}

// capture runs java/Capture.java and returns the directory with the recorded traffic.
func capture(t *testing.T, g generation) string {
	out, work := t.TempDir(), t.TempDir()
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	hosts := filepath.Join(work, "hosts") // JCS 1.3 announces the address that the hostname resolves to
	if err := os.WriteFile(hosts, []byte("10.77.0.1 "+host+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(work, "a"), 0o755); err != nil { // a class path directory must exist when the JVM starts
		t.Fatal(err)
	}
	classes := filepath.Join(tools.dir, "classes") + ":" + filepath.Join(tools.dir, g.profile, "*")
	cmd := jdk.Java("-Djdk.net.hosts.file="+hosts, "-cp", filepath.Join(work, "a")+":"+classes,
		"Capture", g.root, out, work, classes)
	if said, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("JCS %s: %v\n%s", g.name, err, said)
	}
	return out
}

// same compares the files of two directories.
func same(t *testing.T, golden, fresh string, neutral func(name string, b []byte) []byte) {
	want, have := names(t, golden), names(t, fresh)
	if fmt.Sprint(want) != fmt.Sprint(have) || len(want) == 0 {
		t.Errorf("%s has the files %v, but the capture has %v; run with -update to accept it", golden, want, have)
		return
	}
	for _, name := range want {
		w, h := read(t, filepath.Join(golden, name)), read(t, filepath.Join(fresh, name))
		if w, h = neutral(name, w), neutral(name, h); !bytes.Equal(w, h) {
			at := 0
			for at < min(len(w), len(h)) && w[at] == h[at] {
				at++
			}
			t.Errorf("%s/%s: a new capture differs at byte %d of %d:\n%.100q\nwas\n%.100q", golden, name, at, len(w), h[max(0, at-20):], w[max(0, at-20):])
		}
	}
}

func names(t *testing.T, dir string) (out []string) {
	list, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	for _, e := range list {
		out = append(out, e.Name())
	}
	return out
}

func read(t *testing.T, path string) []byte {
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if strings.HasSuffix(path, ".hex") {
		if b, err = hex.DecodeString(strings.ReplaceAll(string(b), "\n", "")); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
	return b
}

// neutral normalizes a capture by removing sender IDs, times, ports, compression and encryption.
func neutral(t *testing.T, g generation, name string, b []byte) (out []byte) {
	if !strings.HasSuffix(name, ".hex") {
		return b
	}
	t.Helper()
	add := func(v javaser.Value, err error) {
		if err == nil {
			blank(v, map[javaser.Value]bool{})
			var s []byte
			if s, err = javaser.Encode(v); err == nil {
				out = append(out, s...)
				return
			}
		}
		if _, reset := v.(javaser.Reset); !reset {
			t.Fatalf("%s: %v", name, err)
		}
		out = append(out, "reset"...)
	}
	ser := jcs.Serializer{Compress: strings.Contains(name, "compressing"), GCM: strings.Contains(name, "gcm")}
	if strings.Contains(name, "encrypting") {
		ser.Key = "my_super_secret"
	}
	switch {
	case strings.HasPrefix(name, "udp_"):
		add(javaser.NewBytesDecoder(b, javaser.Limits{}).Next())
		out = append(out, fmt.Sprint(" of ", len(b))...)
	case g.profile == "jcs3":
		for len(b) > 0 {
			n := 4 + int(binary.BigEndian.Uint32(b))
			s, err := ser.Open(b[4:n])
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			add(javaser.Decode(s, javaser.Limits{}))
			b = b[n:]
		}
	case strings.Contains(name, "s2c"):
		for len(b) > 0 {
			d := javaser.NewBytesDecoder(b, javaser.Limits{})
			add(d.Next())
			b = b[d.Offset():]
		}
	default:
		for d := javaser.NewBytesDecoder(b, javaser.Limits{}); ; {
			v, err := d.Next()
			if errors.Is(err, io.EOF) {
				break
			}
			add(v, err)
		}
	}
	return out
}

// blank zeroes the IDs, times and ports in an object graph.
func blank(v javaser.Value, met map[javaser.Value]bool) {
	switch v := v.(type) {
	case *javaser.Object:
		if met[v] {
			return
		}
		met[v] = true
		for i := range v.Parts {
			p := &v.Parts[i]
			at := 0
			for _, f := range p.Class.Fields {
				n := map[byte]int{'B': 1, 'Z': 1, 'C': 2, 'S': 2, 'I': 4, 'F': 4, 'J': 8, 'D': 8}[f.Type]
				switch f.Name {
				case "requesterId", "createTime", "lastAccessTime", "port":
					clear(p.Prim[at : at+n])
				}
				at += n
			}
			for _, inner := range append(p.Refs[:len(p.Refs):len(p.Refs)], p.Custom...) {
				blank(inner, met)
			}
		}
	case *javaser.Array:
		if !met[v] {
			met[v] = true
			for _, inner := range v.Refs {
				blank(inner, met)
			}
		}
	}
}

// TestJavaGoldens checks that javaser's golden files equal the output of javaser/testdata/Golden.java byte for byte.
func TestJavaGoldens(t *testing.T) {
	needJava(t)
	const golden = "../../internal/base/javaser/testdata/java"
	fresh := t.TempDir()
	if *update {
		fresh = golden
	}
	if out, err := jdk.Java("../../internal/base/javaser/testdata/Golden.java", fresh).CombinedOutput(); err != nil {
		t.Fatalf("Golden.java: %v: %s", err, out)
	}
	same(t, golden, fresh, func(_ string, b []byte) []byte { return b })
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"lateral"
	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/lab"
)

// TestNoConfigurationBreaksAJavaListener checks that no Lateral configuration breaks a Java peer's listener. A JCS 3 listener dies if it
// misreads a connection's first bytes as a length, and then receives nothing from any peer.
func TestNoConfigurationBreaksAJavaListener(t *testing.T) {
	key := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(key, []byte(secret.New().Text()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	secured := ".ClusterSecretFile=" + key
	kinds := []struct {
		name   string
		more   []string
		spoken bool // Lateral links with the Java node, if it can detect the generation
	}{
		{"plain", nil, true},
		{"bridge", []string{".Bridge=true"}, true},
		{"by name", []string{".TcpServers=localhost:PORT"}, true},
		{"DNS", []string{".TcpServers=", ".DnsPeers=localhost:PORT"}, false},
		{"secret", []string{secured}, false},
		{"secret, by name", []string{secured, ".TcpServers=localhost:PORT"}, false},
		{"secret, Java allowed", []string{secured, ".AllowUnauthenticatedJCS=true"}, true},
		{"secret, Java allowed, by name", []string{secured, ".AllowUnauthenticatedJCS=true", ".TcpServers=localhost:PORT"}, true},
		{"secret, Java allowed here", []string{secured, ".AllowUnauthenticatedJCS=true", ".AllowJCSFrom=127.0.0.0/8", ".TcpServers=localhost:PORT"}, true},
		{"secret, Java allowed elsewhere", []string{secured, ".AllowUnauthenticatedJCS=true", ".AllowJCSFrom=10.1.2.0/24"}, false},
		{"secret, Java allowed elsewhere, DNS", []string{secured, ".AllowUnauthenticatedJCS=true", ".AllowJCSFrom=10.1.2.0/24", ".TcpServers=", ".DnsPeers=localhost:PORT"}, false},
	}
	each(t, func(t *testing.T, g generation) {
		at := lab.Port(t)
		first := start(t, node{g: g, port: at, more: []string{".UdpDiscoveryEnabled=false"}})
		third := start(t, node{g: g, port: lab.Port(t), peers: []int{at}})
		reaches(t, "Java to Java", 0, javaPuts(third), javaHas(first))
		before := memory(first)
		nodes := map[string]*lateral.Node{} // start all nodes first, so that their waits overlap
		for _, file := range generations {
			for _, k := range kinds {
				n := node{g: file, port: lab.Port(t), peers: []int{at}}
				for _, m := range k.more {
					n.more = append(n.more, strings.ReplaceAll(m, "PORT", strconv.Itoa(at)))
				}
				nodes[file.name+k.name] = open(t, n)
			}
		}
		heard := 0
		for _, file := range generations {
			for _, k := range kinds {
				if t.Failed() {
					return // each remaining subtest would wait for its timeout
				}
				t.Run("Lateral of "+file.name+", "+k.name, func(t *testing.T) {
					l := nodes[file.name+k.name]
					known := file.profile != "jcs3" || g.profile == "jcs3" // otherwise Lateral sends the wrong class names
					awaitClassified(t, l, k.spoken, known)
					if k.spoken && known {
						heard++
						reaches(t, "Lateral to Java", heard, lateralPuts(t, l), javaHas(first))
					}
				})
			}
		}
		if t.Failed() {
			return
		}
		reaches(t, "Java to Java, afterwards", 100, javaPuts(third), javaHas(first))
		if after := memory(first); after > before+16<<20 {
			t.Errorf("the Java node holds %d MiB more than before", (after-before)>>20)
		}
	})
}

// awaitClassified waits until Lateral has classified its Java peer as expected: linked, not allowed, or of another generation.
func awaitClassified(t *testing.T, l *lateral.Node, spoken, known bool) {
	t.Helper()
	eventually(t, fmt.Sprintf("the Java node is recognized; spoken to: %v, its generation known: %v", spoken, known), func() bool {
		st := l.Status().Endpoints[0]
		for _, k := range st.Links {
			if k.Direction == "out" && strings.HasPrefix(k.Protocol, "jcs") {
				return spoken && known
			}
		}
		for _, why := range st.JavaDown {
			if strings.Contains(why, "does not accept messages of JCS 3") {
				return spoken && !known
			}
		}
		for _, row := range st.Matrix {
			for _, why := range row.Down {
				if strings.Contains(why, "a Java node listens there, or") {
					return !spoken
				}
			}
		}
		return false
	})
}

// memory returns the JVM's heap usage in bytes.
func memory(j *jvm) int64 {
	j.t.Helper()
	n, err := strconv.ParseInt(j.ask("memory"), 10, 64)
	if err != nil {
		j.t.Fatal(err)
	}
	return n
}

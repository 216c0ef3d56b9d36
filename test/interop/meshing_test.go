// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package interop

import (
	"fmt"
	"testing"
	"time"
)

// TestMeshing measures how long two nodes take to discover each other and replicate in both directions, for each start
// order of Java and Lateral nodes. It runs only with -rounds, because two Java nodes need half a minute. JCS 2.2.1 is
// omitted, because its discovery does not work.
func TestMeshing(t *testing.T) {
	if *rounds == 0 {
		t.Skip("a measurement, run with -rounds: a round takes a minute")
	}
	if !inside(t) {
		return
	}
	port, group := 22001, 6780
	for round := range *rounds {
		for _, g := range []generation{generations[0], generations[2]} {
			for _, pair := range []string{"Java, then Java", "Java, then Lateral", "Lateral, then Java"} {
				port, group = port+2, group+1 // isolate this pair from earlier nodes
				meshed(t, g, pair, group, port, round)
			}
		}
	}
}

func meshed(t *testing.T, g generation, pair string, group, port, round int) {
	t.Helper()
	var put [2]func(string)
	var has [2]func(string) bool
	java := func(i int) {
		j := start(t, discovering(g, group, port+i))
		put[i], has[i] = javaPuts(j), javaHas(j)
	}
	lateral := func(i int) {
		l := openAt(t, discovering(g, group, port+i))
		put[i], has[i] = lateralPuts(t, l), lateralHas(t, l)
	}
	first, second := java, java
	switch pair {
	case "Java, then Lateral":
		second = lateral
	case "Lateral, then Java":
		first = lateral
	}
	first(0)
	time.Sleep(3 * time.Second) // let the first node finish its startup announcements
	second(1)
	began := time.Now() // excludes the JVM's startup time
	var took [2]time.Duration
	for i := 0; took[0] == 0 || took[1] == 0; i++ {
		if time.Since(began) > time.Minute {
			break
		}
		key := fmt.Sprint("mesh", i)
		for from := range 2 {
			if took[from] == 0 {
				put[from](fmt.Sprint(key, ".", from))
			}
		}
		time.Sleep(5 * time.Millisecond)
		for from := range 2 {
			if took[from] == 0 && has[1-from](fmt.Sprint(key, ".", from)) {
				took[from] = time.Since(began)
			}
		}
	}
	t.Logf("JCS %-6s %-20s round %d: first to second after %8s, second to first after %8s", g.name, pair, round+1, orNever(took[0]), orNever(took[1]))
}

func orNever(d time.Duration) string {
	if d == 0 {
		return "never"
	}
	return d.Round(time.Millisecond).String()
}

// SPDX-License-Identifier: Apache-2.0

//go:build linux

package capacity

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

var (
	mib    = flag.Int("mib", 128, "maxmemory")
	binary = flag.String("program", "", "the path of lateral, in place of a new build")
)

// A system is two processes, and a client of the primary.
type system struct {
	*respconn.Conn
	pids []int
}

func startLateral(t *testing.T) (system, *process.Cluster) {
	var invitation string
	c := process.Start(t, process.Options{Program: *binary, Setup: func(h *process.Host) {
		h.Flags = append(h.Flags, "--maxmemory", fmt.Sprint(*mib, "mb"))
		if invitation == "" {
			invitation = h.Invite()
		} else {
			h.Type(invitation)
		}
	}})
	s := system{c.AwaitPrimary().Client(), []int{c.Hosts[0].Proc.PID, c.Hosts[1].Proc.PID}}
	s.SetDeadline(time.Now().Add(time.Hour))
	return s, c
}

func startValkey(t *testing.T) system {
	flags := []string{"--maxmemory", fmt.Sprint(*mib, "mb"), "--maxmemory-policy", "volatile-lru", "--appendonly", "yes",
		"--repl-diskless-sync-delay", "0"}
	primary := redistest.Valkey9.Start(t, flags...)
	replica := redistest.Valkey9.Start(t, append(flags, "--replicaof", "127.0.0.1", strconv.Itoa(primary.Port))...)
	s := system{respconn.Dial(t, primary.Addr()), []int{primary.PID(), replica.PID()}}
	s.SetDeadline(time.Now().Add(time.Hour))
	s.Until("#1", "WAIT", "1", "1000")
	return s
}

func (s system) proc(pid int, file string) string {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		s.T.Fatal(err)
	}
	return string(text)
}

func field(text, name string) (n float64) {
	_, rest, _ := strings.Cut(text, "\n"+name+":")
	fmt.Sscan(rest, &n)
	return n
}

// memory returns a line of the larger process's status, in MiB.
func (s system) memory(name string) (most float64) {
	for _, pid := range s.pids {
		most = max(most, field(s.proc(pid, "status"), name)/1024)
	}
	return most
}

func (s system) cpu() (sum time.Duration) {
	for _, pid := range s.pids {
		for _, word := range strings.Fields(s.proc(pid, "stat"))[13:15] {
			ticks, _ := strconv.Atoi(word)
			sum += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return sum
}

const batch = 200

// pipe sends a batch of numbered requests, and counts those that are refused for memory.
func (s system) pipe(from int, request func(i int) []string) (refused int) {
	var out []byte
	for i := range batch {
		words := request(from + i)
		out = fmt.Appendf(out, "*%d\r\n", len(words))
		for _, word := range words {
			out = fmt.Appendf(out, "$%d\r\n%s\r\n", len(word), word)
		}
	}
	if _, err := s.Write(out); err != nil {
		s.T.Fatal(err)
	}
	for range batch {
		if reply := s.Receive(); strings.HasPrefix(reply, "-OOM") {
			refused++
		} else if strings.HasPrefix(reply, "-") {
			s.T.Fatal(reply)
		}
	}
	return refused
}

// fill counts the requests up to the first refusal.
func (s system) fill(from int, request func(i int) []string) (n int) {
	for refused := 0; refused == 0; n += batch - refused {
		if n > *mib<<20/16 {
			s.T.Fatal("the limit refuses nothing")
		}
		refused = s.pipe(from+n, request)
	}
	return n
}

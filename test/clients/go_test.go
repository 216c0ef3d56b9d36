// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"lateral/internal/testutil/lab"
)

// programs holds the binaries built from the module test/clients/go.
var programs struct {
	once
	dir string
}

// needGo builds the Go client programs once per run.
func needGo(t *testing.T) (dir string) {
	t.Helper()
	lab.Long(t)
	for _, f := range []string{"go/go.mod", "go/go.sum"} {
		source(t, f)
	}
	programs.do(t, func() error {
		programs.dir = filepath.Join(filepath.Dir(binary), "go")
		args := []string{"build", "-C", "go", "-ldflags=-s -w", "-o", programs.dir + "/"}
		if *newest {
			args = append(args, "-mod=mod", "-modfile", manifest(t, "go/go.mod"))
		}
		if out, err := exec.Command("go", append(args, "./...")...).CombinedOutput(); err != nil {
			return fmt.Errorf("go build in test/clients/go: %w\n%s", err, out)
		}
		return nil
	})
	return programs.dir
}

// go-redis must work across two hosts in RESP2 and RESP3, with strings, hashes, transactions, Pub/Sub and
// locks.
func TestGoRedis(t *testing.T) {
	t.Parallel()
	bin := filepath.Join(needGo(t), "goredis")
	s := newSite(t)
	if out := s.output(s.a.Command(bin, "127.0.0.1:6379", socket(s.b))); out != "RESP2 done\nRESP3 done\n" {
		t.Errorf("goredis: %s", out)
	}
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"lateral"
	"lateral/internal/app/web"
	"lateral/internal/testutil/lab"
)

// clockOff is the environment variable that makes the test binary run as a service with the given wall
// clock offset. Linux has no per-process wall clock. SIGUSR1 negates the offset.
const clockOff = lab.Child

// startShifted starts a service whose wall clock is offset by off.
func (f *faults) startShifted(h *lab.Host, off time.Duration) (*lab.Proc, error) {
	cmd := exec.Command(os.Args[0], faultService, f.runtimeDir(h), f.config(h))
	cmd.Env = append(os.Environ(), clockOff+"="+off.String(), lab.AllowUnauthenticated)
	return h.StartCmd(cmd)
}

// shifted is the main function of a service with a clock offset. It runs until it is killed.
func shifted() int {
	if err := serveShifted(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	return 1
}

func serveShifted(service, dir, file string) error {
	d, err := time.ParseDuration(os.Getenv(clockOff))
	if err != nil {
		return err
	}
	var off atomic.Int64
	off.Store(int64(d))
	turn := make(chan os.Signal, 1)
	signal.Notify(turn, syscall.SIGUSR1)
	go func() {
		for range turn {
			off.Store(-off.Load())
		}
	}()
	ln, err := web.Listen(dir, service)
	if err != nil {
		return err
	}
	n, err := lateral.Open(context.Background(), lateral.Config{Service: service, Files: []string{file},
		Now: func() time.Time { return time.Now().Add(time.Duration(off.Load())) }})
	if err != nil {
		return err
	}
	return (&web.Front{Do: n.Do, Status: n.Status, Attributes: n.Attributes, Verify: n.Verify, Explain: n.Explain}).Serve(context.Background(), ln, slog.Default())
}

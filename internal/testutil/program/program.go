// SPDX-License-Identifier: Apache-2.0

// Package program provides a lateral executable for tests. Main lets the test binary itself act as
// lateral, and Build compiles a separate binary when a test first needs it.
package program

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"lateral/internal/testutil/lab"
)

// ClockFile is the name of an environment variable that holds the path of a file. The file contains
// a duration, such as 2s, that is added to the service's clock, and changes to it apply at once. If
// the file does not exist when the service starts, the service uses the real clock.
const ClockFile = lab.Child

// Main implements TestMain for tests that run programs. When the test binary is invoked as
// "lateral", it calls run, the program's main function. When it is invoked as "hold", it occupies a
// port, as in "hold tcp4 :57462".
func Main(m *testing.M, run func(now func() time.Time) int) {
	disableRaceExitDelay()
	testscript.Main(m, map[string]func(){
		"lateral": func() { os.Exit(run(Clock())) },
		"hold":    hold,
	})
}

func disableRaceExitDelay() {
	if os.Getenv("GORACE") == "" {
		// Otherwise every program built with the race detector sleeps for a second before it exits.
		os.Setenv("GORACE", "atexit_sleep_ms=0")
	}
}

// Clock returns a clock with the offset from ClockFile. If there is no such file, it returns nil,
// which selects the real clock.
func Clock() func() time.Time {
	name := os.Getenv(ClockFile)
	if _, err := os.Stat(name); name == "" || err != nil {
		return nil
	}
	return func() time.Time { return time.Now().Add(readClockOffset(name)) }
}

func readClockOffset(name string) time.Duration {
	b, err := os.ReadFile(name)
	if err != nil {
		return 0 // the test is replacing the file
	}
	d, err := time.ParseDuration(strings.TrimSpace(string(b)))
	if err != nil && len(b) > 0 {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	return d
}

// hold listens on a port, without sharing it, until SIGTERM.
func hold() {
	fd, err := listen(os.Args[1], os.Args[2])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer fd.Close()
	fmt.Println("held")
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGTERM)
	<-c
}

func listen(network, addr string) (io.Closer, error) {
	if strings.HasPrefix(network, "tcp") {
		return net.Listen(network, addr)
	}
	return net.ListenPacket(network, addr)
}

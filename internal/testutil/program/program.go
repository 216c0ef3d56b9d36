// SPDX-License-Identifier: Apache-2.0

// Package program gives tests a lateral to start: the test binary itself (Main), or one that is
// built when a test first needs it (Build).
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

// ClockFile is the environment variable that names a file with the offset of the
// clock of a service, such as 2s. The clock is right if there is no such file
// when the service starts; later changes of the offset apply at once.
const ClockFile = lab.Child

// Main is the TestMain of tests that run programs. Under the name lateral the
// test binary is the program, whose main function is run; under the name hold it
// occupies a port: hold tcp4 :57462.
func Main(m *testing.M, run func(now func() time.Time) int) {
	disableRaceExitDelay()
	testscript.Main(m, map[string]func(){
		"lateral": func() { os.Exit(run(Clock())) },
		"hold":    hold,
	})
}

func disableRaceExitDelay() {
	if os.Getenv("GORACE") == "" {
		os.Setenv("GORACE", "atexit_sleep_ms=0") // else programs take a second to end under the race detector
	}
}

// Clock is the clock that ClockFile asks for; nil is that of the machine.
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
		return 0 // it is being written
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

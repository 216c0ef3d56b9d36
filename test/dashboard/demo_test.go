// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package dashboard

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/transfer/respclient"
)

// A terminal gives a test the standard input and the output lines of a running lateral command.
type terminal struct {
	t     *testing.T
	in    io.WriteCloser
	lines chan string
}

// startCommand starts lateral. At the end of the test, the process must exit with status 0 on SIGTERM.
func startCommand(t *testing.T, args ...string) *terminal {
	cmd := exec.Command("lateral", args...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, printed := io.Pipe()
	cmd.Stdout = printed
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	c := &terminal{t, in, make(chan string, 1000)}
	go func() {
		for scanner := bufio.NewScanner(out); scanner.Scan(); {
			c.lines <- scanner.Text()
		}
	}()
	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Errorf("lateral %s: %v", args[0], err)
		}
		printed.Close()
	})
	return c
}

// expect skips lines until one matches, and returns the submatches.
func (c *terminal) expect(pattern string) []string {
	c.t.Helper()
	for late := time.After(maxWait); ; {
		select {
		case line := <-c.lines:
			c.t.Log(line)
			if m := regexp.MustCompile(pattern).FindStringSubmatch(line); m != nil {
				return m[1:]
			}
		case <-late:
			c.t.Fatalf("no line matches %s", pattern)
		}
	}
}

// answers repeats a Redis request until the reply equals want.
func answers(t *testing.T, port, want string, request ...string) {
	t.Helper()
	lab.Eventually(t, maxWait, func() error {
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		if err != nil {
			return err
		}
		defer conn.Close()
		reply, err := respclient.New(conn, maxWait).Do(request...)
		if err != nil || reply.Text != want {
			return fmt.Errorf("%v on %s: %+v, %v", request, port, reply, err)
		}
		return nil
	})
}

// TestLiveDemo follows the instructions that lateral demo prints, and runs lateral dashboard against one of the demo's hosts.
func TestLiveDemo(t *testing.T) {
	b := chromium(t)
	const usual = "26479"                                                // below the ephemeral range, so no outgoing connection takes a killed node's port
	if redis, err := net.Listen("tcp", "127.0.0.1:"+usual); err == nil { // occupy the port, unless another process already does
		defer redis.Close()
	}
	demo := startCommand(t, "demo", "--port", usual)
	first, second := demo.expect(`redis-cli -p (\d+) SET greeting`)[0], demo.expect(`redis-cli -p (\d+) GET greeting`)[0]
	dir, url := demo.expect(`lateral mesh --runtime-dir (.*)`)[0], demo.expect(`^Dashboard: (.*)`)[0]
	demo.expect(`^Press Enter to kill host oxgw02`)
	if first == usual || second == first {
		t.Fatalf("the demo chose ports %s and %s, want two different ports that avoid the occupied %s", first, second, usual)
	}
	answers(t, first, "OK", "SET", "greeting", "hello")
	answers(t, second, "hello", "GET", "greeting")

	p := b.tab()
	p.open(url, 1280, 690, false, false)
	p.wait(tile("mesh", "All links up") + "&&" + tile("loss", "No problem") + "&&" + tile("agreement", "In sync"))
	p.wait(shows("#load", `reads [1-9]\S*/s writes [1-9]`) + `&& document.querySelector("#notes").className === "quiet"`)
	p.run(`location.hash = "#regions"`)
	p.wait(shows("#regions-count", `^\d of \d\d regions`))

	fmt.Fprintln(demo.in)
	demo.expect(`down: oxgw02/groupware, oxgw02/admindaemon; 2 of 4 nodes run`)
	p.wait(verdictText + `.includes("Mesh incomplete")`)
	answers(t, first, "OK", "SET", "meanwhile", "yes")
	fmt.Fprintln(demo.in)
	demo.expect(`back after .*: 7 of 7 links, 4 nodes`)
	answers(t, second, "yes", "GET", "meanwhile")

	pid, _ := strconv.Atoi(demo.expect(`kill -9 (\d+)`)[0])
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	demo.expect(`down: oxgw02/groupware; 3 of 4 nodes run`)
	fmt.Fprintln(demo.in)
	demo.expect(`back after .*: 7 of 7 links, 4 nodes`)
	relayed(t, b, dir)
}

// The dashboard of a standalone node shows no warning, and explains how to add a host.
func TestStandaloneDashboard(t *testing.T) {
	p := chromium(t).tab()
	dir, err := os.MkdirTemp("", "ls")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	file := filepath.Join(dir, "cache.ccf")
	text := "jcs.region.R=LTCP\njcs.region.R.cacheattributes.Mode=ordered\njcs.auxiliary.LTCP.attributes.Standalone=true\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	startCommand(t, "run", "--service", "one", "--config", file, "--runtime-dir", dir, "--dir", dir, "--log-level", "error")
	if out, err := exec.Command("lateral", "mesh", "--wait", "60s", "--runtime-dir", dir).CombinedOutput(); err != nil {
		t.Fatalf("lateral mesh: %v: %s", err, out)
	}
	p.open(startCommand(t, "dashboard", "--port", "0", "--runtime-dir", dir).expect(`(http:\S+)`)[0], 1280, 900, false, false)
	p.wait(tile("mesh", "✓ Standalone") + "&&" + tile("agreement", "✓") + "&&" + verdictText + `.includes("lateral invite")`)
	p.wait(`document.querySelector("#notes").hidden`)
	p.run(`location.hash = "#mesh"`)
	p.wait(shows("#mesh", `This host is standalone`) + `&& !document.querySelector("#grids table")`)
	p.do("Page.navigate", object{"url": "about:blank"})
}

// relayed checks that the URLs from lateral dashboard sign in automatically, and that their token is
// removed from the address bar.
func relayed(t *testing.T, b *browser, dir string) {
	const address = `(http://127\.0\.0\.1:\d+/)(#token=\w+)`
	reads := startCommand(t, "ui", "--port", "0", "--service", "groupware", "--runtime-dir", dir).expect(address)
	p := b.tab()
	p.open(reads[0], 1280, 900, false, false)
	p.wait(`document.querySelector("#token").open && document.querySelector("#who").textContent === ""`)
	p.open(reads[0]+reads[1], 1280, 900, false, false)
	p.wait(verdictText + `.includes("7 of 7 links, 4 nodes") && !location.href.includes("token") && document.querySelector("#doctor").hidden`)

	writes := startCommand(t, "dashboard", "--write", "--port", "0", "--service", "groupware", "--runtime-dir", dir).expect(address)
	p.open(writes[0]+writes[1], 1280, 900, false, false)
	p.wait(`location.href === "` + writes[0] + `dashboard/" && !document.querySelector("#doctor").hidden`)
	p.run(`document.querySelector("#doctor button").click()`)
	p.wait(shows("#doctor pre", `failures?`))
	p.do("Page.navigate", object{"url": "about:blank"})
}

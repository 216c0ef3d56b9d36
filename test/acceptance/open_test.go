// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/lab"
)

// A node without a cluster secret warns in its log, mesh status, lateral doctor and the dashboard. Its
// control socket is still private, and oversized hello frames are rejected.
func TestWithoutSecret(t *testing.T) {
	t.Parallel()
	s := newSite(t, lab.Options{Hosts: 2})
	h, evil := s.Hosts[0], s.Hosts[1]
	p := s.run(h, "groupware")
	p.WaitLine("msg=started", lab.MaxWait)
	s.awaitCode(h, "mesh", "open", "57462")
	status, err := s.client(h).Status(t.Context())
	must(t, err)
	open := status.Endpoints[0].Security.Open
	if open == "" {
		t.Fatal("security.open is empty, want a warning")
	}
	p.WaitLine(strconv.Quote(open), lab.MaxWait)
	s.doctor(h, s.files(h, "groupware"), func(out string, _ int) bool {
		return strings.Contains(out, "no cluster secret for LTCP, which listens on TCP port 57462 beyond loopback")
	})
	socket := filepath.Join(s.runtimeDir(h), "groupware.sock")
	if err := shows(t, socket, strings.Trim(strconv.Quote(open), `"`)); err != nil {
		t.Errorf("dashboard: %v", err)
	}
	if st, err := os.Stat(socket); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("socket mode = %v, %v, want 0600", st.Mode(), err)
	}
	for name, said := range map[string][]byte{
		"a hello of 4 GB":          append([]byte("LTR1\x01"), 0xff, 0xff, 0xff, 0xff),
		"a hello of 256 KiB and 1": append([]byte("LTR1\x01"), 0, 4, 0, 1),
	} {
		var c net.Conn
		var err error
		if evil.Do(func() { c, err = net.Dial("tcp", h.Addr.String()+":57462") }); err != nil {
			t.Fatal(err)
		}
		c.Write(said)
		if _, err := ends(c); err != nil {
			t.Errorf("the connection was not closed after %s: %v", name, err)
		}
	}
	p.WaitLine("a hello frame declares", lab.MaxWait)
}

// shows reads the dashboard's event stream from socket until a line contains text.
func shows(t *testing.T, socket, text string) error {
	c := &http.Client{Timeout: lab.MaxWait, Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", socket)
	}}}
	res, err := c.Get("http://localhost/dashboard/events")
	if err != nil {
		return err
	}
	defer res.Body.Close()
	r := bufio.NewReader(res.Body)
	for {
		line, err := r.ReadString('\n')
		if strings.Contains(line, text) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%w before it shows %q", err, text)
		}
	}
}

// With a cluster secret, Java nodes are rejected unless explicitly allowed, because they cannot
// authenticate. Allowing them is logged at start.
func TestJavaUnderSecret(t *testing.T) {
	t.Parallel()
	for _, allowed := range []bool{false, true} {
		s := newSite(t, lab.Options{Hosts: 2})
		lines := []string{strings.TrimSpace(secretLine)}
		if allowed {
			lines = append(lines, "AllowUnauthenticatedJCS=true", "AllowJCSFrom=127.0.0.1")
		}
		s.edit = func(_, text string) string { return text + perAuxiliary(text, lines...) }
		h := s.Hosts[0]
		s.give(h, secret.New())
		p := s.run(h, "groupware")
		p.WaitLine("msg=started", lab.MaxWait)
		if allowed {
			p.WaitLine("(AllowUnauthenticatedJCS)", lab.MaxWait)
		}
		for from, may := range map[*lab.Host]bool{s.Hosts[1]: false, h: allowed} {
			to := "127.0.0.1:57462"
			if from != h {
				to = h.Addr.String() + ":57462"
			}
			var c net.Conn
			var err error
			if from.Do(func() { c, err = net.Dial("tcp", to) }); err != nil {
				t.Fatal(err)
			}
			c.Write([]byte{0xac, 0xed, 0, 5})
			wait := lab.MaxWait
			if may {
				wait = 3 * time.Second // an accepted connection stays open beyond OpenTimeOut
			}
			c.SetReadDeadline(time.Now().Add(wait))
			_, err = io.Copy(io.Discard, c)
			if spoken := os.IsTimeout(err); spoken != may {
				t.Errorf("allowed %v: a Java node on %s is spoken to: %v (%v)", allowed, from.Name, spoken, err)
			}
			c.Close()
		}
		if allowed {
			s.awaitCode(h, "mesh", "strangers", s.Hosts[1].Addr.String(), "AllowJCSFrom")
		}
	}
}

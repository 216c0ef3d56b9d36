// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/oneserver"
)

// Job workers and subscribers use a separate ACL user, because they cannot follow changes of the default user's password.
const (
	jobsUser     = "jobs"
	jobsPassword = "password-of-the-jobs"
)

func needApplications(t *testing.T) {
	for _, file := range []string{"/usr/bin/php", "/usr/bin/sidekiq", "/usr/bin/node", "/usr/bin/redis-server", lab.Tool(t, "queues/node/node_modules/bullmq")} {
		if _, err := os.Stat(file); err != nil {
			lab.Missing(t, "needs "+file+", which .ci/run install provides")
		}
	}
}

// A program is a running script from testdata. It answers each input line with "done RESULT" or
// "failed ERROR", and may print events in between. It shares only the network with its host, so it
// survives a simulated power failure.
type program struct {
	input   io.Writer
	answers chan string
}

// startProgram runs a script until the clients of its host are stopped.
func (c *client) startProgram(interpreter, script string, event func(kind, text string)) *program {
	group := c.host.clients
	cmd := c.host.Command(interpreter, filepath.Join(lab.Root(c.t), "test/soak/testdata", script), jobsUser, jobsPassword)
	cmd.Env = append(os.Environ(), "NODE_PATH="+lab.Tool(c.t, "queues/node/node_modules"))
	log, err := os.OpenFile(filepath.Join(c.t.ArtifactDir(), c.host.Name+"-"+script+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		c.t.Fatal(err)
	}
	defer log.Close()
	cmd.Stderr = log
	input, errIn := cmd.StdinPipe()
	output, errOut := cmd.StdoutPipe()
	if err := errors.Join(errIn, errOut, cmd.Start()); err != nil {
		c.t.Fatal(err)
	}
	context.AfterFunc(group.ctx, func() { cmd.Process.Kill() })
	p := &program{input: input, answers: make(chan string, 1)}
	group.running.Go(func() {
		p.read(output, event)
		err := cmd.Wait()
		if group.ctx.Err() == nil {
			c.fail(fmt.Errorf("the program exited: %v", err))
		}
	})
	return p
}

func (p *program) read(output io.Reader, event func(kind, text string)) {
	defer close(p.answers)
	for lines := bufio.NewScanner(output); lines.Scan(); {
		kind, text, _ := strings.Cut(lines.Text(), " ")
		if kind == "done" || kind == "failed" {
			p.answers <- lines.Text()
		} else {
			event(kind, text)
		}
	}
}

func (p *program) ask(words ...any) (result string, err error) {
	if _, err := fmt.Fprintln(p.input, words...); err != nil {
		return "", err
	}
	answer, running := <-p.answers
	kind, text, _ := strings.Cut(answer, " ")
	switch {
	case !running:
		return "", io.EOF
	case kind == "failed":
		return "", refusal(text)
	}
	return text, nil
}

// outage matches how the libraries report a lost connection or LOADING. The session handler of PHP hides the cause.
var outage = regexp.MustCompile(`LOADING|Redis::(CannotConnect|Connection)Error|Connection is closed|ECONNRESET|EPIPE|max retries per request|^session: `)

// refusal converts an error message to an error. Anything but an outage counts as a wrong answer.
func refusal(text string) error {
	if outage.MatchString(text) {
		return errors.New(text)
	}
	return oneserver.Wrong("%s", text)
}

// A sessionPool holds the PHP sessions without a request in flight. Any host may serve a session's next request, as behind a load balancer.
type sessionPool struct {
	requests atomic.Int64

	mu   sync.Mutex
	idle []session
}

type session struct {
	id    string
	count int
}

const idleSessions = 10

// take returns the session that has been idle longest, or a new session if fewer than idleSessions are idle.
func (p *sessionPool) take(newID int64) session {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) < idleSessions {
		return session{id: fmt.Sprint("user", newID)}
	}
	first := p.idle[0]
	p.idle = p.idle[1:]
	return first
}

func (p *sessionPool) put(s session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, s)
}

// runSessions has PHP count the requests of each user. A session whose request fails is discarded,
// because its write may still take effect. Throwaway sessions then probe the host until it recovers,
// so that the other sessions can be checked after the fault.
func (c *client) runSessions(pause time.Duration) {
	php := c.startProgram("/usr/bin/php", "sessions.php", func(kind, text string) { c.fail(fmt.Errorf("it prints %s %s", kind, text)) })
	works := false
	c.repeat(pause, func() error {
		user := session{id: fmt.Sprint("probe", c.serial.Add(1))}
		if works {
			user = c.sessions.take(c.serial.Add(1))
		}
		found, err := php.ask(user.id, c.password())
		if err == nil && found != strconv.Itoa(user.count) {
			err = oneserver.Wrong("the session %s has counted %s requests, want %d", user.id, found, user.count)
		}
		if err == nil && works {
			c.sessions.requests.Add(1)
			c.sessions.put(session{user.id, user.count + 1})
		}
		works = err == nil
		return err
	}, func() {})
}

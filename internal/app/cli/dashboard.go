// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/ops/inspect"
)

type dashboardCmd struct {
	Port    *uint16 `placeholder:"N" help:"Port on 127.0.0.1; 0 picks any free port. Default: 7480, or a free port if 7480 is taken."`
	Write   bool    `help:"Allow actions: removing keys, flushing and verifying databases, and running the doctor."`
	Service string  `placeholder:"NAME" help:"The service to show, if this host has several."`
	inspect.Locator
}

func (*dashboardCmd) Help() string {
	return `Serves this host's dashboard on a loopback port, and prints its address. The
address contains a random token, so other users and web pages cannot open it.
The token is valid until you stop the command with Ctrl-C. lateral ui is an
alias. For a system service, run the command with sudo.

To see a remote host in your own browser, run the command there behind a tunnel:
ssh -t -L 7480:127.0.0.1:7480 HOST sudo lateral dashboard --port 7480

Examples:

  lateral dashboard
  lateral dashboard --service groupware --write`
}

// dashboardPort is the default port. A fixed port lets the user open an ssh tunnel before running
// the command.
const dashboardPort = 7480

func (c *dashboardCmd) Run(ctx context.Context, s *console.Streams) error {
	running, err := c.Services(c.Service)
	if err != nil {
		return err
	}
	ln, err := c.listen()
	if err != nil {
		return err
	}
	// Prefer the service with the default name, and fall back to the first service.
	shown := max(slices.IndexFunc(running, func(c *web.Client) bool { return c.Service == "lateral" }), 0)
	relay := web.Relay{Dir: c.Dir(), Service: running[shown].Service, Token: rand.Text(), Writes: c.Write}
	c.printAddress(s.Out, relay, ln.Addr().(*net.TCPAddr).Port, slices.Delete(running, shown, shown+1))
	server := &http.Server{Handler: relay.Handler(slog.New(slog.DiscardHandler)), ReadHeaderTimeout: 5 * time.Second,
		IdleTimeout: time.Minute, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	if err := server.Serve(ln); ctx.Err() == nil {
		return err
	}
	return nil
}

func (c *dashboardCmd) listen() (net.Listener, error) {
	listen := func(port uint16) (net.Listener, error) { return net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)) }
	if c.Port == nil {
		if ln, err := listen(dashboardPort); err == nil {
			return ln, nil
		}
		return listen(0)
	}
	ln, err := listen(*c.Port)
	if err != nil {
		return nil, &console.Problem{Saw: err.Error(), Do: "choose another --port, or 0 for any free port", Err: err}
	}
	return ln, nil
}

func (c *dashboardCmd) printAddress(s *console.Screen, relay web.Relay, port int, others []*web.Client) {
	rights := "read-only (--write allows actions)"
	if relay.Writes {
		rights = "with actions"
	}
	s.Printf("Dashboard of %s, %s, until Ctrl-C:\n\n", relay.Service, rights)
	s.Printf("  %s\n\n", s.Paint(console.Bold, fmt.Sprintf("http://127.0.0.1:%d/#token=%s", port, relay.Token)))
	if len(others) > 0 {
		s.Printf("To see the keys and clients of another service on this host, add --service: %s\n", inspect.Names(others))
	}
	host, _ := os.Hostname() // only used in an example command
	s.Printf("From another machine, first run: ssh -N -L %[1]d:127.0.0.1:%[1]d %[2]s\n", port, cmp.Or(host, "HOST"))
}

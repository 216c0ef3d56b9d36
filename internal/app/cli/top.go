// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"context"
	"io"
	"os"
	"time"

	"golang.org/x/term"

	"lateral/internal/app/console"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
	"lateral/web"
)

type topCmd struct {
	Sort     string        `enum:"region,elements,bytes,gets,hits,puts,removes,evicted,received,stale" default:"gets" placeholder:"COLUMN" help:"Sort regions by region, elements, bytes, gets, hits, puts, removes, evicted, received or stale."`
	Interval time.Duration `default:"2s" placeholder:"DUR" help:"Time between updates."`
	N        int           `short:"n" placeholder:"N" help:"Print N reports and exit. Without a terminal the default is 1."`
	Service  string        `placeholder:"NAME" help:"This node only; default all of this host."`
	inspect.Locator

	overview *clusterOverview
}

func (*topCmd) Help() string {
	return `Shows the dashboard's overview of the cluster (mesh, agreement, loss and speed,
each with its last hour), then the regions and links of the local nodes, and
conflicting keys of observed Java nodes (ListenOnly). Keys: r e b g h p d v c s
sort by a column, q quits. A narrow window has fewer columns. With -n, or if the
output is not a terminal, it prints one report per interval.

Examples:

  lateral top
  lateral top --sort bytes
  lateral top -n 5 --interval 10s >> top.log`
}

// minTopInterval bounds the load that top causes.
const minTopInterval = 50 * time.Millisecond

// topView shows the status of services repeatedly.
type topView struct {
	sortColumn  topColumn // rows are sorted by it
	fetchSample func(context.Context) (*topSample, error)
	n           int // number of texts that plain prints

	out  *console.Screen
	size func() (width, height int) // of the terminal
	tick <-chan time.Time
	keys <-chan byte // nil if there are none
}

func (c *topCmd) Run(ctx context.Context, s *console.Streams) error {
	tick := time.NewTicker(max(c.Interval, minTopInterval))
	defer tick.Stop()
	t := &topView{sortColumn: columnOf(c.Sort), fetchSample: c.fetchSample, n: c.N, out: s.Out, tick: tick.C}
	f, file := s.Out.Writer.(*os.File)
	if c.N > 0 || !s.Out.Terminal || !file || os.Getenv("TERM") == "dumb" {
		return t.runPlain(ctx)
	}
	t.size = func() (int, int) {
		w, h, err := term.GetSize(int(f.Fd()))
		if err != nil {
			return 80, 24
		}
		return w, h
	}
	keys, restore := rawKeys(s.In)
	defer restore()
	t.keys = keys
	return t.runInteractive(ctx)
}

// fetchSample asks the services once.
func (c *topCmd) fetchSample(ctx context.Context) (*topSample, error) {
	cs, err := c.Services(c.Service)
	if err != nil {
		return nil, err
	}
	l := &topSample{}
	var best *web.Client // the service that reaches the most members
	most := -1
	for _, h := range inspect.Ask(ctx, cs) {
		if h.Err != nil {
			l.unresponsive = append(l.unresponsive, h.Client.Service)
			continue
		}
		l.nodes = append(l.nodes, h.Status)
		if n := linkCount(&h.Status); n > most {
			best, most = h.Client, n
		}
	}
	if best != nil {
		defer best.Close()
		c.overview = c.overview.refreshed(ctx, best)
		l.overview = c.overview
	}
	l.mesh = health.Mesh(l.nodes...)
	return l, nil
}

// runPlain prints a text for each interval.
func (t *topView) runPlain(ctx context.Context) error {
	before, err := t.fetchSample(ctx)
	if err != nil {
		return err
	}
	for i := range max(t.n, 1) {
		select {
		case <-ctx.Done():
			return nil
		case <-t.tick:
		}
		now, err := t.fetchSample(ctx)
		if err != nil {
			return err
		}
		if i > 0 {
			t.out.Printf("\n")
		}
		f := topFrame{sortColumn: t.sortColumn, colours: t.out.Colours}
		t.out.Printf("%s", f.draw(now, before))
		before = now
	}
	return nil
}

// Control sequences of the terminal. A frame is written at once and overwrites the
// last one line by line. Nothing is cleared before, so nothing flickers. The
// alternate screen keeps what was on the terminal before.
const (
	enterAltScreen = "\x1b[?1049h\x1b[?25l" // alternate screen, no cursor
	leaveAltScreen = "\x1b[?25h\x1b[?1049l"
	cursorHome     = "\x1b[H"
	eraseToLineEnd = "\x1b[K"
	eraseBelow     = "\x1b[J"
	newline        = eraseToLineEnd + "\r\n" // the terminal is in raw mode
)

// runInteractive refreshes one screen until the user ends it.
func (t *topView) runInteractive(ctx context.Context) error {
	now, err := t.fetchSample(ctx)
	if err != nil {
		return err
	}
	t.out.Printf("%s", enterAltScreen)
	defer t.out.Printf("%s", leaveAltScreen)
	var before *topSample
	for {
		t.paint(now, before)
		select {
		case <-ctx.Done():
			return nil
		case key, ok := <-t.keys:
			if !ok {
				t.keys = nil
			}
			if key == 'q' || key == ctrlC {
				return nil
			}
			if by, ok := columnForKey(key); ok {
				t.sortColumn = by
			}
		case <-t.tick:
			next, err := t.fetchSample(ctx)
			if err != nil {
				next = &topSample{} // services may start again
			}
			before, now = now, next
		}
	}
}

// ctrlC is read as a key, as the terminal is in raw mode.
const ctrlC = 3

// paint draws a frame over the last one.
func (t *topView) paint(now, before *topSample) {
	width, height := t.size()
	// The last column stays free: eraseToLineEnd would erase a character there.
	f := topFrame{sortColumn: t.sortColumn, colours: t.out.Colours, width: max(width-1, 1), height: height, keys: t.keys != nil}
	text := f.draw(now, before)
	t.out.Printf("%s%s%s", cursorHome, bytes.ReplaceAll(bytes.TrimSuffix(text, []byte("\n")), []byte("\n"), []byte(newline)), eraseToLineEnd+eraseBelow)
}

// rawKeys switches a terminal to raw mode, so that each key is read at once and
// not shown. The goroutine that reads cannot be interrupted: it ends with the
// program.
func rawKeys(in io.Reader) (keys <-chan byte, restore func()) {
	f, ok := in.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return nil, func() {}
	}
	was, err := term.MakeRaw(int(f.Fd()))
	if err != nil {
		return nil, func() {}
	}
	pressed := make(chan byte)
	go func() {
		defer close(pressed)
		for b := make([]byte, 1); ; {
			if _, err := f.Read(b); err != nil {
				return
			}
			pressed <- b[0]
		}
	}()
	return pressed, func() { term.Restore(int(f.Fd()), was) }
}

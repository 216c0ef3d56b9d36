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
	"lateral/internal/app/web"
	"lateral/internal/ops/inspect"
)

type topCmd struct {
	Sort     string        `enum:"region,elements,bytes,gets,hits,puts,removes,evicted,received,stale" default:"gets" placeholder:"COLUMN" help:"Sort the rows by region, elements, bytes, gets, hits, puts, removes, evicted, received or stale; default ${default}."`
	Interval time.Duration `default:"2s" placeholder:"DUR" help:"Time between updates; default ${default}."`
	N        int           `short:"n" placeholder:"N" help:"Print N reports and exit. Without a terminal the default is 1."`
	Service  string        `placeholder:"NAME" help:"Show only this node; default all nodes on this host."`
	inspect.Locator

	overview *clusterOverview
}

func (*topCmd) Help() string {
	return `Shows the cluster's health over the last hour and its request latency, followed by
this host's databases or regions, and its links. An observer (ListenOnly) also lists
the keys on which Java nodes conflict.

Press r, e, b, g, h, p, d, v, c or s to sort by a column, and q to quit. A narrow
window shows fewer columns. With -n, top prints one report per interval. Without -n,
it prints a single report if the output is not a terminal.

Examples:

  lateral top
  lateral top --sort bytes
  lateral top -n 5 --interval 10s >> top.log`
}

// minTopInterval is the shortest refresh interval. It limits the load that lateral top causes.
const minTopInterval = 50 * time.Millisecond

// A topView samples the status of the local services repeatedly, and displays it.
type topView struct {
	sortColumn  topColumn
	fetchSample func(context.Context) (*topSample, error)
	n           int // number of reports that runPlain prints

	out  *console.Screen
	size func() (width, height int) // returns the terminal size
	tick <-chan time.Time
	keys <-chan byte // key presses; nil without a keyboard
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

// fetchSample queries the local services once.
func (c *topCmd) fetchSample(ctx context.Context) (*topSample, error) {
	cs, err := c.Services(c.Service)
	if err != nil {
		return nil, err
	}
	answers := inspect.Ask(ctx, cs)
	l := &topSample{nodes: inspect.Statuses(answers), report: inspect.Merge(answers, 0)}
	l.report.Evaluate(ctx)
	// The cluster overview is requested from the service with the most links.
	var best *web.Client
	most := -1
	for _, a := range answers {
		if n := linkCount(&a.Status); a.Err == nil && n > most {
			best, most = a.Client, n
		}
	}
	if best != nil {
		defer best.Close()
		c.overview = c.overview.refreshed(ctx, best)
		l.overview = c.overview
	}
	return l, nil
}

// runPlain prints one report per interval, without terminal control sequences.
func (t *topView) runPlain(ctx context.Context) error {
	// Rates need two samples, so the first sample is not printed.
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

// Terminal control sequences. Each frame is written at once and overwrites the previous frame line
// by line. The screen is not cleared first, which avoids flicker. The alternate screen preserves
// the terminal's previous content.
const (
	enterAltScreen = "\x1b[?1049h\x1b[?25l" // alternate screen, no cursor
	leaveAltScreen = "\x1b[?25h\x1b[?1049l"
	cursorHome     = "\x1b[H"
	eraseToLineEnd = "\x1b[K"
	eraseBelow     = "\x1b[J"
	newline        = eraseToLineEnd + "\r\n" // the terminal is in raw mode
)

// runInteractive redraws the screen at each interval and key press, until the user quits.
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
				next = &topSample{} // keep running: the services may come back
			}
			before, now = now, next
		}
	}
}

// ctrlC is the byte for Ctrl-C. In raw mode it arrives as a key press and not as a signal.
const ctrlC = 3

// paint draws a frame over the previous frame.
func (t *topView) paint(now, before *topSample) {
	width, height := t.size()
	// Leave the last column empty, because eraseToLineEnd would erase a character there.
	f := topFrame{sortColumn: t.sortColumn, colours: t.out.Colours, width: max(width-1, 1), height: height, keys: t.keys != nil}
	text := f.draw(now, before)
	t.out.Printf("%s%s%s", cursorHome, bytes.ReplaceAll(bytes.TrimSuffix(text, []byte("\n")), []byte("\n"), []byte(newline)), eraseToLineEnd+eraseBelow)
}

// rawKeys switches the terminal to raw mode, so that key presses are delivered immediately and not
// echoed. The returned channel is nil if the input is not a terminal. The reading goroutine cannot
// be interrupted, and runs until the program exits.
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

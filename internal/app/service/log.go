// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/journal"

	"lateral/internal/app/console"
	"lateral/internal/base/textfmt"
)

// inJournal reports whether standard error goes to systemd's journal. The journal treats each line
// as one message, and a prefix such as <3> as its priority.
func inJournal() bool {
	is, err := journal.StderrIsJournalStream()
	return err == nil && is
}

// priority returns the prefix of sd-daemon(3) for a level.
func priority(l slog.Level) string {
	switch {
	case l >= slog.LevelError:
		return "<3>"
	case l >= slog.LevelWarn:
		return "<4>"
	case l >= slog.LevelInfo:
		return "<6>"
	}
	return "<7>"
}

// A priorityHandler writes a priority prefix before each record, so that journalctl -p can filter
// by level. The journal strips the prefix.
type priorityHandler struct {
	slog.Handler
	out *prefixWriter
}

// A prefixWriter writes a prefix before each record. Handlers call Write once
// for a record.
type prefixWriter struct {
	io.Writer
	mu     sync.Mutex // held while a record is written
	prefix string
}

func (p *prefixWriter) Write(b []byte) (int, error) {
	n, err := p.Writer.Write(append([]byte(p.prefix), b...))
	return max(n-len(p.prefix), 0), err
}

func (r priorityHandler) Handle(ctx context.Context, rec slog.Record) error {
	r.out.mu.Lock()
	defer r.out.mu.Unlock()
	r.out.prefix = priority(rec.Level)
	return r.Handler.Handle(ctx, rec)
}

func (r priorityHandler) WithAttrs(a []slog.Attr) slog.Handler {
	return priorityHandler{r.Handler.WithAttrs(a), r.out}
}

func (r priorityHandler) WithGroup(n string) slog.Handler {
	return priorityHandler{r.Handler.WithGroup(n), r.out}
}

// A loggedLevel is a service's log level that logs its own changes.
type loggedLevel struct {
	*slog.LevelVar
	log *slog.Logger
}

// Set changes the level, and logs the change even if the new level would suppress the message.
func (v loggedLevel) Set(l slog.Level) {
	was := v.Level()
	v.LevelVar.Set(l)
	v.log.Log(context.Background(), max(l, slog.LevelInfo), "log level", "was", was, "is", l)
}

// logDropped logs that lines were dropped, regardless of the log level.
func (v *service) logDropped(lines uint64) {
	v.log.Log(context.Background(), max(v.level.Level(), slog.LevelWarn), "log lines dropped: the log was not read", "lines", lines)
}

var errLevel = errors.New("not a log level")

// ParseLevel parses the name of a log level. The first argument says where the name came from, such
// as "--log-level", for the error message.
func ParseLevel(what, word string) (l slog.Level, err error) {
	if l.UnmarshalText([]byte(word)) != nil {
		return l, &console.Problem{Saw: fmt.Sprintf("%s %.40q", what, word), Do: "choose debug, info, warn or error", Err: errLevel}
	}
	return l, nil
}

// Reported is an error that Run has already written to standard error.
type Reported struct{ error }

func (r Reported) Unwrap() error { return r.error }

// logsForHumans reports whether standard error is presumably read by a person. Programs that read
// the log, including systemd's journal, expect nothing but log lines.
func (o *Options) logsForHumans() bool { return o.Log != "json" && !inJournal() }

// Report writes an error to standard error: as formatted text for a person, and otherwise as log
// lines.
func (o *Options) Report(stderr *console.Screen, err error) {
	if o.logsForHumans() {
		stderr.Problem(err)
		return
	}
	log := newLog(o.Log, stderr, slog.LevelError, textfmt.JCS)
	for _, p := range console.Problems(err) {
		log.Error(p.Saw, "why", p.Why, "do", p.Do)
	}
}

// newLog returns the logger of a service. form is "text" or "json".
func newLog(form string, s io.Writer, level slog.Leveler, nouns textfmt.Nouns) *slog.Logger {
	out := &prefixWriter{Writer: s}
	text := &slog.HandlerOptions{Level: level}
	if nouns == textfmt.Redis {
		text.ReplaceAttr = redisField
	}
	var h slog.Handler = slog.NewTextHandler(out, text)
	if form == "json" {
		h = slog.NewJSONHandler(out, &slog.HandlerOptions{Level: level, ReplaceAttr: asText})
	}
	if inJournal() {
		h = priorityHandler{h, out}
	}
	return slog.New(h)
}

// asText makes the JSON log write durations, IDs and addresses as strings, like the text log. Most
// programs that read JSON cannot represent the IDs as numbers.
func asText(_ []string, a slog.Attr) slog.Attr {
	switch v := a.Value.Any().(type) {
	case time.Time, error, json.Marshaler:
	case fmt.Stringer:
		a.Value = slog.StringValue(v.String())
	}
	return a
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/jcs"
	"lateral/internal/ops/inspect"
)

type putCmd struct {
	Region   string        `arg:"" name:"database" help:"Number of a database, or name of a region."`
	Key      string        `arg:"" help:"Key."`
	Value    *string       `arg:"" optional:"" help:"The value; read from standard input if omitted."`
	Group    string        `placeholder:"GROUP" help:"Group of the key."`
	Update   bool          `xor:"how" help:"The value has changed at its source: peers drop their copies."`
	IfAbsent bool          `xor:"how" help:"Only if the key is absent. Exit status 1 if it exists."`
	Local    bool          `help:"Do not send the change to peers. A database of a cluster refuses this."`
	As       string        `placeholder:"TYPE" enum:",string,int,long,short,byte,double,float,boolean,char,date,instant,duration,bytes,list,set,map" default:"" help:"Java type of the value, if not a String: int, long, short, byte, double, float, boolean, char, date or instant (RFC 3339), duration, bytes; list, set or map (JSON)."`
	Acks     string        `placeholder:"K" help:"How many peers must acknowledge the write before the command returns: 0, a number, all, or linked. Default: the region's."`
	MaxLife  time.Duration `placeholder:"DUR" help:"TTL. Default: the region's."`
	MaxIdle  time.Duration `placeholder:"DUR" help:"Expire the key after this time without access. Default: the region's."`
	Tag      []string      `placeholder:"TAG" sep:"none" help:"Tag the value, so that lateral clear --tag can remove it. May be repeated."`
	inspect.Selector
}

func (*putCmd) Help() string {
	return `In an ordered or replicated region every peer receives the value. In an
invalidated region it stays on this node, and --update makes peers drop their
copies.

Standard input is stored byte for byte, including the newline that echo adds:
use printf %s. With --as, white space around numbers, dates and JSON is ignored.
Write -- before a value that begins with a dash.

Examples:

  lateral put Names user:3 anna
  lateral put Names user:3 anna --update
  lateral put Sessions 4c1f --max-life 1h < session.bin
  lateral put Pages /news/7 '<p>' --tag news --tag author:3
  lateral put Sessions 4c1f anna --acks 1
  lateral put Counters logins 42 --as int
  lateral put Roles user:3 '["admin", "mail"]' --as set`
}

func (c *putCmd) Run(ctx context.Context, s *console.Streams) error {
	cmd := cache.Command{Op: cache.Put, Region: c.Region, Key: cache.KeyInGroup(c.Key, c.Group), Origin: origin(c.Local)}
	switch {
	case c.Update:
		cmd.Op = cache.Update
	case c.IfAbsent:
		cmd.Op = cache.PutIfAbsent
	}
	tags, err := cache.JoinTags(c.Tag...)
	if err != nil {
		return &console.Problem{Saw: "--tag: " + err.Error(), Do: "use at most 16 tags of 1 to 255 bytes", Err: err}
	}
	if c.MaxLife > 0 || c.MaxIdle > 0 || tags != "" {
		// A zero duration selects the region's default.
		cmd.Attr = &cache.Attributes{MaxLife: c.MaxLife, MaxIdle: c.MaxIdle, Tags: tags}
	}
	if cmd.Acks, err = parseAcks(c.Acks); err != nil {
		return err
	}
	if cmd.Value.Bytes, err = c.value(s); err != nil {
		return err
	}
	if c.As != "" {
		if cmd.Value, err = javaValue(c.As, cmd.Value.Bytes); err != nil {
			return err
		}
	}
	done, err := inspect.Send(ctx, &c.Selector, cmd, (*web.Client).Change)
	if err != nil {
		return err
	}
	warnAboutJavaNodes(s.Err, &done)
	if c.JSON {
		err = s.Out.JSON(done)
	}
	if err == nil && c.IfAbsent && done.Found {
		return console.No
	}
	return err
}

func parseAcks(text string) (cache.Acks, error) {
	if text == "" {
		return cache.RegionAcks, nil
	}
	return cache.ParseAcks(text)
}

func (c *putCmd) value(s *console.Streams) (string, error) {
	if c.Value != nil {
		return *c.Value, nil
	}
	if s.Interactive() {
		s.Err.Printf("reading the value from the terminal; finish with Ctrl-D\n")
	}
	// Read one byte more than the limit, to detect a value that is too large.
	b, err := io.ReadAll(io.LimitReader(s.In, cache.MaxValue+1))
	if err != nil {
		return "", fmt.Errorf("the value on standard input: %w", err)
	}
	if len(b) > cache.MaxValue {
		return "", &console.Problem{Saw: fmt.Sprintf("the value on standard input has more than %d bytes", cache.MaxValue),
			Why: "the value must fit into one frame", Do: "split it", Err: cache.ErrTooLarge}
	}
	return string(b), nil
}

// javaValue converts text to a serialized Java value of the type kind.
func javaValue(kind, text string) (cache.Value, error) {
	switch kind {
	case "string", "bytes":
	// A char may itself be white space, so only line endings are trimmed.
	case "char":
		if line := strings.TrimRight(text, "\r\n"); line != "" {
			text = line
		}
	default:
		text = textfmt.Trim(string(textfmt.Decode([]byte(text))))
	}
	v, err := jcs.Parse(kind, text)
	if errors.Is(err, jcs.ErrText) {
		err = &console.Problem{Saw: err.Error(), Why: "Java would read something else", Do: "see lateral put --help for the format of each type", Err: err}
	}
	return v, err
}

// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"

	"lateral/internal/collection"
	core "lateral/internal/region"
)

// A series is requests of a pipeline that repeat a command on one collection, as a producer or a
// bulk load sends them. They share an editor, and with it a third of the cost of a write.
type series struct {
	editor   *core.Editor
	declined bool // the last request needs the general path, and has not been answered
}

// runSeries carries out the current request and as many of the following as continue it. It
// returns false if it has done nothing.
func (c *client) runSeries(cmd *command, args [][]byte) bool {
	n := 1
	for n < len(c.pending) && continues(c.pending[n], cmd, args[1]) {
		n++
	}
	if n == 1 || c.silence != speaks || c.track.on {
		return false
	}
	p := c.at(args[1])
	m := c.memory(p.r)
	if m == nil || !m.Writable() || p.r.acks || c.f.waiters.await(p) {
		return false
	}
	editor := m.OpenEditor(c.now, p.name, c.loop != nil)
	if editor == nil {
		return false
	}
	var fingers [collection.WarmAtOnce]collection.Finger
	all, done := editor.Collection(), 0
	warmMembers(all, cmd, c.pending[:n], &fingers)
	for c.series = (series{editor: editor}); done < n && len(c.out.B) < flushAt; done++ {
		all.Point(fingers[done])
		c.sample.begin(m)
		if cmd.run(c, c.pending[done]); c.series.declined {
			break
		}
		c.sample.end(m, true)
	}
	if c.series = (series{}); editor.Close() {
		c.writes(p.r)
		for range done {
			c.more(p.r)
		}
	}
	if done > 0 {
		c.pending = c.pending[done-1:]
		c.tally.commands += int64(done - 1)
	}
	return done > 0
}

func continues(args [][]byte, cmd *command, key []byte) bool {
	return cmd.takes(len(args)) && len(args) <= maxBatch && bytes.Equal(args[1], key) && isWord(args[0], cmd.name)
}

// warmMembers searches one member of each request.
func warmMembers(all *collection.Collection, cmd *command, requests [][][]byte, fingers *[collection.WarmAtOnce]collection.Finger) {
	if !all.Cold() || cmd.name == "SPOP" {
		return
	}
	names := make([]string, len(requests), maxBatch)
	for i, args := range requests {
		switch {
		case cmd.name == "ZPOPMIN":
			names[i] = all.At(i).Name
		case cmd.name == "ZPOPMAX":
			names[i] = all.At(all.Len() - 1 - i).Name
		case all.Kind() == collection.Hash && len(args) > 2:
			names[i] = text(args[2])
		default:
			names[i] = text(args[len(args)-1])
		}
	}
	all.Warm(names, fingers)
}

func (c *client) editInSeries(kind collection.Kind, f func(*collection.Edit) (bad string)) bool {
	// What a pop removes is copied into its answer while the shard is locked.
	done := c.series.editor.Edit(kind, func(e *collection.Edit) bool { return f(e) == "" && e.Freed() <= collection.MaxMutable })
	if c.series.declined = !done; done {
		c.tally.hits++
	}
	return done
}

// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"context"
	"net"

	"lateral/internal/cluster/mesh"
	"lateral/internal/db/replication/replica"
)

// A logFrameBuffer collects log frames, each with its mesh header.
type logFrameBuffer struct{ buf []byte }

func (f *logFrameBuffer) emit(head, body []byte) {
	f.buf = append(append(mesh.AppendHeader(f.buf, frameLog, len(head)+len(body)), head...), body...)
}

// AppendFrames appends the log frames that are due for a link to buf.
func (t *layer) AppendFrames(l *mesh.Link, buf []byte) []byte {
	if !l.Permits(frameLog) {
		return buf
	}
	f := logFrameBuffer{buf}
	t.replicator.Lead.SendLog(l.Process().Node, t.linkOf(l), f.emit)
	return f.buf
}

// bulkSize is how many bytes of a full sync are collected for one write to the link.
const bulkSize = 64 << 10

func (l *link) Bulk(ctx context.Context) (emit replica.Emit, flush func(all bool) error) {
	var f logFrameBuffer
	return f.emit, func(all bool) error {
		if len(f.buf) < bulkSize && !all {
			return ctx.Err()
		}
		full := f.buf
		f.buf = nil
		return l.Out.SendBulk(ctx, full)
	}
}

func (l *link) Wake() { l.Out.Wake() }

func (l *link) LocalIP() string {
	ip, _, _ := net.SplitHostPort(l.LocalAddr().String())
	return ip
}

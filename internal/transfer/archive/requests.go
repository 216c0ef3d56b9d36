// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/transfer/archive/retention"
)

// An Action is the operation of a Request. The values are part of the wire format.
type Action string

// The actions. List and Delete are sent to all hosts.
const (
	List   Action = "list"   // returns a Listing
	Delete Action = "delete" // deletes a point, and returns the new Listing
	Read   Action = "read"   // returns a chunk of a point's file
	BackUp Action = "backup" // makes a backup, and returns its Record
	Note   Action = "note"   // records a backup that was written elsewhere; returns nothing
)

// A Request is a command for an Archive. It is sent as JSON.
type Request struct {
	Action Action       `json:"action"`
	Node   cache.NodeID `json:"node,omitempty"` // the node to Read from; 0 means the node that receives the request
	Name   string       `json:"name,omitempty"` // the name of a Point
	File   string       `json:"file,omitempty"`
	Offset int64        `json:"offset,omitempty"`
	Record Record       `json:"record,omitzero"`
}

// A Listing holds the restore points of one host.
type Listing struct {
	Host   string       `json:"host"`
	Node   cache.NodeID `json:"node"`
	Ahead  int64        `json:"ahead"` // see Host.Ahead
	Points []Point      `json:"points"`
	Error  string       `json:"error,omitempty"`
	Note   string       `json:"note,omitempty"`
}

const (
	// readSize is the maximum size of a Read reply. It is small, so that it delays other traffic on
	// a link only briefly.
	readSize = 256 << 10
	// flushTimeout is how long List waits for the latest flush to reach the disk.
	flushTimeout = 3 * time.Second
)

// Answer carries out a request on this host.
func (a *Archive) Answer(ctx context.Context, r Request) ([]byte, error) {
	switch r.Action {
	case List:
		return json.Marshal(a.listing(ctx, r))
	case Delete:
		if p, found := a.find(r.Name); found {
			if err := a.delete(&p); err != nil {
				return nil, err
			}
		}
		return json.Marshal(a.listing(ctx, r))
	case Read:
		return a.read(r)
	case BackUp:
		made, err := a.backUp(ctx, Manual)
		if err != nil {
			return nil, err
		}
		return json.Marshal(made)
	case Note:
		return nil, a.noteExternal(r.Record)
	}
	return nil, fmt.Errorf("unknown action %.40q", r.Action)
}

func (a *Archive) listing(ctx context.Context, r Request) Listing {
	l := Listing{Host: a.c.Name, Node: a.c.Node, Ahead: a.c.Ahead()}
	switch {
	case a.c.Flushes == nil:
		l.Note = "keeps nothing after a flush, because it has no data on disk"
	case a.c.KeepFlushed().For == 0:
		l.Note = "keeps nothing after a flush, because " + retention.FlushedName + " is off"
	default:
		ctx, cancel := context.WithTimeout(ctx, flushTimeout)
		defer cancel()
		a.c.Flushes.Await(ctx)
		l.Note = a.c.Flushes.Loss()
		if ctx.Err() != nil {
			l.Note = "does not list the last flush yet, because its disk is behind"
		}
	}
	l.Points = a.points()
	return l
}

func (a *Archive) find(name string) (_ Point, found bool) {
	for _, p := range a.points() {
		if p.Name == name {
			return p, true
		}
	}
	return Point{}, false
}

// read returns the next chunk of a file. It serves only files that belong to a restore point. The
// point is cached between calls, because a large file takes thousands of requests.
func (a *Archive) read(r Request) ([]byte, error) {
	p := a.lastReadPoint.Load()
	if p == nil || p.Name != r.Name || r.Offset == 0 {
		found, _ := a.find(r.Name)
		p = &found
		a.lastReadPoint.Store(p)
	}
	size, listed := p.Files[r.File]
	if !listed || r.Offset < 0 || r.Offset > size {
		return nil, fmt.Errorf("%.80q is gone, or has no such file", r.Name)
	}
	f, err := p.fs.OpenFile(filepath.Join(p.Dir, r.File), os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.NewSectionReader(f, r.Offset, min(size-r.Offset, readSize)))
}

// SPDX-License-Identifier: Apache-2.0

package archiveclient

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/rdb"
)

const tempPrefix = "lateral-restore"

// Open returns a restore point as an RDB file. If one host's copy cannot be read, it tries the
// next.
func (c *Client) Open(ctx context.Context, e *Entry) (f *os.File, err error) {
	for i, h := range e.copies {
		if i > 0 {
			c.Note(err.Error() + "; using the copy on " + h.host.Host + " instead")
		}
		f, err = c.openCopy(ctx, &h)
		if err == nil || ctx.Err() != nil {
			break
		}
		err = fmt.Errorf("the copy of %s cannot be read: %w", h.host.Host, err)
	}
	return f, err
}

func (c *Client) openCopy(ctx context.Context, h *hostCopy) (*os.File, error) {
	switch {
	case h.Kind == archive.Flush:
		return importer.Spool(c.TempDir, tempPrefix, func(to io.Writer) error { return c.writeFlushed(ctx, h, to) })
	case h.Kind.IsDataDirectory():
		return importer.Spool(c.TempDir, tempPrefix, func(to io.Writer) error { return c.writeDirectory(ctx, h, to) })
	}
	return c.openFile(ctx, h, filepath.Base(h.Path()))
}

// openFile opens a file of a restore point. It opens a local file directly if it can, and otherwise
// downloads it to a temporary file.
func (c *Client) openFile(ctx context.Context, h *hostCopy, name string) (*os.File, error) {
	if h.node == 0 {
		if f, err := os.Open(filepath.Join(h.Dir, name)); err == nil {
			return f, nil
		}
	}
	return importer.Spool(c.TempDir, tempPrefix, func(to io.Writer) error { return c.fetch(ctx, h, name, to) })
}

func (c *Client) fetch(ctx context.Context, h *hostCopy, name string, to io.Writer) error {
	r := archive.Request{Action: archive.Read, Node: h.node, Name: h.Name, File: name}
	for ctx.Err() == nil {
		c.Progress(fmt.Sprintf("fetching from %s: %s of %s", h.host.Host, textfmt.Bytes(r.Offset), textfmt.Bytes(h.Files[name])))
		piece, err := Ask(c.Conn, r)
		if err != nil {
			return err
		}
		_, err = io.WriteString(to, piece)
		r.Offset += int64(len(piece))
		switch {
		case err != nil, r.Offset >= h.Files[name]:
			return err
		case piece == "":
			return fmt.Errorf("%s: %w", name, io.ErrUnexpectedEOF)
		}
	}
	return ctx.Err()
}

func (c *Client) writeDirectory(ctx context.Context, h *hostCopy, to io.Writer) error {
	if _, err := os.ReadDir(h.Dir); err == nil && h.node == 0 {
		return c.Export(ctx, h.Dir, to)
	}
	dir, err := os.MkdirTemp(c.TempDir, tempPrefix)
	if err != nil {
		return err
	}
	defer vfs.RemoveAll(vfs.OS{}, dir)
	for name := range h.Files {
		if !persist.IsDataFile(name) {
			return fmt.Errorf("%.80q is not a file of a data directory", name)
		}
		err := vfs.WriteFile(vfs.OS{}, filepath.Join(dir, name), func(w io.Writer) error { return c.fetch(ctx, h, name, w) })
		if err != nil {
			return err
		}
	}
	return c.Export(ctx, dir, to)
}

func (c *Client) writeFlushed(ctx context.Context, h *hostCopy, to io.Writer) error {
	files := map[string]*os.File{}
	for name := range h.Files {
		f, err := c.openFile(ctx, h, name)
		if err != nil {
			return err
		}
		defer vfs.CloseGradually(f)
		files[name] = f
	}
	now := time.Now().UnixMilli()
	r := flushReplay{out: rdb.NewWriter(to, rdb.Redis74, now), now: now + h.host.Ahead, ahead: h.host.Ahead,
		passBytes: cmp.Or(c.PassBytes, defaultPassBytes), progress: c.Progress}
	r.content = func(p persist.Part) io.ReaderAt { return files[archive.FlushedLinkName(p)] }
	for _, r.flush = range h.Flushes {
		if err := r.write(ctx); err != nil {
			return err
		}
	}
	return r.out.Close()
}

// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/redis/wire"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/respclient"
)

// expiryShift is added to every expiry time while an append-only file is replayed, and subtracted
// afterwards. Redis expires nothing during a replay, because a later command may renew a key or add
// to it. The target would expire such keys unless their expiry is moved far into the future.
const expiryShift = 100 * 365 * 24 * 3600 * 1000 // ms

// manifestFiles parses an AOF manifest, and returns the name of the base file followed by the names
// of the incremental files.
func manifestFiles(manifest string) ([]string, error) {
	byType := map[string][]string{}
	for line := range strings.Lines(manifest) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		words, _ := wire.Split([]byte(line))
		fields := map[string]string{}
		for i := 0; i+1 < len(words); i += 2 {
			fields[strings.ToLower(string(words[i]))] = string(words[i+1])
		}
		name, kind := fields["file"], fields["type"]
		if name != filepath.Base(name) || !filepath.IsLocal(name) || !slices.Contains([]string{"b", "i", "h"}, kind) {
			return nil, fmt.Errorf("%.80q is no line of a manifest", line)
		}
		byType[kind] = append(byType[kind], name)
	}
	names := append(byType["b"], byType["i"]...)
	if len(byType["b"]) > 1 || len(names) == 0 {
		return nil, errors.New("the manifest names no file, or several base files")
	}
	return names, nil
}

// AppendOnly replays an append-only file, or the files listed in a manifest, into the target. The
// target must have no other clients, and must be empty unless Config.Existing is Flush. After an
// error the target may hold some of the keys, with wrong TTLs.
func AppendOnly(ctx context.Context, c Config, path string) (Result, error) {
	return run(c, false, func(j *importJob) error {
		names, err := appendOnlyFiles(path)
		if err == nil && c.Existing == Flush {
			err = j.clear()
		}
		if err != nil {
			return err
		}
		r := aofReplay{importJob: j}
		for i, name := range names {
			if err := r.file(ctx, filepath.Join(filepath.Dir(path), name), i == len(names)-1); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
		return r.restoreDeadlines()
	})
}

func appendOnlyFiles(path string) ([]string, error) {
	if filepath.Ext(path) != ".manifest" {
		return []string{filepath.Base(path)}, nil
	}
	manifest, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return manifestFiles(string(manifest))
}

// clear removes all keys from the target. It first abandons any interrupted import, which would
// block FLUSHALL.
func (j *importJob) clear() error {
	if _, err := j.target.do("LATERAL.IMPORT", "ABANDON"); err != nil {
		return err
	}
	return j.target.flushAll()
}

// An aofReplay sends the commands of append-only files to the target in batches.
type aofReplay struct {
	*importJob
	batch        [][]string
	bytes        int
	fieldsExpire bool
}

func (r *aofReplay) file(ctx context.Context, path string, last bool) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	offset, err := r.snapshot(ctx, f)
	if err != nil {
		return err
	}
	r.batch = [][]string{{"SELECT", "0"}}
	err = readCommands(io.NewSectionReader(f, offset, math.MaxInt64-offset), func(words []string) error { return r.command(ctx, words) })
	if errors.Is(err, io.ErrUnexpectedEOF) && last { // a truncated last file is normal after a crash
		r.note("%s ends within a command or transaction, which is left out", path)
	} else if err != nil {
		return err
	}
	return r.flush()
}

// snapshot loads the RDB preamble of an append-only file, and returns its length in bytes, or 0 if
// there is none.
func (r *aofReplay) snapshot(ctx context.Context, f *os.File) (int64, error) {
	var magic [5]byte
	f.ReadAt(magic[:], 0) // a short read leaves magic unmatched
	if text := string(magic[:]); text != "REDIS" && text != "VALKE" {
		return 0, nil
	}
	// Rewrite the preamble to a temporary file with all expiry times shifted.
	postponed, err := r.newTempFile()
	if err != nil {
		return 0, err
	}
	defer postponed.discard()
	in, out := rdb.NewReader(f), rdb.NewWriter(postponed, rdb.Redis74, 0)
	in.TakesBase = true
	for e, err := in.Next(); err != io.EOF; e, err = in.Next() {
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return 0, err
		}
		e.Expires = postpone(e.Expires, 1)
		for i := range e.Members {
			e.Members[i].Expires = postpone(e.Members[i].Expires, 1)
		}
		r.fieldsExpire = r.fieldsExpire || e.HasFieldTTLs()
		if err := out.Write(&e); err != nil {
			return 0, err
		}
	}
	for _, text := range in.Notes() {
		r.note("%s", text)
	}
	out.WriteLibraries(in.Libraries())
	if err := out.Close(); err != nil {
		return 0, err
	}
	return in.Offset(), r.load(ctx, postponed.File, Refuse)
}

// readCommands calls apply for each command in an append-only file. The commands of a transaction
// are held back until its EXEC has been read.
func readCommands(from io.Reader, apply func(words []string) error) error {
	in := respclient.NewReader(from)
	var queued [][]string
	for open := false; ; {
		words, err := nextCommand(in)
		switch {
		case err == io.EOF && open:
			return io.ErrUnexpectedEOF
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case words[0] == "MULTI", words[0] == "EXEC":
			open = words[0] == "MULTI"
		default:
			queued = append(queued, words)
		}
		for ; !open && len(queued) > 0; queued = queued[1:] {
			if err := apply(queued[0]); err != nil {
				return err
			}
		}
	}
}

var errDamaged = errorWithRemedy("repair it with redis-check-aof --fix", "the append-only file is damaged")

// nextCommand reads the next command, skipping annotation lines. It converts the command name to
// upper case.
func nextCommand(in *respclient.Reader) ([]string, error) {
	first, err := in.Peek(1)
	for err == nil && first[0] == '#' {
		in.ReadSlice('\n')
		first, err = in.Peek(1)
	}
	if err != nil {
		return nil, err
	}
	if first[0] != '*' {
		return nil, errDamaged
	}
	request, err := in.Reply()
	switch {
	case errors.Is(err, io.EOF):
		return nil, io.ErrUnexpectedEOF
	case errors.Is(err, respclient.ErrProtocol), err == nil && len(request.Items) == 0:
		return nil, errDamaged
	case err != nil:
		return nil, err
	}
	words := request.Texts()
	words[0] = strings.ToUpper(words[0])
	return words, nil
}

func (r *aofReplay) command(ctx context.Context, words []string) error {
	name := words[0]
	if name == "FUNCTION" {
		return r.applyFunction(words)
	}
	// The importer's connection has all permissions, so allow only commands in the data command
	// table.
	if name != "SELECT" && commands.Lookup([]byte(name)) == nil {
		return fmt.Errorf("the service cannot run %.40q", name)
	}
	if i, unit := timeArgument(words); i > 0 {
		n, err := strconv.ParseInt(words[i], 10, 64)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		words[i] = strconv.FormatInt(postpone(n, unit), 10)
		r.fieldsExpire = r.fieldsExpire || name[0] == 'H'
	}
	r.result.Commands++
	return cmp.Or(ctx.Err(), r.add(words...))
}

func postpone(n, unit int64) int64 {
	if n <= 0 {
		return n
	}
	return min(n, math.MaxInt64/4/unit) + expiryShift/unit
}

// timeArgument returns the index of the argument that holds a command's expiry time or TTL, and the
// argument's unit in milliseconds. The index is 0 if there is no such argument.
func timeArgument(words []string) (index int, unit int64) {
	if len(words) < 3 {
		return 0, 0
	}
	if form, named := timeForms[words[0]]; named {
		return 2, form.unit
	}
	// The remaining commands take the time as an option. Skip their keys and values, which could
	// look like options.
	options := len(words)
	switch words[0] {
	case "RESTORE":
		return 2, 1
	case "SET":
		options = 3
	case "GETEX", "HSETEX", "HGETEX":
		options = 2
	case "MSETEX":
		pairs, _ := strconv.ParseUint(words[1], 10, 29)
		options = 2 + 2*int(pairs)
	}
	for i := options; i+1 < len(words); i++ {
		switch option := strings.ToUpper(words[i]); option {
		case "EX", "PX", "EXAT", "PXAT":
			return i + 1, timeForms[option].unit
		case "IFEQ", "IFNE", "IFDEQ", "IFDNE":
			i++
		case "FIELDS":
			return 0, 0
		}
	}
	return 0, 0
}

func (r *aofReplay) add(words ...string) error {
	r.batch = append(r.batch, words)
	for _, word := range words {
		r.bytes += len(word)
	}
	if len(r.batch) < batchCommands && r.bytes < batchBytes {
		return nil
	}
	return r.flush()
}

func (r *aofReplay) flush() error {
	_, err := r.ask(r.batch)
	r.batch, r.bytes = nil, 0
	r.target.changed, r.target.selected = true, -1
	return cmp.Or(err, r.target.pollEvictions())
}

func (r *aofReplay) ask(requests [][]string) ([]respclient.Reply, error) {
	replies, err := r.target.conn.Pipeline(requests...)
	if err != nil {
		return nil, serviceError(err)
	}
	for i, reply := range replies {
		if err := reply.Err(); err != nil {
			return nil, fmt.Errorf("the service refuses %s: %w", requests[i][0], err)
		}
	}
	return replies, nil
}

// restoreDeadlines subtracts expiryShift from the expiry times of all keys and hash fields on the
// target.
func (r *aofReplay) restoreDeadlines() error {
	if err := r.target.checkEvictions(); err != nil { // this also reloads the list of databases that the loop below uses
		return err
	}
	for _, database := range slices.Sorted(maps.Keys(r.target.layout.Databases)) {
		if r.fieldsExpire {
			if err := r.scan(database, r.restoreFields, "TYPE", "hash"); err != nil {
				return err
			}
		}
		if err := r.scan(database, r.restoreKeys); err != nil {
			return err
		}
	}
	return nil
}

func (r *aofReplay) scan(database int, visit func(keys []string) error, options ...string) error {
	if err := r.target.selectDB(database); err != nil {
		return err
	}
	for cursor := "0"; ; {
		page, err := r.target.do(append([]string{"SCAN", cursor, "COUNT", "500"}, options...)...)
		if err != nil {
			return err
		}
		// Keys with a mapped prefix appear in every database, so visit them only in database 0.
		keys := slices.DeleteFunc(page.Items[1].Texts(), func(key string) bool {
			_, prefix := r.target.regionOf(dbKey{database, key})
			return prefix != "" && database != 0
		})
		cursor = page.Items[0].Text
		err = cmp.Or(visit(keys), r.flush())
		if err != nil || cursor == "0" {
			return err
		}
	}
}

// originalDeadline undoes expiryShift for the expiry time in reply. postponed is false if the time
// was not shifted, for example because it comes from the region's default TTL.
func originalDeadline(reply respclient.Reply) (deadline string, postponed bool) {
	return strconv.FormatInt(max(reply.Int()-expiryShift, 1), 10), reply.Int() > expiryShift
}

func (r *aofReplay) restoreKeys(keys []string) error {
	var requests [][]string
	for _, key := range keys {
		requests = append(requests, []string{"PEXPIRETIME", key})
	}
	replies, err := r.ask(requests)
	for i, reply := range replies {
		if deadline, postponed := originalDeadline(reply); postponed {
			r.batch = append(r.batch, []string{"PEXPIREAT", keys[i], deadline})
		}
	}
	return err
}

func (r *aofReplay) restoreFields(keys []string) error {
	for _, key := range keys {
		all, err := r.target.do("HKEYS", key)
		if err != nil {
			return err
		}
		for names := range slices.Chunk(all.Texts(), batchCommands) {
			replies, err := r.target.do(append([]string{"HPEXPIRETIME", key, "FIELDS", strconv.Itoa(len(names))}, names...)...)
			for i, reply := range replies.Items {
				if deadline, postponed := originalDeadline(reply); postponed && err == nil {
					err = r.add("HPEXPIREAT", key, deadline, "FIELDS", "1", names[i])
				}
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

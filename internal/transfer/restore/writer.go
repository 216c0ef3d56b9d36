// SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/sleep"
	"lateral/internal/redis/keyspace"
	"lateral/internal/storage/journal"
	"lateral/internal/transfer/bulkload"
)

// A batchWriter makes one attempt at writing a file's records. It keeps one open batch per region. For
// the regions in Job.staged, a batch is a block of keys for the stage.
type batchWriter struct {
	job      *Job
	verify   func([]bulkload.Report) error // is called with the nodes' latest reports before a batch
	verified *bulkload.Report              // the first of the reports that verify has last accepted
	batches  map[string]*writeBatch
	inFlight []sentBatch // oldest first
	window   sendWindow
	// hasDatabase is true if any region of the import is a database.
	hasDatabase bool

	stage       uint64
	began       bulkload.Receipt // of the step that began the stage
	stopKeeping func()           // ends the steps that keep the stage from timing out
	// isAbandoned makes close leave the stage to time out. The hosts then keep the keys that a switch has replaced.
	isAbandoned bool
}

type writeBatch struct {
	puts        []bulkload.Put
	block       []byte
	keys, bytes int
	blocks      uint64 // the number of blocks sent so far
}

// A sentBatch is a batch whose result has not been read yet.
type sentBatch struct {
	bytes    int
	inFlight int  // the bytes of this batch and of the unfinished batches before it
	isPaced  bool // the batch is for a database, so its commit waits for the replicas
	result   <-chan timedReceipt
}

type timedReceipt struct {
	err  error
	took time.Duration
}

// A batch is small, so that it delays clients only briefly. sendWindow limits the bytes.
const batchKeys, maxBatchesInFlight = 512, 8

// An attemptError is a failure that another attempt may avoid, such as the loss of a stage in a restart.
type attemptError struct{ error }

func (e attemptError) Unwrap() error { return e.error }

// attempt calls write with a new batchWriter. It starts over after an attemptError.
func (j *Job) attempt(ctx context.Context, phase Phase, verify func([]bulkload.Report) error, write func(*batchWriter) error) (err error) {
	const maxAttempts, pause = 4, time.Second
	for attempt := 1; ; attempt++ {
		j.enter(phase)
		w := &batchWriter{job: j, verify: verify, batches: map[string]*writeBatch{}, stage: rand.Uint64() | 1, stopKeeping: func() {},
			window: sendWindow{size: firstWindow}}
		err = write(w)
		w.close(ctx)
		if _, mayPass := errors.AsType[attemptError](err); !mayPass || attempt == maxAttempts || len(j.staged) == 0 {
			return err
		}
		j.config.Logger.Warn("the import starts over", "error", err)
		sleep.For(ctx, pause)
	}
}

// writeFile begins the stages, and writes the records of the plan's regions. It calls afterRecord after
// each. The last batches are sent only by flushAll.
func (w *batchWriter) writeFile(ctx context.Context, file io.ReaderAt, plan *bulkload.Plan, afterRecord func(*fileRecord) error) error {
	for region := range plan.Growth {
		w.batches[region] = new(writeBatch)
		w.hasDatabase = w.hasDatabase || w.job.config.Space.RegionNamed(region).Ordered
	}
	if w.began = w.step(ctx, journal.Step{Kind: journal.BeginStage, Replaces: plan.Clears}, nil); w.began.Err != nil {
		return attemptError{w.began.Err}
	}
	w.job.firstStage = cmp.Or(w.job.firstStage, w.began.Before)
	// From here on, the stage records the removals, or the clients are blocked.
	if w.job.options.KeepAfter != nil && w.job.config.Removals.HasGap() {
		w.job.note("keys that clients have deleted since the command started may come back, because there were over a million, or this host has had a full sync")
	}
	// Show that the import is running even while it sends no keys, as when it skips those of another prefix.
	const keepInterval = 2 * time.Second
	var keeping sync.WaitGroup
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	keeping.Go(func() {
		sleep.Every(life, keepInterval, func() { w.step(life, journal.Step{Kind: journal.KeepStage}, nil) })
	})
	w.stopKeeping = func() {
		stop()
		keeping.Wait()
	}

	staged := make(map[string]bool, len(w.job.staged))
	for _, region := range w.job.staged {
		staged[region] = true
	}
	isStaged := func(r *keyspace.Region) bool { return staged[r.Name()] }
	return w.job.each(ctx, file, isStaged, func(r *fileRecord) error {
		b := w.batches[r.put.Region]
		if b == nil {
			return nil
		}
		if err := w.add(ctx, b, r, isStaged(r.region)); err != nil {
			return err
		}
		return afterRecord(r)
	})
}

// step sends a step to all staged regions, and waits for the result. adjust, if not nil, completes the
// step for each region.
func (w *batchWriter) step(ctx context.Context, step journal.Step, adjust func(region string, step *journal.Step)) (receipt bulkload.Receipt) {
	// The steps of databases go to the primary together. A local region applies its steps by itself.
	var ordered []bulkload.Put
	var localErr error
	for _, region := range w.job.staged {
		if adjust != nil {
			adjust(region, &step)
		}
		put := w.putOf(region, step)
		if w.job.config.Space.RegionNamed(region).Ordered {
			ordered = append(ordered, put)
		} else {
			localErr = cmp.Or(localErr, (<-w.job.config.Node.Write(ctx, []bulkload.Put{put})).Err)
		}
	}
	if len(ordered) > 0 {
		receipt = <-w.job.config.Node.Write(ctx, ordered)
	}
	receipt.Err = cmp.Or(receipt.Err, localErr)
	return receipt
}

func (w *batchWriter) putOf(region string, step journal.Step) bulkload.Put {
	step.Stage = w.stage
	put := bulkload.Put{Region: region}
	put.Value.Bytes = step.Value().Bytes
	return put
}

// switchStages makes the staged keys visible. All batches must have been flushed. keepAfter returns
// journal.Step.KeepAfter for a region.
func (w *batchWriter) switchStages(ctx context.Context, replaces bool, keepAfter func(region string) uint64) bulkload.Receipt {
	return w.step(ctx, journal.Step{Kind: journal.SwitchToStage, Replaces: replaces}, func(region string, step *journal.Step) {
		step.Blocks, step.KeepAfter = w.batches[region].blocks, keepAfter(region)
	})
}

func (w *batchWriter) add(ctx context.Context, b *writeBatch, r *fileRecord, isStaged bool) error {
	const memberCost = 40
	size := len(r.entry.Key) + len(r.put.Value.Bytes)
	if !isStaged {
		size = len(r.entry.Key) + r.entry.Size(memberCost)
	}
	if b.keys >= batchKeys || b.bytes+size > w.window.batchBytes() || r.put.Later {
		if err := w.flush(ctx, r.put.Region); err != nil {
			return err
		}
	}
	// The parts of a key must be applied in order, but a batch that is resent can be overtaken. So
	// wait for all earlier batches.
	if r.put.Later {
		if err := w.await(0); err != nil {
			return err
		}
	}
	b.keys, b.bytes = b.keys+1, b.bytes+size
	if isStaged {
		b.block = journal.AppendStagedKey(b.block, &r.put.StagedKey)
	} else {
		b.puts = append(b.puts, r.put)
	}
	return nil
}

func (w *batchWriter) flush(ctx context.Context, region string) error {
	if err := w.check(); err != nil {
		return err
	}
	b := w.batches[region]
	var err error
	if len(b.block) > 0 {
		err = w.sendBlock(ctx, region, b)
	} else if len(b.puts) > 0 {
		err = w.send(ctx, b.puts, b.bytes)
	}
	clear(b.puts)
	b.puts, b.block, b.keys, b.bytes = b.puts[:0], b.block[:0], 0, 0
	return err
}

// sendBlock sends the keys of a batch to the stage. A block that is much larger than the window, because
// it has a large value, is sent in pieces.
func (w *batchWriter) sendBlock(ctx context.Context, region string, b *writeBatch) error {
	block := borrow.String(b.block)
	for rest := block; rest != ""; {
		step := journal.Step{Kind: journal.AddToStage, Keys: rest}
		if len(rest) > 2*w.window.size {
			step = journal.Step{Kind: journal.PieceOfBlock, Keys: rest[:w.window.size]}
		}
		rest = rest[len(step.Keys):]
		b.blocks++
		// No other block may come between the pieces, but a batch that is resent can be overtaken. So
		// a piece is in flight alone.
		isPiece := len(step.Keys) < len(block)
		var err error
		if isPiece {
			err = w.await(0)
		}
		if err == nil {
			err = w.send(ctx, []bulkload.Put{w.putOf(region, step)}, len(step.Keys))
		}
		if err == nil && isPiece {
			err = w.await(0)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// send starts writing a batch of the given size, as soon as the window has space for it or is empty.
func (w *batchWriter) send(ctx context.Context, puts []bulkload.Put, bytes int) error {
	for len(w.inFlight) >= maxBatchesInFlight || (len(w.inFlight) > 0 && w.bytesInFlight()+bytes > w.window.size) {
		if err := w.await(len(w.inFlight) - 1); err != nil {
			return err
		}
	}
	// Time the commit in a goroutine, because the result may be read much later.
	inFlight, began, result := w.bytesInFlight()+bytes, time.Now(), make(chan timedReceipt, 1)
	receipt := w.job.config.Node.Write(ctx, puts)
	go func() {
		err := (<-receipt).Err
		result <- timedReceipt{err, time.Since(began)}
	}()
	isPaced := w.job.config.Space.RegionNamed(puts[0].Region).Ordered
	w.inFlight = append(w.inFlight, sentBatch{bytes: bytes, inFlight: inFlight, isPaced: isPaced, result: result})
	if bytes > maxWindow { // do not read the next large key while this one takes up memory
		return w.await(0)
	}
	return nil
}

func (w *batchWriter) bytesInFlight() (sum int) {
	for _, sent := range w.inFlight {
		sum += sent.bytes
	}
	return sum
}

// flushAll sends the open batches, and waits until all batches are committed.
func (w *batchWriter) flushAll(ctx context.Context) error {
	for _, region := range slices.Sorted(maps.Keys(w.batches)) {
		if err := w.flush(ctx, region); err != nil {
			return err
		}
	}
	return w.await(0)
}

// await waits until at most maxInFlight batches are in flight, or one has failed.
func (w *batchWriter) await(maxInFlight int) error {
	for len(w.inFlight) > maxInFlight {
		sent := w.inFlight[0]
		receipt := <-sent.result
		w.inFlight = w.inFlight[1:]
		if receipt.err != nil {
			return attemptError{receipt.err}
		}
		// The batches of other regions may grow the window only if no database depends on it.
		if sent.isPaced || !w.hasDatabase {
			w.window.observe(sent.inFlight, receipt.took)
		}
	}
	return nil
}

func (w *batchWriter) check() error {
	reports, err := w.job.hold.Latest()
	if err != nil {
		return err
	}
	// Verifying takes time for every region, and there is a batch for every region too.
	if &reports[0] == w.verified {
		return nil
	}
	if err = w.verify(reports); err == nil {
		w.verified = &reports[0]
	}
	return err
}

// close ends the stages. It first waits for all batches in flight, or a batch could reach the primary
// after the load has been rolled back.
func (w *batchWriter) close(ctx context.Context) {
	for _, sent := range w.inFlight {
		<-sent.result
	}
	w.stopKeeping()
	if !w.isAbandoned && w.began.Err == nil {
		w.step(ctx, journal.Step{Kind: journal.EndStage}, nil) // if this fails, the stages time out
	}
}

// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/cache"
)

func (c *services) in(name, region string) *lateral.Region[string] {
	c.T.Helper()
	r, err := lateral.In(c.nodes[name], region, lateral.Text)
	if err != nil {
		c.T.Fatal(err)
	}
	return r
}

// A database is a fake data source behind the cache. It holds one value and counts how often it is loaded.
type database struct {
	value atomic.Int64
	slow  time.Duration // delay between reading the value and returning it
	loads atomic.Int64
}

func (d *database) load(ctx context.Context) (string, error) {
	v := d.value.Load()
	d.loads.Add(1)
	time.Sleep(d.slow)
	return fmt.Sprint(v), ctx.Err()
}

func (d *database) commit(context.Context) error { d.value.Add(1); return nil }

func (c *services) load(name, region, key string, d *database, want string) {
	c.T.Helper()
	if got, err := c.in(name, region).GetOrLoad(c.T.Context(), key, d.load); got != want || err != nil {
		c.T.Errorf("%s gets %q, %v, want %q", name, got, err, want)
	}
}

// In local, invalidated and replicated regions, concurrent callers share one load per key, and a
// cached key is not loaded again.
//
//ci:race
func TestOneLoader(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1)
		c.ready()
		for _, region := range []string{"Inv", "Rep", "Loc"} {
			d := &database{slow: time.Second}
			began := time.Now()
			var wg sync.WaitGroup
			for i := range 50 {
				wg.Go(func() { c.load("1", region, fmt.Sprint("k", i%2), d, "0") })
			}
			wg.Wait()
			c.load("1", region, "k0", d, "0")
			if took := time.Since(began); d.loads.Load() != 2 || took != time.Second {
				t.Errorf("%s: %d loads in %v, want 2 in 1s", region, d.loads.Load(), took)
			}
			if st := c.region("1", region).Stats; st.Fills != 2 || st.RejectedFills != 0 || st.Puts != 0 || st.Hits != 1 || st.Misses != 50 {
				t.Errorf("stats of %s = %+v, want 2 fills, 1 hit and 50 misses", region, st)
			}
		}
		if next := c.nodes["1"].Status().Endpoints[0].Log.Next; next != 1 {
			t.Errorf("%d fills were logged for peers", next-1)
		}
	})
}

// numbers is a codec for ints that rejects negative values.
type numbers struct{}

func (numbers) Append(b []byte, v int) ([]byte, error) {
	if v < 0 {
		return nil, errors.New("negative")
	}
	return strconv.AppendInt(b, int64(v), 10), nil
}
func (numbers) Decode(s string) (int, error) { return strconv.Atoi(s) }

func TestLoadErrors(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1)
		ctx := c.T.Context()
		r, err := lateral.In[int](c.nodes["1"], "Loc", numbers{})
		if err != nil {
			t.Fatal(err)
		}
		broken := errors.New("broken")
		for _, x := range []struct {
			key  string
			v    int
			err  error
			want string
		}{{"k", 1, broken, "broken"}, {"k", -1, nil, "encode: negative"}, {"p:", 1, nil, "prefix"}, {"k", 1, nil, ""}, {"k", 2, nil, ""}} {
			v, err := r.GetOrLoad(ctx, x.key, func(context.Context) (int, error) { return x.v, x.err })
			if x.want == "" && (v != 1 || err != nil) || x.want != "" && (err == nil || !strings.Contains(err.Error(), x.want)) || x.err != nil && !errors.Is(err, x.err) {
				t.Errorf("case %+v: GetOrLoad = %d, %v", x, v, err)
			}
		}
		// A value written with another codec must fail to decode.
		c.in("1", "Loc").Put(ctx, "text", "seven")
		if _, err := r.GetOrLoad(ctx, "text", func(context.Context) (int, error) { return 7, nil }); err == nil {
			t.Error("GetOrLoad decoded text as a number, want an error")
		}
		c.stop("1")
		if _, err := r.GetOrLoad(ctx, "other", func(context.Context) (int, error) { return 7, nil }); !errors.Is(err, cache.ErrClosed) {
			t.Errorf("error = %v, want ErrClosed", err)
		}
	})
}

// A shared load continues after one caller times out, and is cancelled when no caller is left. The
// loader sees the context values of the first caller.
func TestLoadOutlivesCancelledCaller(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1)
		r := c.in("1", "Inv")
		type name struct{}
		var ended, loads int
		load := func(ctx context.Context) (string, error) {
			loads++
			who, _ := ctx.Value(name{}).(string)
			select {
			case <-time.After(3 * time.Second):
				return "for " + who, nil
			case <-ctx.Done():
				ended++
				return "", ctx.Err()
			}
		}
		first, cancel := context.WithTimeout(context.WithValue(c.T.Context(), name{}, "the first"), time.Second)
		defer cancel()
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := r.GetOrLoad(first, "k", load); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("error = %v, want DeadlineExceeded", err)
			}
		})
		synctest.Wait()
		began := time.Now()
		wg.Go(func() {
			if v, err := r.GetOrLoad(c.T.Context(), "k", load); v != "for the first" || err != nil || time.Since(began) != 3*time.Second {
				t.Errorf("GetOrLoad = %q, %v after %v, want the first caller's value after 3s", v, err, time.Since(began))
			}
		})
		wg.Wait()
		if loads != 1 || ended != 0 {
			t.Errorf("%d loads, %d cancelled, want 1 and 0", loads, ended)
		}
		if _, err := r.GetOrLoad(first, "other", load); !errors.Is(err, context.DeadlineExceeded) || loads != 1 {
			t.Errorf("GetOrLoad with an expired context = %v, %d loads, want DeadlineExceeded and 1", err, loads)
		}
		second, cancel := context.WithTimeout(c.T.Context(), time.Second)
		defer cancel()
		for range 2 {
			wg.Go(func() { r.GetOrLoad(second, "other", load) })
		}
		wg.Wait()
		synctest.Wait()
		if loads != 2 || ended != 1 {
			t.Errorf("%d loads, %d cancelled, want 2 and 1", loads, ended)
		}
		if v, err := r.GetOrLoad(c.T.Context(), "other", load); v != "for " || err != nil {
			t.Errorf("GetOrLoad after a cancelled load = %q, %v, want a new load", v, err)
		}
	})
}

// Close cancels running loads, and their callers get ErrClosed.
func TestCloseEndsLoads(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1)
		r := c.in("1", "Inv")
		var wg sync.WaitGroup
		wg.Go(func() {
			_, err := r.GetOrLoad(c.T.Context(), "k", func(ctx context.Context) (string, error) { <-ctx.Done(); return "", ctx.Err() })
			if !errors.Is(err, cache.ErrClosed) {
				t.Errorf("error = %v, want ErrClosed", err)
			}
		})
		synctest.Wait()
		c.stop("1")
		wg.Wait()
	})
}

// A loader that panics or calls runtime.Goexit leaves no GetOrLoad caller blocked.
func TestPanickingLoader(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1)
		r := c.in("1", "Inv")
		for _, how := range []func(){func() { panic("oops") }, runtime.Goexit} {
			var panics, errs atomic.Int64
			var wg sync.WaitGroup
			for range 3 {
				wg.Go(func() {
					defer func() {
						if p := recover(); p != nil {
							panics.Add(1)
							if e, ok := p.(*lateral.PanicError); !ok || e.Value != "oops" || !strings.Contains(e.Error(), "load_test.go") {
								t.Errorf("panic = %v, want a PanicError with the loader's value and stack", p)
							}
						}
					}()
					_, err := r.GetOrLoad(c.T.Context(), "k", func(context.Context) (string, error) {
						time.Sleep(time.Second)
						how()
						return "v", nil
					})
					var p *lateral.PanicError
					if errors.As(err, &p) && p.Error() != "" {
						errs.Add(1)
					}
				})
				synctest.Wait()
			}
			wg.Wait()
			if p, e := panics.Load(), errs.Load(); p+e != 3 || p > 1 {
				t.Errorf("%d callers panicked and %d got an error, want 3 in total and at most 1 panic", p, e)
			}
		}
		if v, err := r.GetOrLoad(c.T.Context(), "k", func(context.Context) (string, error) { return "v", nil }); v != "v" || err != nil {
			t.Errorf("GetOrLoad after a panic = %q, %v, want v", v, err)
		}
	})
}

// A load that races with another node's update is not cached. Callers that arrive after the
// invalidation start a new load and get the new value.
func TestStaleFillAcrossNodes(t *testing.T) {
	for _, region := range []string{"Inv", "Rep"} {
		inBubble(t, func(c *services) {
			c.own(1)
			c.own(2)
			c.within(time.Second, 2)
			c.ready()
			const trip = 10 * time.Millisecond
			c.Net.SetDelay(hostAddr(2), hostAddr(1), trip)
			d := &database{slow: time.Second}
			var wg sync.WaitGroup
			wg.Go(func() { c.load("1", region, "k", d, "0") })
			synctest.Wait()
			if err := c.in("2", region).Update(c.T.Context(), "k", d.commit); err != nil {
				t.Fatal(err)
			}
			time.Sleep(trip / 2)
			wg.Go(func() { c.load("1", region, "k", d, "0") }) // the invalidation has not arrived yet
			time.Sleep(trip)
			wg.Go(func() { c.load("1", region, "k", d, "1") })
			synctest.Wait()
			if n := d.loads.Load(); n != 2 {
				t.Errorf("%d loads, want 2", n)
			}
			wg.Wait()
			c.load("1", region, "k", d, "1")
			if st := c.region("1", region).Stats; d.loads.Load() != 2 || st.RejectedFills != 1 || st.Fills != 1 {
				t.Errorf("%d loads, %+v, want 2 loads, 1 fill and 1 rejected fill", d.loads.Load(), st)
			}
			// A plain load followed by a put has no such protection, so the stale value stays cached.
			v, _ := d.load(c.T.Context())
			c.in("2", region).Update(c.T.Context(), "k", d.commit)
			time.Sleep(trip + time.Millisecond)
			c.local("1", region, "k", v)
			c.load("1", region, "k", d, "1")
			if d.value.Load() != 2 {
				t.Error("the source was not updated twice, so the race was not tested")
			}
		})
	}
}

// Update commits first and then invalidates. A commit that certainly failed invalidates nothing, but a
// commit with an unknown outcome does.
//
//ci:race
func TestUpdate(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1, attribute("Rep", "Acks=1"))
		c.own(2)
		c.within(time.Second, 2)
		r := c.in("1", "Inv")
		for _, x := range []struct {
			err  error
			gone bool
		}{
			{nil, true},
			{errors.New("duplicate key"), false},
			{fmt.Errorf("commit: %w", lateral.ErrOutcomeUnknown), true},
			{fmt.Errorf("commit: %w", context.DeadlineExceeded), true},
			{fmt.Errorf("commit: %w", context.Canceled), true},
			{fmt.Errorf("commit: %w", &net.OpError{Op: "read", Err: errors.New("connection reset by peer")}), true},
			{fmt.Errorf("commit: %w", io.ErrUnexpectedEOF), true},
			{io.EOF, true},
			{cache.ErrKey, false},
		} {
			for _, name := range []string{"1", "2"} {
				c.local(name, "Inv", "k", "old")
			}
			ctx, cancel := context.WithCancel(c.T.Context())
			err := r.Update(ctx, "k", func(context.Context) error {
				c.expect("1", "Inv", "k", "old") // not invalidated before the commit
				cancel()                         // must not prevent the invalidation
				return x.err
			})
			if !errors.Is(err, x.err) {
				t.Errorf("%v becomes %v", x.err, err)
			}
			time.Sleep(10 * time.Millisecond)
			want := map[bool]string{false: "old"}[x.gone]
			c.expect("1", "Inv", "k", want)
			c.expect("2", "Inv", "k", want)
		}
		// Update waits for the region's acknowledgements even if the context is cancelled during the commit.
		ctx, cancel := context.WithCancel(c.T.Context())
		c.Net.SetDelay(hostAddr(1), hostAddr(2), 20*time.Millisecond)
		if err := c.in("1", "Rep").Update(ctx, "k", func(context.Context) error { cancel(); return nil }); err != nil {
			t.Error(err)
		}
		c.Net.SetDelay(hostAddr(1), hostAddr(2), 0)
		// A panic in the commit propagates, and the key is still invalidated.
		c.local("2", "Inv", "k", "old")
		func() {
			defer func() {
				if recover() != "oops" {
					t.Error("the commit's panic did not propagate")
				}
			}()
			r.Update(c.T.Context(), "k", func(context.Context) error { panic("oops") })
		}()
		// Updating a prefix invalidates the keys that start with it.
		c.local("2", "Inv", "p:1", "old")
		if err := r.UpdatePrefix(c.T.Context(), "p:", func(context.Context) error { return nil }); err != nil {
			t.Error(err)
		}
		time.Sleep(10 * time.Millisecond)
		c.expect("2", "Inv", "k", "")
		c.expect("2", "Inv", "p:1", "")
		// Update does not commit if the key is invalid.
		for _, key := range []string{"", strings.Repeat("x", cache.MaxKey+1)} {
			if err := r.Update(c.T.Context(), key, func(context.Context) error { t.Error("Update committed with an invalid key"); return nil }); err == nil {
				t.Errorf("%.10q: no error", key)
			}
		}
		n := c.nodes["1"]
		err := r.Update(c.T.Context(), "k", func(context.Context) error { return n.Close() })
		delete(c.nodes, "1")
		if !errors.Is(err, cache.ErrClosed) || !strings.Contains(err.Error(), "was changed") {
			t.Errorf("Update = %v, want ErrClosed saying that the source was changed", err)
		}
		if err := r.Update(c.T.Context(), "k", func(context.Context) error { t.Error("Update committed on a closed node"); return nil }); !errors.Is(err, cache.ErrClosed) {
			t.Errorf("error = %v, want ErrClosed", err)
		}
	})
}

// After a versioned invalidation, no node caches an older version, such as one read from a lagging
// replica of the source.
func TestVersionsAcrossNodes(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1)
		c.own(2)
		c.within(time.Second, 2)
		ctx := c.T.Context()
		load := func(name string, version uint64, want string) {
			t.Helper()
			v, err := c.in(name, "Inv").GetOrLoadVersion(ctx, "k", func(context.Context) (string, uint64, error) { return fmt.Sprint(version), version, nil })
			if v != want || err != nil {
				t.Errorf("%s: %q, %v, want %q", name, v, err, want)
			}
		}
		load("2", 6, "6")
		if err := c.in("1", "Inv").UpdateVersion(ctx, "k", func(context.Context) (uint64, error) { return 7, nil }); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
		for _, name := range []string{"1", "2"} {
			load(name, 6, "6") // the outdated version is returned
			load(name, 7, "7") // the outdated version was not cached
			load(name, 8, "7")
		}
		if err := c.in("2", "Inv").RemoveVersion(ctx, "k", 9); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
		load("1", 8, "8")
		load("1", 9, "9")
		if err := c.in("2", "Inv").RemoveVersion(ctx, "p:", 9); !errors.Is(err, cache.ErrKey) {
			t.Errorf("error = %v, want ErrKey", err)
		}
		// The version of a commit with an unknown outcome is ignored.
		c.in("1", "Inv").UpdateVersion(ctx, "k", func(context.Context) (uint64, error) { return 99, io.EOF })
		load("1", 9, "9")
		load("1", 10, "9")
	})
}

// A value fetched from a lagging peer is not cached if it may predate a removal.
func TestAnswerOfPeerThatIsBehind(t *testing.T) {
	inBubble(t, func(c *services) {
		for i := 1; i <= 3; i++ {
			c.own(i, "AllowGet=true", "PutOnlyMode=false")
		}
		c.within(time.Second, 3)
		c.Net.SetDelay(hostAddr(3), hostAddr(2), time.Second)
		c.local("2", "Inv", "k", "old")
		c.remove("3", "Inv", "k")
		time.Sleep(10 * time.Millisecond) // the removal has reached node 1 but not node 2
		c.expect("1", "Inv", "k", "old")
		time.Sleep(time.Second)
		c.expect("2", "Inv", "k", "")
		c.expect("1", "Inv", "k", "")
		if st := c.region("1", "Inv").Stats; st.RejectedFills != 1 || st.AuxHits != 1 {
			t.Errorf("stats = %+v, want 1 peer hit and 1 rejected fill", st)
		}
		// If a peer has the value, GetOrLoad does not call the loader.
		c.local("2", "Inv", "there", "v")
		d := &database{}
		c.load("1", "Inv", "there", d, "v")
		c.load("1", "Inv", "nowhere", d, "0")
		if d.loads.Load() != 1 {
			t.Errorf("%d loads, want 1", d.loads.Load())
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"image"
	colours "image/color"
	"image/draw"
	"image/png"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/invitation"
	"lateral/internal/transfer/respclient"
)

// small reduces a PNG screenshot to 256 colours, which shrinks it to about a third. The palette first
// gets one colour from each coarse RGB bucket, so that a few green letters do not turn grey, and then
// the most frequent colours.
func small(t *testing.T, from []byte) []byte {
	t.Helper()
	m, err := png.Decode(bytes.NewReader(from))
	if err != nil {
		t.Fatal(err)
	}
	count := map[colours.RGBA]int{}
	for y := range m.Bounds().Dy() {
		for x := range m.Bounds().Dx() {
			count[colours.RGBAModel.Convert(m.At(x, y)).(colours.RGBA)]++
		}
	}
	often := slices.SortedFunc(maps.Keys(count), func(a, b colours.RGBA) int {
		return cmp.Or(cmp.Compare(count[b], count[a]), cmp.Compare(a.R, b.R), cmp.Compare(a.G, b.G), cmp.Compare(a.B, b.B))
	})
	var p colours.Palette
	for kinds, round := map[colours.RGBA]bool{}, 0; round < 2; round++ {
		for _, c := range often {
			kind := colours.RGBA{c.R >> 5, c.G >> 5, c.B >> 5, 0}
			if len(p) < 256 && (round == 0 && !kinds[kind] || round == 1 && !slices.Contains(p, colours.Color(c))) {
				p, kinds[kind] = append(p, c), true
			}
		}
	}
	out := image.NewPaletted(m.Bounds(), p)
	draw.Draw(out, m.Bounds(), m, image.Point{}, draw.Src)
	var b bytes.Buffer
	if err := (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&b, out); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

var pictures = flag.Bool("pictures", false, "let TestPictures write the manual's screenshots to docs/dashboard")

// save writes a screenshot for the manual.
func (p *tab) save(name string) {
	p.run(`document.activeElement.blur(); scrollTo(0, 0)`)
	if err := os.WriteFile(filepath.Join(repository, "docs", "dashboard", name), small(p.t, p.picture()), 0o644); err != nil {
		p.t.Fatal(err)
	}
}

var screens = flag.String("screens", "", "a directory for the screenshots that tests take for review")

// saveForReview writes a screenshot to the directory given with -screens, if there is one.
func (p *tab) saveForReview(name string) {
	if *screens == "" {
		return
	}
	if err := os.WriteFile(filepath.Join(*screens, name), p.picture(), 0o644); err != nil {
		p.t.Fatal(err)
	}
}

// browse adds sessions and cached pages to the demo's traffic, and reads them, until ctx ends.
func browse(ctx context.Context, c *respclient.Conn) {
	session := func(n int) string { return fmt.Sprintf("session:%08x", uint32(n)*2654435761) }
	for round, n := 0, 0; ctx.Err() == nil; round++ {
		page := fmt.Sprint([]string{"page:", "page:", "search:", "menu:"}[round%4], round)
		batch := [][]string{{"SELECT", "1"}, {"SET", page, strings.Repeat("p", 40_000+300_000/(3+round)), "EX", "3600"}, {"SELECT", "0"}}
		visitors := int(50 + 12*math.Sin(float64(round)/25))
		for range visitors {
			n++
			batch = append(batch, []string{"SET", session(n), strings.Repeat("s", 600+n%1900), "EX", "3600"})
		}
		c.Pipeline(batch...) // a failure shows in the pictures
		// Send the reads separately. In the pipeline above, they would wait for all its writes, which would inflate the plotted latency.
		for i := range 2 * visitors {
			c.Pipeline([]string{"GET", session(rand.N(n + n/10))}, []string{"GET", fmt.Sprint("product:", rand.N(1+i%8))})
		}
		time.Sleep(time.Until(time.Now().Truncate(time.Second / 4).Add(time.Second / 4)))
	}
}

// stockShop gives the demo the clients, the slow commands and the backup of a shop that has run for a while.
func (d *redisDemo) stockShop() {
	d.lateral("backup", filepath.Join(d.t.TempDir(), "shop.rdb"))
	for _, port := range d.ports {
		d.connect(port, "mailer", []string{"SUBSCRIBE", "orders:placed"})
		d.connect(port, "checkout", []string{"HSET", "customer:1042", "country", "DE", "language", "en", "currency", "EUR", "orders", "17", "newsletter", "weekly"})
	}
	d.connect(d.ports[0], "reports", []string{"RPUSH", "queue:mail", "receipt:8841", "receipt:8842"}, []string{"RPUSH", "queue:invoices", "8842"},
		[]string{"XADD", "orders", "*", "customer", "1042", "cents", "4990"}, []string{"HSET", "customer:1043", "country", "FR"},
		[]string{"CONFIG", "SET", "slowlog-log-slower-than", "1000"}, []string{"SLOWLOG", "RESET"}, []string{"KEYS", "session:*"}, []string{"KEYS", "cart:*"},
		[]string{"CONFIG", "SET", "slowlog-log-slower-than", "1000000"})
}

// addWitness adds the witness "small" to the demo's two hosts, which gives the cluster that the guide recommends.
func (d *redisDemo) addWitness() {
	// The witness uses web2's configuration, which has the secret and web1's address, with an address of its own.
	home := filepath.Join(filepath.Dir(d.dir), "small")
	config := filepath.Join(home, "lateral")
	if err := os.CopyFS(config, os.DirFS(filepath.Join(filepath.Dir(d.dir), "web2", "lateral"))); err != nil {
		d.t.Fatal(err)
	}
	if err := os.Chmod(filepath.Join(config, "cluster.secret"), 0o600); err != nil {
		d.t.Fatal(err)
	}
	startCommand(d.t, "run", "--witness", "--host", "small", "--port", "26581",
		"--config", config, "--runtime-dir", home, "--dir", home,
		"-D", invitation.Endpoint+"TcpListenerHost=127.0.0.3", "-D", invitation.Endpoint+"AdvertiseHost=127.0.0.3")
	d.lateral("mesh", "--wait", "60s", "--nodes", "3")
	d.lateral("status", "--wait", "60s")
}

// TestPictures takes the manual's screenshots of lateral demo --redis with a witness.
func TestPictures(t *testing.T) {
	if !*pictures {
		t.Skip("needs -pictures")
	}
	b := chromium(t)
	d := startRedisDemo(t)
	d.addWitness()
	p := b.tab()
	pages := d.connect(d.ports[1], "pages", []string{"CONFIG", "SET", "maxmemory-policy-db1", "allkeys-lru", "maxmemory-db1", "10mb"})
	var browsing sync.WaitGroup
	browsing.Go(func() { browse(t.Context(), pages) })
	t.Cleanup(browsing.Wait)
	sleep.For(t.Context(), 70*time.Second)
	d.stockShop()
	sleep.For(t.Context(), 30*time.Second) // fills most of the plots, which show two minutes
	take := func(name, view string, width, height int, ready string) {
		p.open(d.url+"dashboard/?"+name+"#"+view, width, height, name == "history.png", width < 500)
		p.wait(ready + `&& /healthy/i.test(` + verdictText + `)`)
		sleep.For(t.Context(), 4*time.Second) // loading the page takes the CPU from the hosts, which shows as lag
		p.save(name)
	}
	take("live.png", "overview", 1280, 780, loaded("overview")+"&&"+healthy)
	take("overview-phone.png", "overview", 390, 844, loaded("overview"))
	take("hosts.png", "nodes", 1280, 720, shows("#clients", "reports")+"&&"+shows("#loads", "primary"))
	take("activity.png", "activity", 1280, 900, shows("#slow", "KEYS")+"&&"+shows("#top-read", "product:"))
	take("memory.png", "memory", 1280, 1020, loaded("memory"))
	take("mesh.png", "mesh", 1280, 760, shows("#order", "primary"))
	take("keys.png", "keys", 1280, 720, shows("#keys-list", "customer:"))
	for _, name := range []string{"queue:", "customer:", "customer:1042"} {
		click(p, name)
	}
	p.wait(shows("#element", "newsletter"))
	p.save("keys.png")

	d.enter("k")
	sleep.For(t.Context(), 15*time.Second)
	take("overview.png", "overview", 1280, 900, loaded("overview"))
	take("hosts-failed.png", "nodes", 1280, 520, shows("#loads", "unreachable")+"&&"+shows("#clients", "shop"))
	d.enter("")
	sleep.For(t.Context(), 25*time.Second)
	take("history.png", "history?span=120", 1280, 900, loaded("history")+"&&"+healthy)
}

// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"lateral/internal/testutil/lab"
)

// An edit replaces a text, of which there must be one, in a file of Go's standard
// library. The file itself stays as it is: the build gets an overlay.
type edit struct{ file, old, new string }

// seeding are the edits of the Go runtime by which what it draws at random is
// drawn from the seed, for goroutines in a bubble: the order of select, of
// timers that are due at once, of maps, and math/rand. (Whatever else draws
// shares one number per run: how many maps are made depends on what pools
// hold.) What goes by the address of things, or by hash keys that a process
// draws as it starts, goes by the order in which they were made, or one key. And nobody
// is preempted for having run long, or for a system call that takes long (files of
// disks), or given a mutex for having waited long, which a busy machine decides.
// The scavenger stays asleep, because it paces itself by the real clock. The process id is
// fixed, because a hello carries it, and its length decides how long that takes on a link.
var seeding = []edit{
	{"os/exec.go", "return syscall.Getpid()", "return 12345"},
	{"math/rand/v2/rand.go", "//go:linkname runtime_rand runtime.rand\n", "//go:linkname runtime_rand runtime.simRand64\n"},
	{"runtime/rand.go", "func rand() uint64 {\n", "func rand() uint64 {\n\tif simBubbled() {\n\t\treturn simMaps\n\t}\n"},
	{"runtime/rand.go", "func rand32() uint32 {\n", "func rand32() uint32 {\n\tif simBubbled() {\n\t\treturn uint32(simMaps)\n\t}\n"},
	{"runtime/rand.go", "func maps_rand() uint64 {\n", "func maps_rand() uint64 {\n\tif simBubbled() {\n\t\treturn simMaps\n\t}\n"},
	{"runtime/rand.go", "var readRandomFailed bool\n", "var readRandomFailed bool\n" + seedSource},
	{"runtime/select.go", "j := cheaprandn(uint32(norder + 1))", "j := simRandn(uint32(norder + 1))"},
	{"runtime/select.go", "\t\t\tblockTimerChan(c)\n", ""},
	{"runtime/select.go", "\t// wait for someone to wake us up\n", simTimers},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = simRand()"},
	{"runtime/alg.go", "\t\thashkey[i] = uintptr(bootstrapRand())\n", "\t\thashkey[i] = uintptr(i + 1)\n"},
	{"runtime/alg.go", "\t\tkey[i] = bootstrapRand()\n", "\t\tkey[i] = 0x9e3779b97f4a7c15 * uint64(i+1)\n"},
	{"context/context.go", "children map[canceler]struct{} //", "children map[canceler]uint64 //"},
	{"context/context.go", "make(map[canceler]struct{})", "make(map[canceler]uint64)"},
	{"context/context.go", "p.children[child] = struct{}{}", "p.children[child] = simChildren.Add(1)"},
	{"context/context.go", "for child := range c.children {", "for _, child := range simOrdered(c.children) {"},
	{"context/context.go", "// A cancelCtx can be canceled.", simChildren},
	{"internal/sync/mutex.go", "starvationThresholdNs = 1e6", "starvationThresholdNs = 1e18"},
	{"runtime/proc.go", "const forcePreemptNS = 10 * 1000 * 1000", "const forcePreemptNS = 3600 * 1000 * 1000 * 1000"},
	{"runtime/proc.go", "		// Drop allpLock so we can take sched.lock.\n", "		if !sysretake {\n			continue\n		}\n"},
	{"runtime/mgcscavenge.go", "\tif s.parked {\n\t\t// Unset sysmonWake", "\tif false {\n\t\t// Unset sysmonWake"},
}

// pausing lets a simulated process stand still, as after SIGSTOP. A goroutine belongs to the process of its creator. While
// that is paused, the goroutine is not woken from a durable wait, in which it holds no mutex that another could need.
var pausing = []edit{
	{"runtime/runtime2.go", "\tcoroarg *coro", "\tsimProcess uint8\n\tcoroarg *coro"},
	{"runtime/proc.go", "\tgp.labels = nil\n", "\tgp.labels, gp.simProcess = nil, 0\n"},
	{"runtime/proc.go", "newg.labels = mp.curg.labels", "newg.labels, newg.simProcess = mp.curg.labels, mp.curg.simProcess"},
	{"runtime/proc.go", "func goready(gp *g, traceskip int) {\n", `var simPaused [256]bool
var simHeld [256]gQueue

//go:linkname simEnter lateral/internal/testutil/sim.enterProcess
func simEnter(process uint8) (left uint8) {
	gp := getg()
	left, gp.simProcess = gp.simProcess, process
	if simPaused[process] {
		simHeld[process].pushBack(gp)
		gopark(nil, nil, waitReasonSleep, traceBlockSleep, 1)
	}
	return left
}

//go:linkname simBind time.simBind
func simBind(enter bool, process uint8) uint8 {
	if enter {
		simEnter(process)
	}
	return getg().simProcess
}

//go:linkname simPause lateral/internal/testutil/sim.pauseProcess
func simPause(process uint8, paused bool) {
	simPaused[process] = paused
	for !paused && !simHeld[process].empty() {
		goready(simHeld[process].pop(), 1)
	}
}

func goready(gp *g, traceskip int) {
	if simPaused[gp.simProcess] && gp.waitreason.isIdleInSynctest() {
		simHeld[gp.simProcess].pushBack(gp)
		return
	}
`},
	{"time/sleep.go", "func AfterFunc(d Duration, f func()) *Timer {\n", `//go:linkname simBind
func simBind(enter bool, process uint8) uint8

func AfterFunc(d Duration, unbound func()) *Timer {
	process := simBind(false, 0)
	f := func() {
		simBind(true, process)
		unbound()
	}
`},
}

// cheapCurves replaces the elliptic curves of TLS, which would take a quarter of an invited cluster's time. Both
// sides still arrive at one key, and a signature still fits only its message and its signer. Nothing is secret.
var cheapCurves = []edit{
	{"crypto/ecdh/x25519.go", "func x25519ScalarMult(dst, scalar, point []byte) {\n", `func x25519ScalarMult(dst, scalar, point []byte) {
	for i := range dst {
		dst[i] = scalar[i] ^ point[i]
	}
}

func _(dst, scalar, point []byte) {
`},
	{ed25519File, "func signWithDom(", `func signWithDom(signature []byte, priv *PrivateKey, message []byte, _, _ string) []byte {
	return simSignature(signature[:0], priv.pub[:], message)
}

func simSignature(to, key, message []byte) []byte {
	h := sha512.New()
	h.Write(key)
	h.Write(message)
	return h.Sum(to)
}

func _(`},
	{ed25519File, "func verifyWithDom(", `func verifyWithDom(pub *PublicKey, message, sig []byte, _, _ string) error {
	if !bytes.Equal(sig, simSignature(nil, pub.aBytes[:], message)) {
		return errors.New("ed25519: invalid signature")
	}
	return nil
}

func _(`},
}

const ed25519File = "crypto/internal/fips140/ed25519/ed25519.go"

// simTimers puts the timers that a select waits for on the heap, where each
// draws: not in the order in which it locks, which is that of their addresses.
const simTimers = `
	for _, casei := range pollorder {
		if c = scases[casei].c; c.timer != nil {
			blockTimerChan(c)
		}
	}
`

// simChildren has a context cancel those that are made of it in the order in
// which they were made, not in that of their addresses.
const simChildren = `
var simChildren atomic.Uint64

func simOrdered(m map[canceler]uint64) (all []canceler) {
	for child, at := range m {
		all = append(all, child)
		i := len(all) - 1
		for ; i > 0 && m[all[i-1]] > at; i-- {
			all[i] = all[i-1]
		}
		all[i] = child
	}
	return all
}

// A cancelCtx can be canceled.`

// seedSource is a splitmix64 (Steele, Lea, Flood: OOPSLA 2014).
const seedSource = `
var simState, simMaps uint64

//go:nosplit
func simBubbled() bool {
	gp := getg().m.curg
	return simMaps != 0 && gp != nil && gp.bubble != nil
}

//go:nosplit
func simNext() uint64 {
	simState += 0x9e3779b97f4a7c15
	z := simState
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

func simRandn(n uint32) uint32 {
	if simBubbled() {
		return uint32(simNext()>>32) % n
	}
	return cheaprandn(n)
}

func simRand() uint32 {
	if simBubbled() {
		return uint32(simNext())
	}
	return cheaprand()
}

//go:linkname simRand64
func simRand64() uint64 {
	if simBubbled() {
		return simNext()
	}
	return rand()
}

//go:linkname simSeed lateral/internal/testutil/sim.seedRuntime
func simSeed(seed uint64) {
	simState = seed
	simMaps = simNext() | 1
	getg().m.p.ptr().schedtick = 0
}
`

var askGoroot = sync.OnceValues(exec.Command("go", "env", "GOROOT").Output)

// goroot is where the sources of the Go that builds us are.
func goroot(t testing.TB) string {
	out, err := askGoroot()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

// edited returns the edited files of the Go at root by their paths.
func edited(t testing.TB, root string, edits []edit) map[string]string {
	texts := map[string]string{}
	for _, e := range edits {
		at := filepath.Join(root, "src", e.file)
		text, ok := texts[at]
		if !ok {
			b, err := os.ReadFile(at)
			if err != nil {
				t.Fatal(err)
			}
			text = string(b)
		}
		if n := strings.Count(text, e.old); n != 1 {
			t.Fatalf("%s has %d times, not once, the text\n%s\nIf the file was changed, change the table that has this text", e.file, n, e.old)
		}
		texts[at] = strings.Replace(text, e.old, e.new, 1)
	}
	return texts
}

// built is the result of build, which all tests share. TestMain removes its directory.
var built string

// build makes the test binary of this package with the runtime that draws from
// the seed, and with the invariants. A binary that has that runtime uses itself.
func build(t testing.TB) (binary string) {
	if seeded {
		binary, err := os.Executable()
		if err != nil {
			t.Fatal(err)
		}
		return binary
	}
	if built != "" {
		return built
	}
	dir, err := os.MkdirTemp("", "lateral-seeded-")
	if err != nil {
		t.Fatal(err)
	}
	built = filepath.Join(dir, "sim.test") // set first, so that a build that fails is not repeated for each plan
	return buildIn(t, dir, nil, "invariants")
}

// buildIn is build into a given directory, with more files for the overlay, and more build tags.
func buildIn(t testing.TB, dir string, more map[string]string, tags ...string) (binary string) {
	// A downloaded toolchain lies in the module cache, for which go takes no overlay. So GOROOT is a link to it.
	root := filepath.Join(dir, "goroot")
	err := os.Symlink(goroot(t), root)
	if err != nil {
		t.Fatal(err)
	}
	texts := edited(t, root, slices.Concat(seeding, pausing, cheapCurves))
	maps.Copy(texts, more)
	binary = filepath.Join(dir, "sim.test")
	cmd := exec.Command(filepath.Join(root, "bin", "go"), "test", "-c", "-vet=off", "-ldflags=-s -w", "-tags", strings.Join(append(tags, "ci", "simseed"), ","), "-overlay", lab.Overlay(t, dir, texts), "-o", binary, ".")
	cmd.Env = append(os.Environ(), "GOROOT="+root, "GOTOOLCHAIN=local")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return binary
}

// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var day = time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)

// A fresh file is private, can be read back, and is never overwritten.
func TestCreate(t *testing.T) {
	file := filepath.Join(t.TempDir(), "cluster.secret")
	s, err := Create(file, day)
	if err != nil {
		t.Fatal(err)
	}
	if st, _ := os.Stat(file); st.Mode().Perm() != 0o600 {
		t.Errorf("file mode = %v, want 0600", st.Mode())
	}
	list, err := Read(file)
	if err != nil || len(list) != 1 || list[0] != s {
		t.Fatalf("Read = %v, %v; want only the created secret", list, err)
	}
	before, _ := os.ReadFile(file)
	if !strings.HasPrefix(string(before), "# Cluster secret of Lateral, written 2026-11-22, fingerprint "+s.Fingerprint()+".\n") {
		t.Errorf("file = %q, want a header with the date and fingerprint", before)
	}
	if _, err := Create(file, day); !errors.Is(err, fs.ErrExist) {
		t.Errorf("second Create = %v, want ErrExist", err)
	}
	if after, _ := os.ReadFile(file); !bytes.Equal(before, after) {
		t.Error("the second Create overwrote the file")
	}
	next := New()
	if err := Replace(file, []Secret{next, s}, day); err != nil {
		t.Fatal(err)
	}
	if list, err = Read(file); err != nil || len(list) != 2 || list[0] != next || list[1] != s {
		t.Errorf("Read after Replace = %v, %v; want the new and the old secret", list, err)
	}
	if left, _ := filepath.Glob(filepath.Join(filepath.Dir(file), ".*")); len(left) > 0 {
		t.Errorf("Replace left temporary files: %v", left)
	}
}

// A file that others may read is refused, with the command to repair it.
func TestUnsafePermissionsAreRejected(t *testing.T) {
	file := filepath.Join(t.TempDir(), "s")
	if _, err := Create(file, day); err != nil {
		t.Fatal(err)
	}
	for _, mode := range []fs.FileMode{0o640, 0o604, 0o620, 0o602, 0o610, 0o666} {
		if err := os.Chmod(file, mode); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(file); !errors.Is(err, ErrLoose) || !strings.Contains(err.Error(), "chmod 600 "+file) {
			t.Errorf("Read with mode %o = %v, want ErrLoose with a chmod command", mode, err)
		}
	}
	if err := os.Chmod(file, 0o400); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(file); err != nil {
		t.Error(err)
	}
	if _, err := Read(filepath.Dir(file)); !errors.Is(err, ErrFile) {
		t.Errorf("Read of a directory = %v, want ErrFile", err)
	}
	if os.Geteuid() == 0 {
		if err := os.Chown(file, 4711, 4711); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(file); !errors.Is(err, ErrLoose) || !strings.Contains(err.Error(), "belongs to user 4711") {
			t.Errorf("Read of another user's file = %v, want ErrLoose with the owner", err)
		}
		if err := os.Chmod(file, 0o640); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(file); err == nil || !strings.HasSuffix(err.Error(), "run: install -m 600 -o 0 "+file+" "+file+".0, and name that copy in the configuration") {
			t.Errorf("Read of another user's group-readable file = %v, want an install command", err)
		}
		if err := os.Chmod(file, 0o600); err != nil {
			t.Fatal(err)
		}
		for user, want := range map[User]string{4711: "", Owner: "", 4712: "run: install -m 600 -o 4712 " + file + " " + file + ".4712, and name that copy in the configuration"} { // root checks on behalf of each user
			if _, err := user.Read(file); (err == nil) != (want == "") || err != nil && !strings.HasSuffix(err.Error(), want) {
				t.Errorf("Read as user %d = %v, want error suffix %q", user, err, want)
			}
		}
		if err := os.Chown(file, 0, 0); err != nil {
			t.Fatal(err)
		}
		if _, err := User(4711).Read(file); !errors.Is(err, fs.ErrPermission) || !strings.HasSuffix(err.Error(), "run: chown 4711 "+file) {
			t.Errorf("Read of root's file as user 4711 = %v, want ErrPermission with a chown command", err)
		}
	}
}

// Parse accepts base32 and hex secrets, and rejects malformed files and weak secrets without quoting
// them.
func TestParse(t *testing.T) {
	a, b := New(), New()
	hexOf := func(s Secret) string { return hex.EncodeToString(s.key[:]) }
	long := strings.Repeat("# x\n", maxFile/4+1)
	var many strings.Builder
	for range maxSecrets + 1 {
		fmt.Fprintln(&many, New().Text())
	}
	steps := make([]byte, Size)
	for i := range steps {
		steps[i] = byte(3 * i)
	}
	for _, c := range []struct {
		name, text string
		want       []Secret
		err        error
	}{
		{"base32", a.Text(), []Secret{a}, nil},
		{"upper case, CRLF", "\r\n" + strings.ToUpper(a.Text()) + "\r\n", []Secret{a}, nil},
		{"two, one in hex", "# one\n" + a.Text() + "\n\n  " + hexOf(b) + "  \n", []Secret{a, b}, nil},
		{"empty", "", nil, ErrFile},
		{"comments", "# nothing\n", nil, ErrFile},
		{"twice", a.Text() + "\n" + hexOf(a), nil, ErrFile},
		{"too many", many.String(), nil, ErrFile},
		{"too long", long + a.Text(), nil, ErrFile},
		{"passphrase", "correct horse battery staple", nil, ErrWeak},
		{"cut", a.Text()[1:], nil, ErrWeak},
		{"52 that are no base32", strings.Repeat("1", 52), nil, ErrWeak},
		{"bits left over", strings.Repeat("abcdefgh", 6) + "abcb", nil, ErrWeak},
		{"128 bits in hex", hexOf(a)[:32], nil, ErrWeak},
		{"zeros", strings.Repeat("0", 64), nil, ErrWeak},
		{"repeated", strings.Repeat("0123456789abcdef", 4), nil, ErrWeak},
		{"counted", hex.EncodeToString(steps), nil, ErrWeak},
		{"text in hex", hex.EncodeToString([]byte("correct horse battery staple, ok")), nil, ErrWeak},
	} {
		got, err := Parse([]byte(c.text))
		if !errors.Is(err, c.err) || fmt.Sprint(got) != fmt.Sprint(c.want) {
			t.Errorf("%s: Parse = %v, %v; want %v, %v", c.name, got, err, c.want, c.err)
		}
		if err != nil && c.err == ErrWeak && strings.Contains(err.Error(), strings.TrimSpace(c.text)) {
			t.Errorf("%s: the error quotes the secret: %v", c.name, err)
		}
	}
}

// A Secret never reveals its key through fmt, slog or JSON.
func TestFormattingHidesTheSecret(t *testing.T) {
	s := New()
	var log bytes.Buffer
	slog.New(slog.NewTextHandler(&log, nil)).Info("x", "s", s, "list", []Secret{s}, "ring", NewRing(nil, s).Fingerprints())
	j, _ := json.Marshal(struct{ S Secret }{s})
	out := log.String() + string(j)
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%d"} {
		out += fmt.Sprintf(verb+" "+verb, s, struct{ S *Secret }{&s})
		out += fmt.Sprintf(verb, []Secret{s})
	}
	raw := fmt.Sprintf("%d", s.key[:4])
	for _, bad := range []string{s.Text(), hex.EncodeToString(s.key[:]), raw[1 : len(raw)-1], string(s.key[:8])} {
		if strings.Contains(out, bad) {
			t.Errorf("key material %q appears in the output %s", bad, out)
		}
	}
	if !strings.Contains(out, s.Fingerprint()) {
		t.Errorf("no fingerprint in %s", out)
	}
}

// Key derivation is deterministic, so that all nodes and releases agree, and gives a different key for
// each purpose.
func TestDerived(t *testing.T) {
	var s Secret
	for i := range s.key {
		s.key[i] = byte(i * i)
	}
	if f := s.Fingerprint(); f != fingerprintOfSquares {
		t.Errorf("fingerprint = %s, want %s", f, fingerprintOfSquares)
	}
	a, b := newAuthority(s), newAuthority(s)
	if !bytes.Equal(a.cert.Raw, b.cert.Raw) {
		t.Error("the same secret produced two different CA certificates")
	}
	seen := map[string]string{}
	for _, purpose := range []string{forFingerprint, forMAC, forNames, forAuthority} {
		k := string(s.derive(purpose, 4))
		if other, twice := seen[k]; twice {
			t.Errorf("purposes %s and %s derive the same key", purpose, other)
		}
		seen[k] = purpose
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(New().Text()))
	f.Add([]byte(strings.Repeat("f", 64)))
	f.Add([]byte("#\n\x00\n"))
	f.Add(bytes.Repeat([]byte("\n"), maxFile))
	f.Fuzz(func(t *testing.T, b []byte) {
		list, err := Parse(b)
		if (err == nil) != (len(list) > 0) || len(list) > maxSecrets {
			t.Fatalf("Parse = %v, %v; want either an error or 1 to maxSecrets secrets", list, err)
		}
		if err == nil {
			again, err := Parse([]byte(Text(list, day)))
			if err != nil || fmt.Sprint(again) != fmt.Sprint(list) {
				t.Fatalf("secrets after a round trip = %v, %v; want %v", again, err, list)
			}
		}
	})
}

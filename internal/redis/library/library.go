// SPDX-License-Identifier: Apache-2.0

package library

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"

	"lateral/internal/base/textfmt"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/script"
	"lateral/internal/redis/wire"
)

// A Library is the source of a library, and the functions that it registers. It is immutable.
type Library struct {
	Name      string
	Source    string
	Functions []*Function

	// hasVariables reports whether calls may change the library's variables. The first call runs the
	// top level.
	hasVariables func() bool

	encoded string // the value of the shared entry
	version uint64 // the version of the shared entry; 0 until the library is stored
}

// A Function is one function of a Library.
type Function struct {
	script.Declaration
	// Script returns the function's code. A library from another host is compiled at its first call.
	Script func() (*script.Script, error)

	library string
}

// maxName limits the length of a library's name, which stays in the shared settings after a deletion.
const maxName = 255

// NameOf parses the header of a library, such as "#!lua name=jobs", and returns the name.
func NameOf(source string) (name string, err error) {
	if !strings.HasPrefix(source, "#!") {
		return "", missingHeader(source)
	}
	line, _, hasCode := strings.Cut(source, "\n")
	words, balanced := wire.Split([]byte(line))
	if !hasCode && strings.Contains(line, "\r") {
		return "", wire.Error("ERR Invalid library metadata (lateral: the lines end in CR; save the file with LF or CRLF)")
	}
	if !hasCode || !balanced {
		return "", wire.Error("ERR Invalid library metadata")
	}
	hasName := false
	for _, word := range words[1:] {
		key, value, isPair := strings.Cut(string(word), "=")
		switch {
		case !isPair || !strings.EqualFold(key, "name"):
			return "", wire.Error(fmt.Sprintf("ERR Invalid metadata value given: %.128s", word))
		case hasName:
			return "", wire.Error("ERR Invalid metadata value, name argument was given multiple times")
		}
		name, hasName = value, true
	}
	switch engine := words[0][len("#!"):]; {
	case !hasName:
		return "", wire.Error("ERR Library name was not given")
	case !script.IsName(name):
		return "", wire.Error(script.BadName)
	case !wire.IsWord(engine, "lua"):
		return "", wire.Error(fmt.Sprintf("ERR Engine '%.128s' not found", engine))
	case len(name) > maxName:
		return "", wire.OverLimit("the name of a library is limited to %d bytes", maxName)
	}
	return name, nil
}

// missingHeader returns Redis's error for a source without a header. It adds the cause if an editor
// would not show it.
func missingHeader(source string) error {
	const missing = wire.Error("ERR Missing library metadata")
	if string(textfmt.Decode([]byte(source))) != source {
		return missing + " (lateral: save the file as UTF-8 without a byte order mark)"
	}
	return missing
}

// Load compiles a library, and runs its top level to find its functions. heap may be nil.
func Load(source string, heap script.Heap, log *slog.Logger) (*Library, error) {
	if len(source) > script.MaxText {
		return nil, wire.OverLimit("a function library is limited to %d KiB; split it into several", script.MaxText>>10)
	}
	name, err := NameOf(source)
	if err != nil {
		return nil, err
	}
	code, err := script.CompileLibrary(strings.Clone(source))
	if err != nil {
		return nil, wire.Error(err.Error())
	}
	declarations, err := code.Register(heap, func(level int, text string) {
		if level >= script.LogNotice {
			log.Info("RESP script", "library", name, "text", wire.Excerpt(text))
		}
	})
	if err != nil {
		return nil, wire.Error(err.Error())
	}
	return decode(name, encode(source, declarations)), nil
}

// load loads a library. If the set has a library with the same source, it reuses that library's
// functions instead of compiling the source.
func (s *Set) load(source string, heap script.Heap, log *slog.Logger) (*Library, error) {
	name, _ := NameOf(source) // Load reports a bad header
	if known := s.Library(name); known != nil && known.Source == source {
		// Return a copy, because a change tells loaded libraries from untouched ones by their address.
		return new(*known), nil
	}
	return Load(source, heap, log)
}

// LoadAll loads libraries that are to be added to the set. heap may be nil.
func (s *Set) LoadAll(sources []string, heap script.Heap, log *slog.Logger) (all []*Library, err error) {
	bytes := 0
	for _, source := range sources {
		lib, err := s.load(source, heap, log)
		if err != nil {
			return nil, err
		}
		all, bytes = append(all, lib), bytes+lib.size()
		if len(all) > maxLibraries || bytes > MaxBytes {
			return nil, errFull
		}
	}
	return all, nil
}

func (lib *Library) size() int { return len(lib.Name) + len(lib.encoded) }

func encode(source string, declarations []script.Declaration) string {
	b := valuecodec.AppendText(nil, source)
	for _, d := range declarations {
		if d.HasDescription {
			d.Description = "+" + d.Description
		}
		for _, text := range []string{d.Name, strings.Join(d.Flags, " "), d.Description} {
			b = valuecodec.AppendText(b, text)
		}
	}
	return string(b)
}

// decode returns the library that a shared entry holds, or nil if the entry is malformed.
func decode(name, encoded string) *Library {
	in := valuecodec.Reader{Rest: encoded}
	lib := &Library{Name: name, Source: in.Text(), encoded: encoded}
	compile := sync.OnceValues(func() (*script.Library, error) { return script.CompileLibrary(lib.Source) })
	lib.hasVariables = sync.OnceValue(func() bool {
		code, err := compile()
		return err == nil && code.HasVariables()
	})
	for index := 0; in.Rest != "" && in.Bad == ""; index++ {
		f := &Function{Declaration: script.Declaration{Name: in.Text(), Flags: strings.Fields(in.Text())}, library: name}
		f.Description, f.HasDescription = strings.CutPrefix(in.Text(), "+")
		f.Script = sync.OnceValues(func() (*script.Script, error) {
			code, err := compile()
			if err != nil {
				return nil, wire.Error(err.Error())
			}
			return code.Function(index, &f.Declaration), nil
		})
		lib.Functions = append(lib.Functions, f)
	}
	if in.Bad != "" {
		return nil
	}
	return lib
}

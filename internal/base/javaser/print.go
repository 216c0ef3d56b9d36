// SPDX-License-Identifier: Apache-2.0

package javaser

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

const (
	maxTree   = 1 << 20         // bytes of output after which Tree truncates
	treeBytes = 32              // elements shown of a primitive array or block
	treeText  = 4 << 10         // bytes shown of one string
	maxTime   = 253402300800000 // the year 10000 in Unix milliseconds; later dates are shown as numbers
)

// Tree formats a value in a human-readable form, with one line per node and indented children. The
// JDK's numbers, dates and collections are shown by their contents, not their internal fields. An
// object that occurs more than once is printed once with a number, such as #1, and later by that
// number alone. Output beyond 1 MiB is truncated, with a note.
func Tree(v Value) string {
	p := treePrinter{visits: map[Value]int{}, number: map[Value]int{}}
	p.count(v, 0)
	p.value(v, 0)
	if p.full() {
		return p.b.String()[:maxTree] + "\n… cut here\n"
	}
	return p.b.String()
}

type treePrinter struct {
	b      strings.Builder
	visits map[Value]int // how often each object or array occurs
	number map[Value]int // labels of the values that occur more than once, from 1
}

func (p *treePrinter) full() bool { return p.b.Len() > maxTree }

// count records in p.visits how often each object and array occurs in v.
func (p *treePrinter) count(v Value, depth int) {
	switch v := v.(type) {
	case *Object:
		if p.visits[v]++; p.visits[v] > 1 || depth > DefaultDepth {
			return
		}
		for i := range v.Parts {
			p.countAll(v.Parts[i].Refs, depth)
			p.countAll(v.Parts[i].Custom, depth)
		}
	case *Array:
		if p.visits[v]++; p.visits[v] == 1 && depth <= DefaultDepth {
			p.countAll(v.Refs, depth)
		}
	case *Exception:
		p.count(v.Thrown, depth)
	}
}

func (p *treePrinter) countAll(list []Value, depth int) {
	for _, v := range list {
		p.count(v, depth+1)
	}
}

// value prints v and its children, starting on the current line and ending with a newline.
func (p *treePrinter) value(v Value, depth int) {
	if p.full() {
		return
	}
	switch v := v.(type) {
	case *Object:
		if t, ok := scalar(v); ok {
			p.b.WriteString(scalarText(t, v) + "\n")
		} else if !p.printBackRef(v) {
			p.object(v, depth)
		}
	case *Array:
		if !p.printBackRef(v) {
			p.array(v, depth)
		}
	case *Exception:
		p.b.WriteString("exception while writing: ")
		p.value(v.Thrown, depth)
	default:
		p.b.WriteString(leaf(v))
		p.b.WriteByte('\n')
	}
}

// printBackRef prints the label of v and returns true if v has been printed before. Otherwise it
// assigns a label if v occurs again later.
func (p *treePrinter) printBackRef(v Value) bool {
	if n := p.number[v]; n > 0 {
		fmt.Fprintf(&p.b, "#%d\n", n)
		return true
	}
	if p.visits[v] > 1 {
		p.number[v] = len(p.number) + 1
	}
	return false
}

// leaf formats a value that has no children.
func leaf(v Value) string {
	switch v := v.(type) {
	case nil:
		return "null"
	case *String:
		if len(v.S) > treeText {
			return fmt.Sprintf("%s… (%d bytes)", strconv.Quote(v.S[:treeText]), len(v.S))
		}
		return strconv.Quote(v.S)
	case *Enum:
		return printable(v.Class.Name) + "." + printable(v.Const.S)
	case *Class:
		return "class description " + className(v)
	case *ClassRef:
		return "class " + className(v.Class)
	case Block:
		return "block " + hexBytes(v)
	case Char:
		return strconv.QuoteRune(rune(v)) + " (char)"
	case Reset:
		return "reset"
	}
	return fmt.Sprintf("%v (%s)", v, primitiveName(v))
}

func primitiveName(v any) string {
	switch v.(type) {
	case bool:
		return "boolean"
	case int8:
		return "byte"
	case int16:
		return "short"
	case int32:
		return "int"
	case int64:
		return "long"
	case float32:
		return "float"
	case Char:
		return "char"
	}
	return "double"
}

func className(c *Class) string {
	if c.Proxy != nil {
		return "proxy of " + printable(strings.Join(c.Proxy, ", "))
	}
	return printable(c.Name)
}

// printable quotes s if it contains characters, such as control characters, that are unsafe to
// print on a terminal.
func printable(s string) string {
	q := strconv.Quote(s)
	if len(q) == len(s)+2 {
		return s
	}
	return q
}

func hexBytes(b []byte) string {
	if len(b) > treeBytes {
		return fmt.Sprintf("[%d] % x …", len(b), b[:treeBytes])
	}
	return fmt.Sprintf("[%d] % x", len(b), b)
}

// mark returns the label to print after v, such as " #1", or "" if v occurs only once.
func (p *treePrinter) mark(v Value) string {
	if n := p.number[v]; n > 0 {
		return " #" + strconv.Itoa(n)
	}
	return ""
}

func (p *treePrinter) object(o *Object, depth int) {
	name := className(o.Class)
	short := name[strings.LastIndexByte(name, '.')+1:]
	if kind, list, ok := items(o); ok {
		p.items(o, short, kind, list, depth)
		return
	}
	p.b.WriteString(name + p.mark(o) + "\n")
	for i := range o.Parts {
		part := &o.Parts[i]
		for j := range part.Class.Fields {
			f := &part.Class.Fields[j]
			v, _ := part.Field(f.Name)
			p.child(depth+1, printable(f.Name)+" = ", v)
		}
		for _, v := range part.Custom {
			p.child(depth+1, "+ ", v)
		}
	}
}

func scalarText(s any, o *Object) string {
	short := o.Class.Name[strings.LastIndexByte(o.Class.Name, '.')+1:]
	switch s := s.(type) {
	case Char:
		return strconv.QuoteRune(rune(s)) + " (" + short + ")"
	case time.Duration:
		return s.String() + " (Duration)"
	case time.Time:
		if short == "Ser" {
			short = "Instant"
		}
		if ms := s.UnixMilli(); ms > -maxTime && ms < maxTime {
			return s.Format(time.RFC3339Nano) + " (" + short + ")"
		}
		return fmt.Sprintf("%d ms since 1970 (%s)", s.UnixMilli(), short)
	}
	return fmt.Sprintf("%v (%s)", s, short)
}

func (p *treePrinter) items(o *Object, short, kind string, list []Value, depth int) {
	if kind != "map" {
		fmt.Fprintf(&p.b, "%s [%d]%s\n", short, len(list), p.mark(o))
		for i, v := range list {
			p.child(depth+1, strconv.Itoa(i)+": ", v)
		}
		return
	}
	fmt.Fprintf(&p.b, "%s {%d}%s\n", short, len(list)/2, p.mark(o))
	for i := 0; i+1 < len(list); i += 2 {
		if _, ok := list[i].(*String); ok {
			p.child(depth+1, leaf(list[i])+": ", list[i+1])
			continue
		}
		p.child(depth+1, "key ", list[i])
		p.child(depth+1, "  → ", list[i+1])
	}
}

func (p *treePrinter) child(depth int, label string, v Value) {
	if p.full() {
		return
	}
	p.b.WriteString(strings.Repeat("  ", depth) + label)
	p.value(v, depth)
}

func (p *treePrinter) array(a *Array, depth int) {
	t := a.Class.elem()
	switch w := primitiveSize(t); {
	case t == 'B':
		fmt.Fprintf(&p.b, "byte%s%s\n", hexBytes(a.Prim), p.mark(a))
	case w > 0:
		var list []string
		for i := range min(a.Len(), treeBytes) {
			list = append(list, fmt.Sprint(a.Elem(i)))
		}
		if a.Len() > treeBytes {
			list = append(list, "…")
		}
		fmt.Fprintf(&p.b, "%s[%d]%s %s\n", arrayName(a.Class), a.Len(), p.mark(a), strings.Join(list, " "))
	default:
		fmt.Fprintf(&p.b, "%s [%d]%s\n", arrayName(a.Class), a.Len(), p.mark(a))
		for i, v := range a.Refs {
			p.child(depth+1, strconv.Itoa(i)+": ", v)
		}
	}
}

// arrayName formats an array class as in Java source, but without one pair of brackets, which the
// caller adds with the length. For example, "[[Ljava.lang.String;" becomes "java.lang.String[]".
func arrayName(c *Class) string {
	name := strings.TrimLeft(c.Name, "[")
	if t, ok := strings.CutPrefix(name, "L"); ok {
		name = strings.TrimSuffix(t, ";")
	} else if name != "" && primitiveSize(name[0]) > 0 {
		name = primitiveName(primitive(name[0], make([]byte, 8)))
	}
	return printable(name) + strings.Repeat("[]", strings.Count(c.Name[:len(c.Name)-len(strings.TrimLeft(c.Name, "["))], "[")-1)
}

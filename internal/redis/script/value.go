// SPDX-License-Identifier: Apache-2.0

package script

// A value is a Lua value. Strings and numbers are stored inline, because an interface would
// allocate for each of them. The fields that a kind does not use are zero, so == is Lua's raw
// equality, and the zero value is nil.
type value struct {
	ref *object
	n   float64
	s   string
}

// An object gives a table or function its identity. Booleans, numbers and strings point to one of
// the shared tag objects below. changed and cursor belong to tables, but are stored here because
// they fit in the padding.
type object struct {
	kind kind
	// changed is set by every write to a table. It reveals whether a run has modified its
	// environment.
	changed bool
	// cursor is the position that table.next last returned: the negated key for the array part, or
	// the position in entries plus 1 for the hash part.
	cursor   int32
	table    *table
	function *function
}

type kind uint8

const (
	nilKind kind = iota
	booleanKind
	numberKind
	stringKind
	tableKind
	functionKind
	userdataKind
)

var kindNames = [...]string{"nil", "boolean", "number", "string", "table", "function", "userdata"}

func (k kind) String() string { return kindNames[k] }

var (
	falseTag  = object{kind: booleanKind}
	trueTag   = object{kind: booleanKind}
	numberTag = object{kind: numberKind}
	stringTag = object{kind: stringKind}
)

func number[N int | int8 | int32 | int64 | uint8 | uint64 | float32 | float64](n N) value {
	return value{ref: &numberTag, n: float64(n)}
}

func str(s string) value { return value{ref: &stringTag, s: s} }

func boolean(b bool) value {
	if b {
		return value{ref: &trueTag}
	}
	return value{ref: &falseTag}
}

func (o *object) value() value { return value{ref: o} }

func (v value) isNil() bool    { return v.ref == nil }
func (v value) isNumber() bool { return v.ref == &numberTag }
func (v value) isString() bool { return v.ref == &stringTag }

// isText reports whether v is a string or a number, which Lua converts to a string where needed.
func (v value) isText() bool { return v.isString() || v.isNumber() }

// isTrue reports whether a value is neither nil nor false.
func (v value) isTrue() bool { return v.ref != nil && v.ref != &falseTag }

func (v value) kind() kind {
	if v.ref == nil {
		return nilKind
	}
	return v.ref.kind
}

// table returns the table that v refers to, or nil if v is not a table.
func (v value) table() *table {
	if v.ref == nil {
		return nil
	}
	return v.ref.table
}

// function returns the function that v refers to, or nil if v is not a function.
func (v value) function() *function {
	if v.ref == nil {
		return nil
	}
	return v.ref.function
}

// A function is either a library function (native is set) or a Lua closure (proto is set).
type function struct {
	object
	native   nativeFunc
	proto    *prototype
	upvalues []*upvalue
}

// A nativeFunc is a library function. It returns how many values at the top of the stack are its results.
type nativeFunc func(l *state) int

// native wraps a library function in a value. The value is immutable, so states can share it.
func native(run nativeFunc) value {
	f := &function{native: run}
	f.object = object{kind: functionKind, function: f}
	return f.value()
}

// SPDX-License-Identifier: Apache-2.0

package script

// A value is a Lua value. Strings and numbers are held in place, because an interface would allocate
// for each. The fields that a kind does not use are zero, so == is Lua's raw equality, and the zero
// value is nil.
type value struct {
	ref *object
	n   float64
	s   string
}

// An object is the identity of a table or function, or else one of the tags below. Two fields of table
// are here, where they take no space.
type object struct {
	kind     kind
	changed  bool  // of a table: set by every write but those to existing slots of its array; see environment
	cursor   int32 // of a table: what next has last returned, as a negated key of the array or a position in entries plus 1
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

// isText reports whether a value converts to a string.
func (v value) isText() bool { return v.isString() || v.isNumber() }

// isTrue reports whether a value is neither nil nor false.
func (v value) isTrue() bool { return v.ref != nil && v.ref != &falseTag }

func (v value) kind() kind {
	if v.ref == nil {
		return nilKind
	}
	return v.ref.kind
}

// table returns nil for a value of another kind.
func (v value) table() *table {
	if v.ref == nil {
		return nil
	}
	return v.ref.table
}

// function returns nil for a value of another kind.
func (v value) function() *function {
	if v.ref == nil {
		return nil
	}
	return v.ref.function
}

// A function has either native or proto.
type function struct {
	object
	native   nativeFunc
	proto    *prototype
	upvalues []*upvalue
}

// A nativeFunc is a library function. It returns how many values at the top of the stack are its results.
type nativeFunc func(l *state) int

// native makes a function that never changes, so that states can share it.
func native(run nativeFunc) value {
	f := &function{native: run}
	f.object = object{kind: functionKind, function: f}
	return f.value()
}

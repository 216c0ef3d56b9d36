// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"encoding/binary"
	"slices"

	"lateral/internal/base/javaser"
)

// Later versions of Open-Xchange ship a modified JCS 1.3. Its ElementAttributes has the name, the
// serialVersionUID and the field names of the stock class, but each field is an AtomicBoolean,
// AtomicInteger or AtomicLong. Java rejects a stream in which a field has the wrong type, so no
// encoding suits both builds. Attributes.Atomic selects between them.

const atomicPackage = "java.util.concurrent.atomic."

var (
	numberClass = &javaser.Class{Name: "java.lang.Number", UID: -8742448824652078965, Flags: javaser.Serializable}

	// atomicClasses maps the type code of a primitive to the JDK class that wraps it. AtomicBoolean
	// stores its value as an int.
	atomicClasses = map[byte]*javaser.Class{
		'Z': newAtomicClass("AtomicBoolean", 4654671469794556979, 'I', nil),
		'I': newAtomicClass("AtomicInteger", 6214790243416807050, 'I', numberClass),
		'J': newAtomicClass("AtomicLong", 1927816293512124184, 'J', numberClass),
	}

	atomicAttributesClass = newAtomicAttributesClass()
)

func newAtomicClass(name string, uid int64, valueType byte, super *javaser.Class) *javaser.Class {
	return &javaser.Class{Name: atomicPackage + name, UID: uid, Flags: javaser.Serializable, Super: super,
		Fields: []javaser.Field{{Type: valueType, Name: "value"}}}
}

// newAtomicAttributesClass derives Open-Xchange's ElementAttributes from the class of JCS 1.3.
func newAtomicAttributesClass() *javaser.Class {
	stock := JCS13.attributes.class
	class := &javaser.Class{Name: stock.Name, UID: stock.UID, Flags: stock.Flags}
	signatures := map[string]*javaser.String{}
	for _, f := range stock.Fields {
		signature := JCS13.typeSignature(signatures, atomicClasses[f.Type].Name)
		class.Fields = append(class.Fields, javaser.Field{Type: 'L', Name: f.Name, Sig: signature})
	}
	return class
}

// atomicObject builds Open-Xchange's ElementAttributes, by wrapping each field of the stock object.
func (a *Attributes) atomicObject() *javaser.Object {
	stock := a.stockObject(JCS13)
	part := javaser.Part{Class: atomicAttributesClass}
	for _, f := range stock.Class.Fields {
		value, _ := stock.Field(f.Name)
		part.Refs = append(part.Refs, newAtomic(atomicClasses[f.Type], value))
	}
	return &javaser.Object{Class: atomicAttributesClass, Parts: []javaser.Part{part}}
}

// newAtomic returns an instance of one of atomicClasses that holds a bool, an int32 or an int64.
func newAtomic(class *javaser.Class, value javaser.Value) *javaser.Object {
	data := make([]byte, 4)
	switch v := value.(type) {
	case bool:
		if v {
			data[3] = 1
		}
	case int32:
		binary.BigEndian.PutUint32(data, uint32(v))
	case int64:
		data = binary.BigEndian.AppendUint64(nil, uint64(v))
	}
	o := &javaser.Object{Class: class}
	if class.Super != nil {
		o.Parts = append(o.Parts, javaser.Part{Class: class.Super})
	}
	o.Parts = append(o.Parts, javaser.Part{Class: class, Prim: data})
	return o
}

// unwrapAtomic returns the primitive inside an instance of one of atomicClasses. It returns any
// other value unchanged.
func unwrapAtomic(v javaser.Value) javaser.Value {
	o, ok := v.(*javaser.Object)
	if !ok {
		return v
	}
	switch o.Class.Name {
	case atomicClasses['Z'].Name:
		value, _ := o.Field("value")
		n, _ := value.(int32)
		return n != 0
	case atomicClasses['I'].Name, atomicClasses['J'].Name:
		value, _ := o.Field("value")
		return value
	}
	return v
}

// adapterClasses are the classes in which Open-Xchange wraps the attributes of a put that has its
// own TTLs. Each keeps the wrapped object in a field named "attributes". The first is a subclass of
// ElementAttributes, but the fields that it inherits are unused.
var adapterClasses = []string{
	"com.openexchange.caching.internal.jcs2cache.JCSElementAttributesDelegator",
	"com.openexchange.caching.internal.cache2jcs.ElementAttributes2JCS",
}

// maxAdapters bounds the nesting of adapters, which could form a cycle in a hostile stream.
const maxAdapters = 16

// unwrapAdapters returns the object inside any adapterClasses around v.
func unwrapAdapters(v javaser.Value) javaser.Value {
	for range maxAdapters {
		o, ok := v.(*javaser.Object)
		if !ok || !slices.Contains(adapterClasses, o.Class.Name) {
			break
		}
		v, _ = o.Field("attributes")
	}
	return v
}

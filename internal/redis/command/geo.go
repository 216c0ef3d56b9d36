// SPDX-License-Identifier: Apache-2.0

package command

import (
	"bytes"
	"math"
	"math/bits"
	"strconv"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// A geospatial index is a sorted set whose scores encode coordinates; see geo_score.go.
var geoCommands = []Command{
	{Name: "GEOADD", Arity: -5, Flags: Write | DenyOOM | Series | Stepwise, Keys: oneKey, Run: runGeoAdd, Member: lastArgument,
		Usage: "key [NX|XX] [CH] longitude latitude member [longitude latitude member …]", Summary: "adds or moves members of a geospatial index"},
	{Name: "GEOPOS", Arity: -2, Flags: ReadOnly | Determined, Keys: oneKey, Run: describePlaces(writePoint, (*wire.Writer).NullArray),
		Usage: "key [member …]", Summary: "returns the longitudes and latitudes of members"},
	{Name: "GEOHASH", Arity: -2, Flags: ReadOnly | Determined, Keys: oneKey, Run: describePlaces(writeGeohash, (*wire.Writer).Null),
		Usage: "key [member …]", Summary: "returns the geohashes of members"},
	{Name: "GEODIST", Arity: -4, Flags: ReadOnly | Determined, Keys: oneKey, Run: runGeoDist,
		Usage: "key member member [" + unitUsage + "]", Summary: "returns the distance between two members"},
}

const unitUsage = "M|KM|FT|MI"

// parseUnit parses a distance unit and returns its length in metres.
func parseUnit(arg []byte) (float64, error) {
	switch {
	case isWord(arg, "m"):
		return 1, nil
	case isWord(arg, "km"):
		return 1000, nil
	case isWord(arg, "ft"):
		return 0.3048, nil
	case isWord(arg, "mi"):
		return 1609.34, nil
	}
	return 0, wire.Error("ERR unsupported unit provided. please use M, KM, FT, MI")
}

func parsePoint(longitude, latitude []byte) (geoPoint, error) {
	x, isX := parseScore(text(longitude))
	y, isY := parseScore(text(latitude))
	p := geoPoint{Longitude: x, Latitude: y}
	switch {
	case !isX || !isY:
		return p, errFloat
	case !p.Valid():
		return p, wire.Error("ERR invalid longitude,latitude pair " + sixDecimals(x) + "," + sixDecimals(y))
	}
	return p, nil
}

// sixDecimals formats f like C's %f.
func sixDecimals(f float64) string {
	if math.IsInf(f, 0) {
		return wire.FormatDouble(f)
	}
	return strconv.FormatFloat(f, 'f', 6, 64)
}

func runGeoAdd(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	var z zadd
	places := args[2:]
	for len(places) > 0 && z.parseOption(places[0]) {
		places = places[1:]
	}
	onlyForScores := z.gt || z.lt || z.incr
	if len(places) == 0 || len(places)%3 != 0 || onlyForScores {
		return ErrSyntax
	}
	if z.nx && z.xx {
		return ErrSyntax
	}
	// Validate all coordinates first, because the edit below cannot fail.
	for i := 0; i < len(places); i += 3 {
		if _, err := parsePoint(places[i], places[i+1]); err != nil {
			return err
		}
	}
	adder := ks.Adder(args[1])
	return editEach(ks, w, args[1], collection.SortedSet, "zadd", places, 3, func(e *collection.Edit, places [][]byte) (counted int) {
		for i := 0; i < len(places); i += 3 {
			p, _ := parsePoint(places[i], places[i+1])
			counted += z.add(e, adder, text(places[i+2]), p.Score())
		}
		return counted
	})
}

func placeOf(set *collection.Collection, name []byte) (p geoPoint, found bool) {
	value, found := set.Get(text(name))
	if !found {
		return p, false
	}
	return geoPointOf(collection.ParseScore(value)), true
}

// describePlaces returns the implementation of GEOPOS or GEOHASH. The first function writes the
// reply for a member that exists, and the second writes the reply for a missing member.
func describePlaces(write func(*wire.Writer, geoPoint), absent func(*wire.Writer)) Func {
	return func(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
		names := args[2:]
		describe := func(set *collection.Collection) {
			w.Array(len(names))
			for _, name := range names {
				if p, found := placeOf(set, name); found {
					write(w, p)
				} else {
					absent(w)
				}
			}
		}
		// View is cheaper, but its callback must be quick, so use it only for a few members.
		if len(names) <= fewElements {
			return ks.View(args[1], collection.SortedSet, describe)
		}
		set, err := ks.Members(args[1], collection.SortedSet)
		if err == nil {
			describe(set)
		}
		return err
	}
}

func writeGeohash(w *wire.Writer, p geoPoint) {
	hash := p.Geohash()
	w.Bytes(hash[:])
}

func writePoint(w *wire.Writer, p geoPoint) {
	w.Array(2)
	writeCoordinate(w, p.Longitude)
	writeCoordinate(w, p.Latitude)
}

// writeCoordinate writes a coordinate with 17 decimals and no trailing zeros, as Redis 7 does.
func writeCoordinate(w *wire.Writer, degrees float64) {
	digits := appendDecimals(make([]byte, 0, 32), degrees, 17)
	w.Decimal(bytes.TrimSuffix(bytes.TrimRight(digits, "0"), []byte(".")))
}

func writeDistance(w *wire.Writer, distance float64) {
	w.Bytes(appendDecimals(make([]byte, 0, 32), distance, 4))
}

// appendDecimals appends f with the given number of decimals, from 1 to 18. The result equals that
// of strconv.AppendFloat with the format 'f'. strconv is slow for more than 18 digits, so this
// function uses integer arithmetic for the values where that is exact.
func appendDecimals(b []byte, f float64, decimals int) []byte {
	size := math.Abs(f)
	if size < 1 || size >= 1<<63 {
		return strconv.AppendFloat(b, f, 'f', decimals, 64)
	}
	whole := uint64(size)
	one := uint64(math.Pow10(decimals))
	// Scale the fraction as a 64-bit fixed-point number, and round half to even.
	fraction, rest := bits.Mul64(uint64(math.Ldexp(size-float64(whole), 64)), one)
	const half = 1 << 63
	if rest > half || (rest == half && fraction%2 == 1) {
		fraction++
	}
	if f < 0 {
		b = append(b, '-')
	}
	b = strconv.AppendUint(b, whole+fraction/one, 10)
	point := len(b)
	// The variable one is 10^decimals. Adding it gives the fraction a leading digit 1, which
	// preserves the fraction's leading zeros. The decimal point then overwrites that digit.
	b = strconv.AppendUint(b, one+fraction%one, 10)
	b[point] = '.'
	return b
}

func runGeoDist(ks *keyspace.Session, w *wire.Writer, args [][]byte) (err error) {
	unit := 1.0
	switch {
	case len(args) > 5:
		return ErrSyntax
	case len(args) == 5:
		unit, err = parseUnit(args[4])
	}
	if err != nil {
		return err
	}
	return ks.View(args[1], collection.SortedSet, func(set *collection.Collection) {
		from, hasFrom := placeOf(set, args[2])
		to, hasTo := placeOf(set, args[3])
		if hasFrom && hasTo {
			writeDistance(w, geoDistance(from, to)/unit)
		} else {
			w.Null()
		}
	})
}
